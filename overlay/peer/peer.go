// Package peer has the type of node IDs, and a map and a set of node IDs that iterate in a
// fixed order.
package peer

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
)

// IDLen is the length of a node ID in bytes.
const IDLen = 16

// ID identifies one process of the cluster. It is the first 16 bytes of the SHA-256 hash
// of the Ed25519 public key that the process created when it started. The zero ID is not
// a node.
type ID [IDLen]byte

// OfKey returns the ID of the process with this public key.
func OfKey(public []byte) ID {
	sum := sha256.Sum256(public)
	return ID(sum[:IDLen])
}

// String returns all 32 hexadecimal digits.
func (id ID) String() string {
	var text [2 * IDLen]byte // hex.EncodeToString needs a second allocation
	hex.Encode(text[:], id[:])
	return string(text[:])
}

// Short returns the first 8 hexadecimal digits, for people. They are not unique.
func (id ID) Short() string { return hex.EncodeToString(id[:4]) }

// Prefix returns the first four bytes as a number. Prefixes have the order of their IDs.
func (id ID) Prefix() uint32 { return binary.BigEndian.Uint32(id[:]) }

// IsZero reports whether the ID is zero.
func (id ID) IsZero() bool { return id == ID{} }

// Compare compares two IDs by their bytes, and returns -1, 0 or 1.
func (id ID) Compare(other ID) int {
	// Each message of a call needs several searches by ID. Two numbers are faster to compare than two slices.
	a, b := binary.BigEndian.Uint64(id[:8]), binary.BigEndian.Uint64(other[:8])
	if a == b {
		a, b = binary.BigEndian.Uint64(id[8:]), binary.BigEndian.Uint64(other[8:])
	}
	return cmp.Compare(a, b)
}

// Less reports whether id comes before other.
func (id ID) Less(other ID) bool { return id.Compare(other) < 0 }

// MarshalText returns String.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText parses the result of MarshalText.
func (id *ID) UnmarshalText(text []byte) error {
	parsed, err := Parse(string(text))
	if err != nil {
		return err
	}
	*id = parsed
	return nil
}

// Parse parses an ID of exactly 32 hexadecimal digits.
func Parse(text string) (ID, error) {
	var id ID
	if len(text) != 2*IDLen {
		return id, fmt.Errorf("node ID %q has %d characters; it must have %d hexadecimal digits", text, len(text), 2*IDLen)
	}
	if _, err := hex.Decode(id[:], []byte(text)); err != nil {
		return ID{}, fmt.Errorf("node ID %q: %w", text, err)
	}
	return id, nil
}
