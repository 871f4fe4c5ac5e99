package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/starlingmesh/starling/internal/base/codec"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// hidden is a field number that Payload does not use. The protobuf library keeps the bytes of unknown fields.
const hidden = 15

var jsonField = (&starlingv1.Payload{}).ProtoReflect().Descriptor().Fields().ByName("json").Number()

// treeMax is the size up to which a message can be decoded with the protobuf library alone. Its JSON payloads then need a few hundred
// kilobytes for a short time.
const treeMax = 4 << 10

// UnmarshalBinary decodes a message as proto.Unmarshal does. It changes the bytes of encoded. Use FromValue for the JSON payloads of the
// message.
func UnmarshalBinary(encoded []byte, m proto.Message) error {
	HideJSON(encoded, m)
	return codec.Unmarshal(encoded, m)
}

// HideJSON changes the bytes of a large message so that decoding it leaves its JSON payloads encoded.
func HideJSON(encoded []byte, m proto.Message) {
	if len(encoded) > treeMax {
		if d := m.ProtoReflect().Descriptor(); mayHold(d) {
			hide(encoded, d)
		}
	}
}

// hide changes the number of the `json` fields of payloads in place, so that the protobuf library does not decode them. It stops at the
// first encoding error, which proto.Unmarshal then reports.
func hide(b []byte, d protoreflect.MessageDescriptor) {
	for len(b) > 0 {
		number, kind, tag := protowire.ConsumeTag(b)
		if tag < 0 {
			return
		}
		size := protowire.ConsumeFieldValue(number, kind, b[tag:])
		if size < 0 {
			return
		}
		if kind == protowire.BytesType {
			if d.FullName() == payloadName {
				if number == jsonField {
					b[0] = b[0]&0x80 | hidden<<3 | byte(kind) // keeps the bit that shows whether the tag has more bytes
				}
			} else if f := d.Fields().ByNumber(number); f != nil && f.Message() != nil && mayHold(f.Message()) {
				value, _ := protowire.ConsumeBytes(b[tag:])
				hide(value, f.Message())
			}
		}
		b = b[tag+size:]
	}
}

// FromValue replaces the `json` field of a payload, hidden or not, by its text in `data`.
func FromValue(p *starlingv1.Payload) error {
	var encoded []byte
	if v, ok := p.GetBody().(*starlingv1.Payload_Json); ok {
		var err error
		if encoded, err = proto.Marshal(v.Json); err != nil {
			return err
		}
	} else if encoded = unhide(p); encoded == nil {
		return nil
	}
	var out bytes.Buffer
	w := writer{out: &out, enc: json.NewEncoder(&out)}
	w.enc.SetEscapeHTML(false)
	if err := w.value(encoded, 0); err != nil {
		return err
	}
	setJSON(p, out.Bytes())
	return nil
}

// unhide returns the value of a hidden field, or nil.
func unhide(p *starlingv1.Payload) (value []byte) {
	for b := []byte(p.ProtoReflect().GetUnknown()); len(b) > 0; {
		number, kind, tag := protowire.ConsumeTag(b)
		size := protowire.ConsumeFieldValue(number, kind, b[tag:])
		if number == hidden && kind == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(b[tag:])
		}
		b = b[tag+size:]
	}
	return value
}

// The fields of google.protobuf.Value, Struct, its map, and ListValue.
const (
	valueNull = iota + 1
	valueNumber
	valueText
	valueBool
	valueStruct
	valueList

	structFields = 1
	mapKey       = 1
	mapValue     = 2
	listValues   = 1
)

// depthMax is the maximum depth of nested lists and objects, as in encoding/json.
const depthMax = 10_000

var errValue = errors.New("it is not a google.protobuf.Value")

// writer writes an encoded google.protobuf.Value as JSON text.
type writer struct {
	out *bytes.Buffer
	enc *json.Encoder
}

// scalar writes v as encoding/json does.
func (w *writer) scalar(v any) error {
	if err := w.enc.Encode(v); err != nil {
		return err
	}
	w.out.Truncate(w.out.Len() - 1) // the end of the line
	return nil
}

func (w *writer) value(b []byte, depth int) error {
	if depth > depthMax {
		return errors.New("it is nested too deeply")
	}
	var last protowire.Number // if there are several, protobuf uses the last one
	var number uint64
	var bytes []byte
	err := fields(b, func(n protowire.Number, varint uint64, value []byte) error {
		last, number, bytes = n, varint, value
		return nil
	})
	if err != nil {
		return err
	}
	switch last {
	case 0, valueNull:
		return w.scalar(nil)
	case valueNumber:
		return w.scalar(math.Float64frombits(number))
	case valueText:
		return w.scalar(string(bytes))
	case valueBool:
		return w.scalar(number != 0)
	case valueStruct:
		return w.list('{', '}', bytes, structFields, func(entry []byte) error { return w.member(entry, depth+1) })
	case valueList:
		return w.list('[', ']', bytes, listValues, func(v []byte) error { return w.value(v, depth+1) })
	default:
		return errValue
	}
}

// list writes the elements of a repeated field.
func (w *writer) list(begin, end byte, b []byte, field protowire.Number, element func([]byte) error) error {
	w.out.WriteByte(begin)
	first := true
	err := fields(b, func(n protowire.Number, _ uint64, value []byte) error {
		if n != field {
			return errValue
		}
		if !first {
			w.out.WriteByte(',')
		}
		first = false
		return element(value)
	})
	w.out.WriteByte(end)
	return err
}

func (w *writer) member(b []byte, depth int) error {
	var key, value []byte
	err := fields(b, func(n protowire.Number, _ uint64, v []byte) error {
		switch n {
		case mapKey:
			key = v
		case mapValue:
			value = v
		default:
			return errValue
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := w.scalar(string(key)); err != nil {
		return err
	}
	w.out.WriteByte(':')
	return w.value(value, depth)
}

// fields calls visit for each field of an encoded message.
func fields(b []byte, visit func(n protowire.Number, number uint64, value []byte) error) error {
	for len(b) > 0 {
		n, kind, tag := protowire.ConsumeTag(b)
		if tag < 0 {
			return errValue
		}
		var number uint64
		var value []byte
		size := -1
		switch kind {
		case protowire.VarintType:
			number, size = protowire.ConsumeVarint(b[tag:])
		case protowire.Fixed64Type:
			number, size = protowire.ConsumeFixed64(b[tag:])
		case protowire.BytesType:
			value, size = protowire.ConsumeBytes(b[tag:])
		default:
		}
		if size < 0 {
			return errValue
		}
		if err := visit(n, number, value); err != nil {
			return err
		}
		b = b[tag+size:]
	}
	return nil
}
