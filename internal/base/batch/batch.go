// Package batch packs several payloads into one byte string, and reads them again. Each payload is preceded by its length as an
// unsigned varint. The number of payloads travels with the byte string, and the number 0 means a single payload that is not packed.
//
// The package does not decide which messages form a batch.
package batch

import (
	"encoding/binary"
	"fmt"
	"iter"
	"math/bits"
)

// MaxCount is the maximum number of payloads in a batch.
const MaxCount = 4096

// Append adds a payload to a batch.
func Append(packed, payload []byte) []byte {
	return append(binary.AppendUvarint(packed, uint64(len(payload))), payload...)
}

// Size returns the number of bytes that Append adds for a payload of this length.
func Size(length int) int { return length + (bits.Len(uint(length)|1)+6)/7 }

// Messages returns the number of messages that a count stands for.
func Messages(count uint32) int { return int(max(count, 1)) }

// Check returns an error unless packed has exactly count payloads, at most MaxCount. With a count of 0, all bytes are valid.
func Check(packed []byte, count uint32) error {
	if count > MaxCount {
		return fmt.Errorf("the batch has %d messages; the limit is %d", count, MaxCount)
	}
	for i := range count {
		var ok bool
		if _, packed, ok = Cut(packed); !ok {
			return fmt.Errorf("message %d of a batch of %d is incomplete", i+1, count)
		}
	}
	if count > 0 && len(packed) > 0 {
		return fmt.Errorf("%d bytes follow the last message of a batch of %d", len(packed), count)
	}
	return nil
}

// Cut returns the first payload of a batch and the rest, without a copy. ok is false if there is no complete payload.
func Cut(packed []byte) (payload, rest []byte, ok bool) {
	length, n := binary.Uvarint(packed)
	if n <= 0 || length > uint64(len(packed)-n) {
		return nil, nil, false
	}
	end := n + int(length)
	return packed[n:end:end], packed[end:], true
}

// All returns the payloads of a batch that has passed Check, without a copy. With a count of 0, it returns packed itself.
func All(packed []byte, count uint32) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if count == 0 {
			yield(packed)
		}
		rest := packed
		for range count {
			payload, next, ok := Cut(rest)
			if !ok || !yield(payload) {
				return
			}
			rest = next
		}
	}
}
