package config

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"
)

// strict compares a YAML tree with the Go types that it will be decoded into. It reports errors that the decoder would ignore
// or describe badly. It also replaces references to environment variables and files by their values.
type strict struct {
	file     string
	env      func(string) (string, bool)
	readFile func(string) ([]byte, error)
	problems Problems
	warnings []Problem
	moves    []move
}

func (s *strict) report(n *node, key, format string, args ...any) {
	s.problems = append(s.problems, Problem{File: s.file, Line: n.Line, Key: key, What: fmt.Sprintf(format, args...)})
}

// reject reports a value and takes it out of the tree, so that the rest can be read and checked.
func (s *strict) reject(n *node, key, format string, args ...any) {
	s.report(n, key, format, args...)
	*n = node{Kind: scalar, Tag: "!!null", Line: n.Line}
}

// check compares a node with the type t. tag is that of the field; it contains ranges and choices.
func (s *strict) check(n *node, t reflect.Type, key string, tag reflect.StructTag) {
	if n.Kind == alias {
		n = n.Alias
	}
	if n.Kind == scalar && n.ShortTag() == "!!null" {
		return // a key without a value keeps its default
	}
	switch {
	case t == reflect.TypeFor[Source]():
		s.checkSource(n, key)
	case isScalar(t):
		s.checkScalar(n, t, key, tag)
	case t.Kind() == reflect.Struct:
		s.checkKeys(n, fieldsOf(t), key, key)
	case t.Kind() == reflect.Slice:
		if n.Kind != sequence {
			s.reject(n, key, "must be a list")
			return
		}
		for i, item := range n.Content {
			s.check(item, t.Elem(), fmt.Sprintf("%s[%d]", key, i), "")
		}
	case t.Kind() == reflect.Map:
		if n.Kind != mapping {
			s.reject(n, key, "must be a map, such as {name: value}")
			return
		}
		for i := 0; i < len(n.Content); i += 2 {
			s.check(n.Content[i+1], t.Elem(), key+"."+n.Content[i].Value, "")
		}
	default:
		panic("config: no rule for " + t.String())
	}
}

// checkKeys reports unknown and duplicate keys of a section and checks the values of the known ones. key is the place of the
// section in the file, for example discovery.sources[0], and path its place in the documentation: discovery.sources.dns.
func (s *strict) checkKeys(n *node, fields map[string]reflect.StructField, key, path string) {
	if n.Kind != mapping {
		s.reject(n, key, "must contain keys such as %s", strings.Join(slices.Sorted(maps.Keys(fields)), ", "))
		return
	}
	seen := map[string]int{}
	var known []*node
	defer func() { n.Content = known }()
	for i := 0; i < len(n.Content); i += 2 {
		name, value := n.Content[i], n.Content[i+1]
		full := join(key, name.Value)
		if line := seen[name.Value]; line > 0 {
			s.report(name, full, "duplicate key; it is already set in line %d", line)
			continue
		}
		seen[name.Value] = name.Line
		f, ok := fields[name.Value]
		if !ok && s.checkDeprecated(name, value, full, join(path, name.Value)) {
			continue
		}
		if !ok {
			s.report(name, full, "unknown key%s", suggest(name.Value, slices.Sorted(maps.Keys(fields))))
			continue
		}
		s.check(value, f.Type, full, f.Tag)
		known = append(known, name, value)
	}
}

// emptySource replaces a source that cannot be read. If the source was deleted, messages would number the following ones wrongly.
var emptySource = node{Kind: mapping, Tag: "!!map"}

// checkSource checks an entry of discovery.sources, whose keys depend on its kind.
func (s *strict) checkSource(n *node, key string) {
	fields := fieldsOf(reflect.TypeFor[Source]())
	names := kindNames()
	if len(names) == 0 {
		s.report(n, key, "a node that runs inside a program takes no sources from the file; set Config.Sources in the program")
		*n = emptySource
		return
	}
	given := child(n, "kind")
	if given == nil {
		s.report(n, key, "kind is missing; it must be one of %s", strings.Join(names, ", "))
		*n = emptySource
		return
	}
	k, ok := kind(given.Value)
	if !ok {
		s.report(given, key+".kind", "%s", notOneOf(given.Value, names))
		*n = emptySource
		return
	}
	maps.Copy(fields, fieldsOf(reflect.TypeOf(k.Defaults()).Elem()))
	path := "discovery.sources." + k.Name
	if path == gossipPath {
		s.translateLeaveAfter(n, key)
	}
	s.checkKeys(n, fields, key, path)
}

