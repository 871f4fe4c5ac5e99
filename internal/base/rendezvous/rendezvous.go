// Package rendezvous ranks nodes by hash, so that all nodes agree on an order without
// asking each other (highest random weight hashing, Thaler and Ravishankar 1998). The
// results are the same on every machine and in every version.
package rendezvous

import (
	"hash/fnv"
	"io"
)

// Rank returns the hash of a list of strings.
func Rank(parts ...string) uint64 {
	h := fnv.New64a()
	for i, part := range parts {
		if i > 0 {
			_, _ = h.Write([]byte{0})
		}
		_, _ = io.WriteString(h, part)
	}
	return Spread(h.Sum64())
}

// Spread distributes the bits of a hash evenly. FNV alone returns similar high bits for
// similar names. Spread is the last step of the random number generator SplitMix64.
func Spread(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
