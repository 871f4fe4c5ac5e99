package codec

import (
	"encoding/binary"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Decoder reads the fields of a message.
type Decoder struct {
	// Tag is the number and the type of the current field, as package protowire encodes them.
	Tag uint64

	in     []byte
	at     int             // index of the next byte
	end    int             // index of the end of the message
	texts  strings.Builder // see Text
	failed bool            // package proto has to decode the message, or to return the error

	keepFrom int // see Unmarshal
}

// Next reads the next tag. It returns false at the end of the message.
func (d *Decoder) Next() bool {
	if d.at >= d.end || d.failed {
		return false
	}
	d.Tag = d.Number()
	if number := d.Tag >> 3; number < uint64(protowire.MinValidNumber) || number > uint64(protowire.MaxValidNumber) {
		d.failed = true
	}
	return !d.failed
}

// Number returns an integer.
func (d *Decoder) Number() uint64 {
	if d.at < d.end && d.in[d.at] < 0x80 {
		d.at++
		return uint64(d.in[d.at-1])
	}
	v, n := protowire.ConsumeVarint(d.in[d.at:d.end])
	d.advance(n)
	return v
}

// advance skips n bytes and returns them. They are not a copy.
func (d *Decoder) advance(n int) []byte {
	if n < 0 || n > d.end-d.at {
		d.failed, n = true, 0
	}
	d.at += n
	return d.in[d.at-n : d.at]
}

// view returns the bytes of a field without a copy.
func (d *Decoder) view() []byte { return d.advance(int(min(d.Number(), math.MaxInt32))) }

// Bool returns a boolean.
func (d *Decoder) Bool() bool { return d.Number() != 0 }

// Double returns a floating-point number.
func (d *Decoder) Double() float64 {
	if p := d.advance(8); len(p) == 8 {
		return math.Float64frombits(binary.LittleEndian.Uint64(p))
	}
	return 0
}

// Short texts share blocks of memory, because a message can have many. A block is small, because one text keeps all of it.
const (
	textBlock = 512
	shortText = 64
)

// Text returns a string.
func (d *Decoder) Text() string {
	p := d.view()
	if !utf8.Valid(p) {
		d.failed = true
	}
	if len(p) > shortText {
		return string(p)
	}
	if d.texts.Cap()-d.texts.Len() < len(p) {
		d.texts.Reset()
		d.texts.Grow(min(textBlock, len(p)+len(d.in)-d.at)) // the texts that follow are not longer than the rest of the message
	}
	d.texts.Write(p)
	return d.texts.String()[d.texts.Len()-len(p):]
}

// Bytes returns a field of type bytes. It is never nil.
func (d *Decoder) Bytes() []byte {
	p := d.view()
	if d.keepFrom > 0 && len(p) >= d.keepFrom {
		return slices.Clip(p)
	}
	return append([]byte{}, p...)
}

// Count returns how many fields with the current tag follow each other, including the current one. The tag must be that of a message.
func (d *Decoder) Count() int {
	tag := d.Tag
	at := d.at
	n := 0
	for more := true; more && d.Tag == tag; more = d.Next() {
		d.view()
		n++
	}
	d.Tag = tag
	d.at = at
	return n
}

// Message decodes a nested message.
func (d *Decoder) Message(m interface{ Decode(d *Decoder) }) {
	size := len(d.view())
	outer := d.end
	d.at, d.end = d.at-size, d.at
	m.Decode(d)
	d.end = outer
}

// Other decodes a nested message without generated code.
func (d *Decoder) Other(m proto.Message) {
	if (proto.UnmarshalOptions{Merge: true}).Unmarshal(d.view(), m) != nil {
		d.failed = true
	}
}

// Map adds an entry to a map.
func (d *Decoder) Map(m *map[string]string) {
	var e entry
	d.Message(&e)
	if *m == nil {
		*m = map[string]string{}
	}
	(*m)[e.key] = e.value
}

// entry is an entry of a map.
type entry struct{ key, value string }

// Decode implements Message.
func (e *entry) Decode(d *Decoder) {
	for d.Next() {
		switch d.Tag {
		case 1<<3 | uint64(protowire.BytesType):
			e.key = d.Text()
		case 2<<3 | uint64(protowire.BytesType):
			e.value = d.Text()
		default:
			d.Unknown(nil)
		}
	}
}

// Unknown appends the current field, which the message does not have, to the others.
func (d *Decoder) Unknown(others []byte) []byte {
	number, kind := protowire.DecodeTag(d.Tag)
	size := protowire.ConsumeFieldValue(number, kind, d.in[d.at:d.end])
	others = protowire.AppendVarint(others, d.Tag) // in its shortest form, as package proto keeps it
	return append(others, d.advance(size)...)
}
