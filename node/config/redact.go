package config

import (
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"strings"
)

// Redacted returns the configuration as YAML, without secrets. They are in the keys that have the type Secret or the tag secret.
func (c Config) Redacted() string {
	var b strings.Builder
	writeRedacted(&b, reflect.ValueOf(c), "")
	return b.String()
}

func writeRedacted(b *strings.Builder, section reflect.Value, indent string) {
	for f, value := range section.Fields() {
		name := f.Tag.Get("yaml")
		switch {
		case name == "-", isOmitted(section, f):
		case f.Type.Kind() == reflect.Struct:
			fmt.Fprintf(b, "%s%s:\n", indent, name)
			writeRedacted(b, value, indent+"  ")
		case f.Type == reflect.TypeFor[[]Source](), f.Type == reflect.TypeFor[[]Route]() && value.Len() > 0:
			fmt.Fprintf(b, "%s%s:\n", indent, name)
			for i := range value.Len() {
				fmt.Fprintf(b, "%s  -\n", indent)
				writeRedacted(b, value.Index(i), indent+"    ")
				if options := value.Index(i).FieldByName("Options"); options.IsValid() {
					writeRedacted(b, options.Elem().Elem(), indent+"    ")
				}
			}
		default:
			shown := value.Interface() // a Secret hides itself
			if f.Tag.Get("secret") != "" {
				shown = hide(shown)
			}
			fmt.Fprintf(b, "%s%s: %s\n", indent, name, display(shown))
		}
	}
}

// hide returns the part of a value that is not secret: a URL without user, query and fragment, a program without its arguments, or the names
// of headers and variables.
func hide(value any) any {
	switch v := value.(type) {
	case string:
		u, err := url.Parse(v)
		if err != nil {
			return redacted
		}
		if u.User, u.Fragment = nil, ""; u.RawQuery != "" {
			u.RawQuery = "redacted"
		}
		return u.String()
	case []string:
		return append(slices.Clone(v[:min(1, len(v))]), slices.Repeat([]string{redacted}, max(len(v)-1, 0))...)
	case map[string]string:
		hidden := map[string]string{}
		for name := range v {
			hidden[name] = redacted
		}
		return hidden
	case map[string]Secret:
		return v
	default:
		panic(fmt.Sprintf("the tag secret does not support the type %T", value))
	}
}
