// Package codec encodes and decodes protobuf messages with generated code, which needs less CPU time than package proto. The encoding is
// the same. Messages without generated code, and messages that the generated code rejects, are left to package proto, so that the
// results and errors are the same as well.
//
// protoc-gen-go-codec generates the methods of Message. The messages of a session have them.
package codec

import (
	"slices"

	"google.golang.org/protobuf/proto"
)

// Message is a message with generated code.
type Message interface {
	proto.Message
	// Encode writes the fields, the last one first.
	Encode(e *Encoder)
	// Decode reads the fields until d.Next returns false.
	Decode(d *Decoder)
}

// Size returns the size of the encoded message in bytes.
func Size(m proto.Message) int {
	if m, ok := m.(Message); ok {
		var e Encoder
		m.Encode(&e)
		return e.size
	}
	return proto.Size(m)
}

// MarshalAppend appends the encoded message to b.
func MarshalAppend(b []byte, m proto.Message) ([]byte, error) {
	coded, ok := m.(Message)
	if !ok {
		return proto.MarshalOptions{}.MarshalAppend(b, m)
	}
	e := Encoder{out: b[len(b):cap(b)]}
	if coded.Encode(&e); e.failed {
		return proto.MarshalOptions{}.MarshalAppend(b, m)
	}
	size := e.size
	if size > len(e.out) {
		b = slices.Grow(b, size)
		e = Encoder{out: b[len(b):][:size]}
		if coded.Encode(&e); e.size != size {
			panic("codec: the message was changed while it was being encoded")
		}
	}
	before := len(b)
	b = b[:before+size]
	if len(e.out) > size {
		copy(b[before:], e.out[len(e.out)-size:])
	}
	return b, nil
}

// Apart is a payload that belongs at an index of an encoded message, and was not copied there.
type Apart struct {
	At   int
	Data []byte
}

// splitFrom is the size from which a Splitter does not copy a payload, in bytes.
const splitFrom = 2 << 10

// keepMax is the size of the largest buffer that a Splitter keeps, in bytes.
const keepMax = 32 << 10

// Splitter encodes messages without copying their large payloads. The zero Splitter is ready to use. It is not safe for concurrent use.
type Splitter struct {
	e   Encoder
	buf []byte
}

// Split encodes a message. The encoding is rest with the payloads inserted, which are in ascending order. Both are valid until the next
// call.
func (s *Splitter) Split(m proto.Message) (rest []byte, payloads []Apart, err error) {
	coded, ok := m.(Message)
	e := &s.e
	defer func() { *e = Encoder{} }() // which keeps no payload in memory
	if ok {
		*e = Encoder{out: s.buf, split: true}
		coded.Encode(e)
	}
	if !ok || e.failed {
		rest, err = proto.Marshal(m)
		return rest, nil, err
	}
	size := e.size - e.apartSize
	if size > len(e.out) {
		*e = Encoder{out: make([]byte, max(size, min(2*size, keepMax))), split: true}
		if coded.Encode(e); e.size-e.apartSize != size {
			panic("codec: the message was changed while it was being encoded")
		}
		if size <= keepMax {
			s.buf = e.out
		}
	}
	slices.Reverse(e.apart)
	for i := range e.apart {
		e.apart[i].At = size - e.apart[i].At
	}
	return e.out[len(e.out)-size:], e.apart, nil
}

// Unmarshal decodes a message into m, which must be empty. It does not keep b.
func Unmarshal(b []byte, m proto.Message) error { return new(Decoder).Unmarshal(b, m, 0) }

// Unmarshal is like the function, but payloads of keepFrom bytes or more are parts of b and not copies. Such a payload keeps all of b in
// memory. If keepFrom is 0, all payloads are copies. A Decoder that is used for many messages allocates less.
func (d *Decoder) Unmarshal(b []byte, m proto.Message, keepFrom int) error {
	if m, ok := m.(Message); ok {
		d.in, d.at, d.end, d.failed, d.keepFrom = b, 0, len(b), false, keepFrom
		m.Decode(d)
		d.texts.Reset()
		if d.in = nil; !d.failed {
			return nil
		}
	}
	return proto.Unmarshal(b, m)
}
