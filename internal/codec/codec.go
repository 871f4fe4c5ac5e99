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

// Unmarshal decodes a message into m, which must be empty. It does not keep b.
func Unmarshal(b []byte, m proto.Message) error {
	if m, ok := m.(Message); ok {
		d := Decoder{in: b, end: len(b)}
		if m.Decode(&d); !d.failed {
			return nil
		}
	}
	return proto.Unmarshal(b, m)
}
