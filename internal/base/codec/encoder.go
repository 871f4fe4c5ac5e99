package codec

import (
	"encoding/binary"
	"math"
	"math/bits"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Encoder writes a message from its end to its beginning, so that the length of a nested message is known when it is written. If the
// buffer is too small, it counts the bytes.
type Encoder struct {
	out    []byte
	size   int  // bytes of the message so far; those that are not apart are at the end of out
	failed bool // package proto has to encode the message, or to return the error

	split     bool    // do not copy large payloads
	apart     []Apart // these payloads, the last one first; At counts from the end of out
	apartSize int
}

// put makes room for n bytes before the others. It returns their index, or -1 if the buffer is too small.
func (e *Encoder) put(n int) int {
	e.size += n
	return max(len(e.out)-e.size+e.apartSize, -1)
}

func (e *Encoder) varint(v uint64) {
	if v < 0x80 {
		if at := e.put(1); at >= 0 {
			e.out[at] = byte(v)
		}
	} else if at := e.put((bits.Len64(v) + 6) / 7); at >= 0 {
		binary.PutUvarint(e.out[at:], v)
	}
}

func (e *Encoder) tag(field int, kind protowire.Type) { e.varint(uint64(field)<<3 | uint64(kind)) }

// Text writes a string.
func (e *Encoder) Text(field int, s string) {
	if !utf8.ValidString(s) {
		e.failed = true
	}
	if at := e.put(len(s)); at >= 0 {
		copy(e.out[at:], s)
	}
	e.varint(uint64(len(s)))
	e.tag(field, protowire.BytesType)
}

// Bytes writes a field of type bytes.
func (e *Encoder) Bytes(field int, p []byte) {
	if e.split && len(p) >= splitFrom {
		e.apart = append(e.apart, Apart{At: e.size - e.apartSize, Data: p})
		e.size, e.apartSize = e.size+len(p), e.apartSize+len(p)
	} else {
		e.Unknown(p)
	}
	e.varint(uint64(len(p)))
	e.tag(field, protowire.BytesType)
}

// Number writes an integer.
func (e *Encoder) Number(field int, v uint64) {
	e.varint(v)
	e.tag(field, protowire.VarintType)
}

// Bool writes the value true.
func (e *Encoder) Bool(field int) { e.Number(field, 1) }

// Double writes a floating-point number.
func (e *Encoder) Double(field int, v float64) {
	if at := e.put(8); at >= 0 {
		binary.LittleEndian.PutUint64(e.out[at:], math.Float64bits(v))
	}
	e.tag(field, protowire.Fixed64Type)
}

// Message writes a nested message.
func (e *Encoder) Message(field int, m Message) {
	end := e.size
	m.Encode(e)
	e.varint(uint64(e.size - end))
	e.tag(field, protowire.BytesType)
}

// Other writes a nested message without generated code.
func (e *Encoder) Other(field int, m proto.Message) {
	encoded, err := proto.Marshal(m)
	if err != nil {
		e.failed = true
	}
	e.Bytes(field, encoded)
}

// Map writes a map.
func (e *Encoder) Map(field int, m map[string]string) {
	for k, v := range m {
		end := e.size
		e.Text(2, v)
		e.Text(1, k)
		e.varint(uint64(e.size - end))
		e.tag(field, protowire.BytesType)
	}
}

// Unknown writes the fields that Decoder.Unknown returned.
func (e *Encoder) Unknown(fields []byte) {
	if at := e.put(len(fields)); at >= 0 {
		copy(e.out[at:], fields)
	}
}
