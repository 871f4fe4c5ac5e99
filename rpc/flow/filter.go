package flow

import "iter"

// Filter is a Bloom filter of addresses. Each sets two bits: its 64-bit FNV-1a hash, and the upper half of that, modulo
// the number of bits. The empty Filter has all addresses.
type Filter string

// FilterMax is the size of the largest Filter, in bytes. With 4,096 addresses, it has about one of 250 others.
const FilterMax = 16 << 10

// NewFilter returns the Filter of count addresses.
func NewFilter(count int, addresses iter.Seq[string]) Filter {
	const least, bytesEach = 64, 4
	bits := make([]byte, min(least+count*bytesEach, FilterMax))
	for address := range addresses {
		for _, bit := range bitsOf(address, len(bits)) {
			bits[bit/8] |= 1 << (bit % 8)
		}
	}
	return Filter(bits)
}

// MayHave returns false only for an address that was not added.
func (f Filter) MayHave(address string) bool {
	if f == "" {
		return true
	}
	for _, bit := range bitsOf(address, len(f)) {
		if f[bit/8]&(1<<(bit%8)) == 0 {
			return false
		}
	}
	return true
}

func bitsOf(address string, bytes int) [2]uint64 {
	h, bits := uint64(14695981039346656037), uint64(bytes)*8
	for i := range len(address) {
		h = (h ^ uint64(address[i])) * 1099511628211
	}
	return [2]uint64{h % bits, h >> 32 % bits}
}
