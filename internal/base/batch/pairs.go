package batch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"unicode/utf8"
)

// A message of a batch can have metadata of its own. It then consists of the length of the packed pairs, the pairs, and
// the payload. Keys and values take turns, each after its length.

// The limits of the metadata of an application.
const (
	MaxPairs         = 32
	MaxKey, MaxValue = 255, 1024   // bytes
	ReservedPrefix   = "starling." // of the keys that only sidecars set
)

// PackPairs returns metadata in the packed form. Equal metadata has equal bytes.
func PackPairs(metadata map[string]string) []byte {
	var pairs []byte
	for _, key := range slices.Sorted(maps.Keys(metadata)) {
		pairs = Append(pairs, []byte(key))
		pairs = Append(pairs, []byte(metadata[key]))
	}
	return pairs
}

// AppendWithPairs adds a message with metadata of its own to a batch.
func AppendWithPairs(packed []byte, pairs string, payload []byte) []byte {
	packed = binary.AppendUvarint(packed, uint64(Size(len(pairs))+len(payload)))
	packed = Append(packed, []byte(pairs))
	return append(packed, payload...)
}

// SizeWithPairs returns the number of bytes that AppendWithPairs adds.
func SizeWithPairs(pairs, payload int) int { return Size(Size(pairs) + payload) }

// CheckPairs returns an error unless an application may send some packed pairs as metadata.
func CheckPairs(pairs []byte, most int) error {
	for count := 1; len(pairs) > 0; count++ {
		key, value, rest, ok := CutPair(pairs)
		switch {
		case !ok:
			return errors.New("the metadata of a message is incomplete")
		case count > most:
			return fmt.Errorf("a message has more than %d pairs of metadata", most)
		case len(key) == 0 || len(key) > MaxKey || len(value) > MaxValue:
			return fmt.Errorf("metadata %.40q: the key must have 1 to %d bytes and the value at most %d",
				key, MaxKey, MaxValue)
		case !utf8.Valid(key) || !utf8.Valid(value):
			return fmt.Errorf("metadata %.40q is not valid UTF-8", key)
		case bytes.HasPrefix(key, []byte(ReservedPrefix)):
			return fmt.Errorf("metadata %.40q is reserved", key)
		}
		pairs = rest
	}
	return nil
}

// CutPair returns the first pair and the rest, without a copy. ok is false if there is no complete pair.
func CutPair(pairs []byte) (key, value, rest []byte, ok bool) {
	key, rest, _ = Cut(pairs)
	value, rest, ok = Cut(rest)
	return key, value, rest, ok
}

// Pairs returns the keys and values of packed pairs.
func Pairs(pairs []byte) iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for rest := pairs; ; {
			key, value, next, ok := CutPair(rest)
			if !ok || !yield(string(key), string(value)) {
				return
			}
			rest = next
		}
	}
}

// CutPairs divides a message into its own metadata, which is nil if it is empty, and its payload.
func CutPairs(message []byte) (metadata map[string]string, payload []byte) {
	pairs, payload, _ := Cut(message)
	if len(pairs) == 0 {
		return nil, payload
	}
	return maps.Collect(Pairs(pairs)), payload
}
