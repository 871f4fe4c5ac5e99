package wire

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"strings"
	"unicode/utf8"

	"github.com/starlingmesh/starling/overlay/peer"
)

// A field is a tag (number<<2 | kind, as a varint) and a value. The kind determines the
// length of the value, so that a reader can skip fields that it does not know.
const (
	kindNumber = 0 // unsigned varint, shortest form
	kindFixed8 = 1 // 8 bytes, big-endian
	kindBytes  = 2 // varint length, then the bytes: text, a payload, a list or a nested message
	kindID     = 3 // 16 bytes

	fixed8Len = 8
	idLen     = peer.IDLen
)

// writer appends fields to a frame. Field numbers are at most 31, so that a tag is one
// byte.
type writer struct {
	out   []byte
	frame code // for error messages

	split bool    // do not copy large payloads
	apart []apart // the payloads that were not copied, in the order of the frame
}

// apart is a payload that belongs at an index of writer.out and was not copied there.
type apart struct {
	at   int
	data []byte
}

// splitFrom is the size from which a payload is not copied, in bytes.
const splitFrom = 4 << 10

// apartSize returns the size of all payloads that were not copied and belong after an
// index of writer.out.
func (w *writer) apartSize(from int) (n int) {
	for _, a := range w.apart {
		if a.at > from {
			n += len(a.data)
		}
	}
	return n
}

// mistake panics because a peer would reject the message.
func (w *writer) mistake(format string, args ...any) {
	panic(fmt.Sprintf("wire: append %s: ", w.frame) + fmt.Sprintf(format, args...))
}

func (w *writer) putTag(field, kind uint8) { w.out = append(w.out, field<<2|kind) }

func (w *writer) putNumber(field uint8, v uint64) {
	w.putTag(field, kindNumber)
	w.out = binary.AppendUvarint(w.out, v)
}

func (w *writer) putBytes(field uint8, p []byte) {
	w.putTag(field, kindBytes)
	w.out = binary.AppendUvarint(w.out, uint64(len(p)))
	if w.split && len(p) >= splitFrom {
		w.apart = append(w.apart, apart{len(w.out), p})
		return
	}
	w.out = append(w.out, p...)
}

func (w *writer) putText(field uint8, s string, limit int) {
	if len(s) > limit {
		w.mistake("field %d has %d bytes, at most %d", field, len(s), limit)
	}
	if !utf8.ValidString(s) {
		s = strings.ToValidUTF8(s, "?") // never longer than before
	}
	w.putTag(field, kindBytes)
	w.out = binary.AppendUvarint(w.out, uint64(len(s)))
	w.out = append(w.out, s...)
}

// open begins a nested message. If it will have at least atLeast bytes, close need not
// move them to make room for the length. Zero: unknown.
func (w *writer) open(field uint8, atLeast int) (at, room int) {
	w.putTag(field, kindBytes)
	at = len(w.out)
	w.out = binary.AppendUvarint(w.out, uint64(atLeast))
	return at, len(w.out) - at
}

// close writes the length of a nested message.
func (w *writer) close(at, room int) {
	size := len(w.out) - at - room + w.apartSize(at)
	if more := uvarintLen(size) - room; more > 0 {
		w.out = append(w.out, make([]byte, more)...)
		copy(w.out[at+room+more:], w.out[at+room:])
		for i := range w.apart {
			if w.apart[i].at > at {
				w.apart[i].at += more
			}
		}
	}
	binary.PutUvarint(w.out[at:], uint64(size))
}

func uvarintLen(v int) int { return (bits.Len64(uint64(v)|1) + 6) / 7 }
