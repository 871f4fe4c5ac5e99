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

// holds has the results of mayHold, by the name of the message type.
var holds sync.Map

// mayHold reports whether messages of a type can contain a payload.
func mayHold(d protoreflect.MessageDescriptor) bool {
	if known, ok := holds.Load(d.FullName()); ok {
		return known == true
	}
	found := search(d, map[protoreflect.FullName]bool{})
	holds.Store(d.FullName(), found)
	return found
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
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Message() == nil || f.IsMap() || !mayHold(f.Message()):
		case f.IsList():
			for i := range v.List().Len() {
				each(v.List().Get(i).Message(), visit)
			}
		default:
			each(v.Message(), visit)
		}
		return true
	})
}

// payloads calls visit for every payload in the message.
func payloads(m proto.Message, visit func(*starlingv1.Payload)) {
	if r := m.ProtoReflect(); mayHold(r.Descriptor()) {
		each(r, visit)
	}
}
