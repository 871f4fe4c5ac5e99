package client

import (
	"bytes"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"unicode/utf8"
)

// checkStrings returns an error if data, which is the JSON of value, has replacement characters in place of bytes of a string.
func checkStrings(data []byte, value any) error {
	// ContainsRune would decode each character to find this one.
	if !bytes.Contains(data, []byte(`\ufffd`)) && !bytes.Contains(data, []byte("\ufffd")) {
		return nil
	}
	if text := findInvalid(reflect.ValueOf(value), depthMax); text != "" {
		return fmt.Errorf("the string %.40q is not valid UTF-8; use a []byte, or strings.ToValidUTF8", text)
	}
	return nil
}

// findInvalid returns a string in v that is not valid UTF-8 and that package json encodes, or an empty string.
func findInvalid(v reflect.Value, depth int) (found string) {
	switch kind := v.Kind(); {
	case depth == 0 || !v.IsValid() || encodesItself(v):
	case kind == reflect.String && !utf8.ValidString(v.String()):
		return v.String()
	case kind == reflect.Pointer, kind == reflect.Interface:
		return findInvalid(v.Elem(), depth-1)
	case kind == reflect.Struct:
		for i := 0; i < v.NumField() && found == ""; i++ {
			if f := v.Type().Field(i); (f.IsExported() || f.Anonymous && f.Type.Kind() != reflect.String) && f.Tag.Get("json") != "-" {
				found = findInvalid(v.Field(i), depth-1)
			}
		}
	case kind == reflect.Map, kind == reflect.Slice, kind == reflect.Array:
		for key, item := range v.Seq2() {
			if found = findInvalid(key, depth-1); found == "" {
				found = findInvalid(item, depth-1)
			}
			if found != "" {
				break
			}
		}
	}
	return found
}

func encodesItself(v reflect.Value) bool {
	t := v.Type()
	if v.CanAddr() && v.Kind() != reflect.Pointer {
		t = reflect.PointerTo(t)
	}
	return t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}
