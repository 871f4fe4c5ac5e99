package config

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/starlingmesh/starling/internal/base/closest"
)

// isScalar reports whether values of type t are written as one YAML scalar.
func isScalar(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.String, reflect.Bool, reflect.Int, reflect.Int64, reflect.Float64:
		return true
	default:
		return false
	}
}

// fieldsOf returns the fields of struct type t by their keys.
func fieldsOf(t reflect.Type) map[string]reflect.StructField {
	fields := map[string]reflect.StructField{}
	for f := range t.Fields() {
		if name := f.Tag.Get("yaml"); name != "-" {
			fields[name] = f
		}
	}
	return fields
}

// violation returns why the tag range or oneof of a field does not allow v. It returns an empty string if v is allowed.
func violation(v reflect.Value, tag reflect.StructTag) string {
	if choices := tag.Get("oneof"); choices != "" {
		list := strings.Split(choices, ",")
		if !slices.Contains(list, v.String()) {
			return notOneOf(v.String(), list)
		}
	}
	lowText, highText, bounded := strings.Cut(tag.Get("range"), "..")
	if !bounded {
		return ""
	}
	low, high := parseBound(v.Type(), lowText), parseBound(v.Type(), highText)
	if n := v.Convert(reflect.TypeFor[float64]()).Float(); math.IsNaN(n) || n < float64(low) || n > float64(high) {
		return fmt.Sprintf("must be between %s and %s, not %s", lowText, highText, display(v.Interface()))
	}
	return ""
}

// notOneOf returns the message for a value that is not among the choices.
func notOneOf(given string, choices []string) string {
	return fmt.Sprintf("must be one of %s, not %q%s", strings.Join(choices, ", "), given, suggest(given, choices))
}

// parseBound parses one end of a range as a value of type t. It panics if the tag is wrong.
func parseBound(t reflect.Type, text string) (n int64) {
	var err error
	switch t {
	case reflect.TypeFor[time.Duration]():
		var d time.Duration
		d, err = time.ParseDuration(text)
		n = int64(d)
	case reflect.TypeFor[Size]():
		var s Size
		err = s.UnmarshalText([]byte(text))
		n = int64(s)
	default:
		n, err = strconv.ParseInt(text, 10, 64)
	}
	if err != nil {
		panic(err)
	}
	return n
}

// suggest returns `; did you mean "…"?` if one of the names is similar to what was typed, otherwise an empty string.
func suggest(typed string, names []string) string {
	if name := closest.Match(typed, names); name != "" {
		return fmt.Sprintf("; did you mean %q?", name)
	}
	return ""
}
