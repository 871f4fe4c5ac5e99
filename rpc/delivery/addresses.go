package delivery

import (
	"iter"
	"sort"
	"strings"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// MethodAddress returns the address of abcasts to a method. A topic never begins with a slash.
func MethodAddress(method string) string { return "/" + method }

// MethodOf returns the method in an address. ok is false if the address is a topic.
func MethodOf(address string) (method string, ok bool) { return strings.CutPrefix(address, "/") }

// Streams is a set of the overlay's broadcast streams. Bit i stands for stream i.
type Streams uint32

// AllStreams has each stream.
const AllStreams Streams = 1<<protocol.Streams - 1

// Has reports whether the set has the stream of an address.
func (s Streams) Has(address string) bool { return s&(1<<protocol.TopicStream(address)) != 0 }

// Hash stands for an address in an [AddressSet]. It has 48 bits of its FNV-1a hash.
type Hash [6]byte

// HashOf returns the hash of an address.
func HashOf(address string) Hash {
	h := uint64(14695981039346656037)
	for i := range len(address) {
		h = (h ^ uint64(address[i])) * 1099511628211
	}
	h ^= h >> 48
	return Hash{byte(h >> 40), byte(h >> 32), byte(h >> 24), byte(h >> 16), byte(h >> 8), byte(h)}
}

// AddressSet is a set of addresses, in the form in which a node publishes it: a zero byte, and then the sorted hashes. Any
// other value stands for all addresses. That includes the empty one of a node that publishes no set.
type AddressSet string

const (
	// NoAddresses is the empty set.
	NoAddresses AddressSet = "\x00"
	// AllAddresses is the set of a node that has sent to more than addressesMax addresses.
	AllAddresses AddressSet = "\x01"
	// addressesMax limits a set. Each address adds a hash to the entry of its node on all members, and one update of it.
	addressesMax = 128
	hashSize     = len(Hash{})
)

// IsAll reports whether the set has each address.
func (s AddressSet) IsAll() bool {
	return len(s)%hashSize != 1 || s[0] != 0 || len(s) > 1+addressesMax*hashSize
}

// Hashes yields the members of a set that is not all addresses.
func (s AddressSet) Hashes() iter.Seq[Hash] {
	return func(yield func(Hash) bool) {
		for at := 1; at < len(s); at += hashSize {
			if !yield(Hash([]byte(s[at : at+hashSize]))) {
				return
			}
		}
	}
}

// Has reports whether the set has an address.
func (s AddressSet) Has(address string) bool { return s.with(HashOf(address)) == s }

func (s AddressSet) with(h Hash) AddressSet {
	if s.IsAll() {
		return s
	}
	count := len(s) / hashSize
	i, found := sort.Find(count, func(i int) int {
		return strings.Compare(string(h[:]), string(s[1+i*hashSize:][:hashSize]))
	})
	switch {
	case found:
		return s
	case count == addressesMax:
		return AllAddresses
	default:
		return s[:1+i*hashSize] + AddressSet(h[:]) + s[1+i*hashSize:]
	}
}

// union returns the addresses of both sets, and those that only other has.
func (s AddressSet) union(other AddressSet) (both, added AddressSet) {
	if s.IsAll() || s == other {
		return s, NoAddresses
	}
	if other.IsAll() {
		return AllAddresses, AllAddresses
	}
	both, added = s, NoAddresses
	for h := range other.Hashes() {
		if s.with(h) != s {
			both, added = both.with(h), added.with(h)
		}
	}
	return both, added
}
