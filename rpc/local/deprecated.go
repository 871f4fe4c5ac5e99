package local

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"maps"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// jsonObject has the fields of a JSON object, with values that are not decoded.
type jsonObject = map[string]json.RawMessage

// A spelling is a form of a JSON request that an earlier release had.
type spelling struct {
	request        protoreflect.Name
	old, successor string
	rewrite        func(jsonObject) (changed bool)
}

// spellings lists the deprecated forms of JSON requests. They are accepted with a warning, and are not documented.
var spellings = []spelling{
	{"AbcastRequest", "confirm as an enum name or number", "none, node or handler", enum("confirm", "CONFIRM_", "none", "node", "handler")},
	{"SetFaultRequest", "fault.kind as an enum name or number", "cut, delay or stall", within("fault", enum("kind", "FAULT_KIND_", "cut", "delay", "stall"))},
	{"SetFaultRequest", "fault.delay", "fault.value", within("fault", rename("delay", "value"))},
	{"MulticallRequest", "call", "the fields of call at the top level", unwrap("call")},
}

// hasEnumName reports whether a request that could be decoded has a deprecated spelling. All other spellings fail to decode.
func hasEnumName(m proto.Message) bool {
	switch r := m.(type) {
	case *starlingv1.AbcastRequest:
		return strings.HasPrefix(r.GetConfirm(), "CONFIRM_")
	case *starlingv1.SetFaultRequest:
		return strings.HasPrefix(r.GetFault().GetKind(), "FAULT_KIND_")
	default:
		return false
	}
}

// A speller decodes JSON requests that can have deprecated spellings. It logs each spelling once.
type speller struct {
	log    *slog.Logger
	warned sync.Map // by spelling.old
}

func (s *speller) unmarshal(text []byte, m proto.Message) error {
	err := api.UnmarshalJSON(text, m)
	if err != nil || hasEnumName(m) {
		if current := s.rewrite(text, m.ProtoReflect().Descriptor().Name()); current != nil {
			err = api.UnmarshalJSON(current, m)
		}
	}
	return err //nolint:wrapcheck // the codec adds the context
}

// rewrite returns a request in the current spelling, or nil if it has no deprecated one.
func (s *speller) rewrite(text []byte, request protoreflect.Name) []byte {
	var fields jsonObject
	changed := false
	for _, sp := range spellings {
		if sp.request != request || (fields == nil && json.Unmarshal(text, &fields) != nil) || !sp.rewrite(fields) {
			continue
		}
		changed = true
		if _, warned := s.warned.LoadOrStore(sp.old, true); !warned {
			s.log.Warn("a JSON request has a deprecated spelling", "request", string(request), "deprecated", sp.old, "use", sp.successor)
		}
	}
	if !changed {
		return nil
	}
	return encode(fields)
}

// encode returns an object as JSON. Unlike json.Marshal, it does not change the strings in a payload.
func encode(fields jsonObject) []byte {
	var text bytes.Buffer
	e := json.NewEncoder(&text)
	e.SetEscapeHTML(false)
	if err := e.Encode(fields); err != nil {
		panic(err) // the values were decoded from JSON
	}
	return text.Bytes()
}

// enum replaces the name or the number of a protobuf enum value by its word. The words have the numbers from 1.
func enum(field, prefix string, words ...string) func(jsonObject) bool {
	words = append([]string{""}, words...)
	return func(fields jsonObject) bool {
		var given any
		_ = json.Unmarshal(fields[field], &given) // nil if the field is missing
		for number, word := range words {
			name := prefix + strings.ToUpper(word)
			if word == "" {
				name += "UNSPECIFIED"
			}
			if given == name || given == float64(number) {
				fields[field] = json.RawMessage(`"` + word + `"`)
				return true
			}
		}
		return false
	}
}

// rename renames a field, unless the object has both names.
func rename(old, successor string) func(jsonObject) bool {
	return func(fields jsonObject) bool {
		if fields[old] == nil || fields[successor] != nil {
			return false
		}
		fields[successor] = fields[old]
		delete(fields, old)
		return true
	}
}

// within applies rewrite to the object in a field.
func within(field string, rewrite func(jsonObject) bool) func(jsonObject) bool {
	return func(fields jsonObject) bool {
		var inner jsonObject
		if json.Unmarshal(fields[field], &inner) != nil || !rewrite(inner) {
			return false
		}
		fields[field] = encode(inner)
		return true
	}
}

// unwrap replaces an object that has only this field by the object in the field.
func unwrap(field string) func(jsonObject) bool {
	return func(fields jsonObject) bool {
		var inner jsonObject
		if len(fields) != 1 || json.Unmarshal(fields[field], &inner) != nil {
			return false
		}
		clear(fields)
		maps.Copy(fields, inner)
		return true
	}
}
