package api

import (
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// The encodings of this package do not decode JSON payloads. In the API a JSON payload is a google.protobuf.Value, so that every generated
// client can use it. Go's protobuf library needs about a hundred bytes for each small value: more than 100 MiB for a payload of 2 MiB. So
// the payload stays text.

// JSONContentType of JSON payloads.
const JSONContentType = "application/json"

// IsJSON reports whether the client libraries decode a payload with this content type as JSON.
func IsJSON(contentType string) bool {
	name, _, _ := strings.Cut(strings.ToLower(contentType), ";")
	name = strings.TrimSpace(name)
	return name == JSONContentType || strings.HasSuffix(name, "+json")
}

var payloadName = (&starlingv1.Payload{}).ProtoReflect().Descriptor().FullName()

// holders has the results of holdersOf, by the descriptor of the message type.
var holders sync.Map

// holdersOf returns the fields of a message type that can contain a payload.
func holdersOf(d protoreflect.MessageDescriptor) []protoreflect.FieldDescriptor {
	known, _ := holders.Load(d)
	if fields, isKnown := known.([]protoreflect.FieldDescriptor); isKnown {
		return fields
	}
	var fields []protoreflect.FieldDescriptor
	for i := range d.Fields().Len() {
		f := d.Fields().Get(i)
		if f.Message() != nil && !f.IsMap() && search(f.Message(), map[protoreflect.FullName]bool{}) {
			fields = append(fields, f)
		}
	}
	holders.Store(d, fields)
	return fields
}

// mayHold reports whether messages of a type can contain a payload.
func mayHold(d protoreflect.MessageDescriptor) bool {
	return d.FullName() == payloadName || len(holdersOf(d)) > 0
}

func search(d protoreflect.MessageDescriptor, seen map[protoreflect.FullName]bool) bool {
	if d.FullName() == payloadName {
		return true
	}
	if seen[d.FullName()] {
		return false
	}
	seen[d.FullName()] = true
	for i := range d.Fields().Len() {
		if m := d.Fields().Get(i).Message(); m != nil && search(m, seen) {
			return true
		}
	}
	return false
}

// each calls visit for every payload in the message.
func each(m protoreflect.Message, visit func(*starlingv1.Payload)) {
	if p, ok := m.Interface().(*starlingv1.Payload); ok {
		visit(p)
		return
	}
	for _, f := range holdersOf(m.Descriptor()) {
		switch {
		case !m.Has(f):
		case f.IsList():
			list := m.Get(f).List()
			for i := range list.Len() {
				each(list.Get(i).Message(), visit)
			}
		default:
			each(m.Get(f).Message(), visit)
		}
	}
}

// payloads calls visit for every payload in the message.
func payloads(m proto.Message, visit func(*starlingv1.Payload)) { each(m.ProtoReflect(), visit) }