// checkScalar inserts variables and secrets, then decodes the single value, so that an error names its key and line.
func (s *strict) checkScalar(n *node, t reflect.Type, key string, tag reflect.StructTag) {
	if n.Kind != scalar {
		s.reject(n, key, "must be %s", wanted(t))
		return
	}
	if !s.fill(n, t, key) {
		*n = node{Kind: scalar, Tag: "!!null", Line: n.Line}
		return
	}
	if t.Kind() == reflect.Bool || t.Kind() == reflect.Int || t.Kind() == reflect.Float64 {
		n.Tag, n.Style = "", 0 // accept "5" and "true" in quotes, as templates write them
	}
	v := reflect.New(t)
	if err := n.Decode(v.Interface()); err != nil {
		s.reject(n, key, "must be %s, not %q", wanted(t), shown(n, t))
		return
	}
	if why := violation(v.Elem(), tag); why != "" {
		s.reject(n, key, "%s", why)
	}
}

var variable = regexp.MustCompile(`\$\{([A-Za-z_][A-Za-z0-9_]*)(:-[^}]*)?\}`)

// unreplaced matches placeholders that a template or a shell should have replaced: ${name:?}, $NAME as a whole value, {{ .name }}.
var unreplaced = regexp.MustCompile(`\$\{.*|^\$[A-Za-z_][A-Za-z0-9_]*$|\{\{.*\}\}`)

// isCommand reports whether a key has a part of a command. Commands can contain variables of a shell.
func isCommand(key string) bool { return strings.Contains(key, ".command[") }

// fill replaces ${NAME} in any value, and file:PATH in a secret. It returns false after an error.
func (s *strict) fill(n *node, t reflect.Type, key string) bool {
	ok := true
	filled := variable.ReplaceAllStringFunc(n.Value, func(use string) string {
		m := variable.FindStringSubmatch(use)
		if v, set := s.env(m[1]); set && (v != "" || m[2] == "") {
			return v
		}
		if m[2] == "" {
			s.report(n, key, "environment variable %s is not set; set it, or write ${%s:-default}", m[1], m[1])
			ok = false
		}
		return strings.TrimPrefix(m[2], ":-")
	})
	if filled != n.Value {
		n.SetString(filled)
	}
	if rest := unreplaced.FindString(n.Value); rest != "" && ok && !isCommand(key) {
		s.report(n, key, "%s was not replaced; write ${NAME} for a variable of the environment", rest)
		return false
	}
	path, isFile := strings.CutPrefix(n.Value, "file:")
	if !ok || !isFile || t != reflect.TypeFor[Secret]() {
		return ok
	}
	text, err := s.readFile(path)
	if (key == "security.accept_key" || key == "gateway.accept_token") && errors.Is(err, fs.ErrNotExist) {
		err = nil // the file exists only while the key changes
	}
	if err != nil {
		s.report(n, key, "cannot read the secret: %v", err)
		return false
	}
	n.SetString(strings.TrimSpace(strings.TrimPrefix(string(text), "\ufeff"))) // a byte order mark, as Windows editors write it
	return true
}

func shown(n *node, t reflect.Type) string {
	if t == reflect.TypeFor[Secret]() {
		return redacted
	}
	return n.Value
}

// wanted describes the values of type t in an error message.
func wanted(t reflect.Type) string {
	switch {
	case t == reflect.TypeFor[time.Duration]():
		return "a duration such as 500ms, 10s or 2m"
	case t == reflect.TypeFor[Size]():
		return "a size such as 64KiB or 4MiB"
	case t.Kind() == reflect.Bool:
		return "true or false"
	case t.Kind() == reflect.Int:
		return "a whole number"
	case t.Kind() == reflect.Float64:
		return "a number"
	default:
		return "text"
	}
}

// child returns the value of a key in mapping n, or nil.
func child(n *node, key string) *node {
	if n.Kind != mapping {
		return nil
	}
	for i := 0; i < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			return n.Content[i+1]
		}
	}
	return nil
}

func join(prefix, name string) string {
	if prefix == "" {
		return name
	}
	return prefix + "." + name
}
