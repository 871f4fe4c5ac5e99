package config

import (
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/internal/base/userfile/yamlfile"
)

// A successor describes what replaces a deprecated key. The zero value means that the sidecar chooses the value itself.
type successor struct {
	key  string
	same bool // the successor has the same type and meaning, and takes the value
}

const gossipPath = "discovery.sources.gossip"

// deprecated lists the keys of earlier releases. They are accepted with a warning, and are not documented.
var deprecated = map[string]successor{
	"api.answer_bytes":     {"api.reply_bytes", true},
	"limits.handshake":     {"tuning.handshake_timeout", true},
	"limits.handshakes":    {"tuning.handshakes_max", true},
	"limits.links":         {"tuning.links_max", true},
	"limits.write_stall":   {"tuning.write_timeout", true},
	"overlay.active":       {"tuning.peers", true},
	"overlay.dial_timeout": {"tuning.dial_timeout", true},
	"overlay.leave":        {"shutdown_timeout", true},

	gossipPath + ".converged_for": {key: gossipPath + ".leave_after"}, // see translateLeaveAfter

	"detection.committee":     {key: "tuning.detection_factor"},
	"detection.deny_for":      {key: "tuning.detection_factor"},
	"detection.missed_max":    {key: "tuning.detection_factor"},
	"detection.ping_every":    {key: "tuning.detection_factor"},
	"detection.probe_every":   {key: "tuning.detection_factor"},
	"detection.probe_timeout": {key: "tuning.detection_factor"},
	"detection.suspect_max":   {key: "tuning.detection_factor"},
	"detection.suspect_min":   {key: "tuning.detection_factor"},

	"detection.confirm_after":         {},
	"discovery.candidates_max":        {},
	"discovery.contacts_max":          {},
	"discovery.debounce":              {},
	"discovery.sources.dns.attempts":  {},
	"discovery.sources.dns.edns_size": {},
	"discovery.sources.dns.ndots":     {},
	"discovery.start_jitter":          {},
	"limits.dials":                    {},
	"overlay.arwl":                    {},
	"overlay.cool_down":               {},
	"overlay.cool_down_max":           {},
	"overlay.drain":                   {},
	"overlay.floor":                   {},
	"overlay.passive":                 {},
	"overlay.prwl":                    {},
	"overlay.refill_every":            {},
	"overlay.request_timeout":         {},
	"overlay.requests":                {},
	"overlay.shuffle_active":          {},
	"overlay.shuffle_every":           {},
	"overlay.shuffle_passive":         {},
}

// LogWarnings logs the warnings about the configuration.
func (c *Config) LogWarnings(log *slog.Logger) {
	for _, w := range c.Warnings {
		at := log.With("file", w.File, "line", w.Line, "key", w.Key, "why", w.What)
		if strings.Contains(w.What, "deprecated") {
			at.Warn("the configuration has a deprecated key")
		} else {
			at.Warn("the configuration has a questionable value")
		}
	}
}

// A move is the value of a deprecated key on its way to the successor.
type move struct {
	to      string
	value   *node
	warning int // index in strict.warnings
}

func (s *strict) warn(n *node, key, what string) {
	s.warnings = append(s.warnings, Problem{File: s.file, Line: n.Line, Key: key, What: what})
}

// checkDeprecated checks a deprecated key, or a section that has only such keys. It returns false if no release had the key.
// key and path are as in checkKeys.
func (s *strict) checkDeprecated(name, value *node, key, path string) bool {
	if strings.Contains(name.Value, ".") {
		return false
	}
	next, ok := deprecated[path]
	switch {
	case !ok && !isDeprecatedSection(path):
		return false
	case !ok && value.Kind == mapping:
		section := *value // checkKeys removes the keys
		s.checkKeys(&section, nil, key, path)
	case !ok && !yamlfile.IsNull(value):
		s.report(name, key, "unknown key%s", adviseOnKey(name.Value, nil))
	case !ok:
	case next.same:
		field, _ := fieldAt(new(Config), next.key)
		s.check(value, field.Type, key, field.Tag)
		s.moves = append(s.moves, move{next.key, value, len(s.warnings)})
		s.warn(name, key, "deprecated; use "+next.key)
	case next.key != "":
		s.warn(name, key, "deprecated and ignored; use "+next.key)
	default:
		s.warn(name, key, "deprecated and ignored; remove it, because the sidecar chooses the value itself")
	}
	return true
}

func isDeprecatedSection(path string) bool {
	for old := range deprecated {
		if strings.HasPrefix(old, path+".") {
			return true
		}
	}
	return false
}

// applyMoves gives the values of deprecated keys to their successors, except to those that the file sets itself.
func (s *strict) applyMoves(root *node, c *Config) {
	for _, m := range s.moves {
		given := root
		for name := range strings.SplitSeq(m.to, ".") {
			if given != nil {
				given = child(given, name)
			}
		}
		if given != nil && !yamlfile.IsNull(given) {
			s.warnings[m.warning].What = "deprecated and ignored; remove it, because " + m.to + " is set"
			continue
		}
		_, field := fieldAt(c, m.to)
		_ = m.value.Decode(field.Addr().Interface()) // checkDeprecated has decoded it before
	}
}

// fieldAt returns the field of c that has the key. The key must exist.
func fieldAt(c *Config, key string) (field reflect.StructField, value reflect.Value) {
	value = reflect.ValueOf(c).Elem()
	for name := range strings.SplitSeq(key, ".") {
		field = fieldsOf(value.Type())[name]
		value = value.FieldByIndex(field.Index)
	}
	return field, value
}

// translateLeaveAfter replaces the deprecated words for leave_after in a gossip source by a duration: never by 0s, and converged
// by the value of converged_for.
func (s *strict) translateLeaveAfter(source *node, key string) {
	given := child(source, "leave_after")
	if given == nil {
		return
	}
	word := *given
	quiet := strict{env: s.env} // checkKeys reports a variable that is not set
	quiet.fill(&word, reflect.TypeFor[string](), key, "")
	duration := node{Kind: scalar, Tag: "!!str", Line: given.Line}
	switch word.Value {
	case "never":
		duration.Value = "0s"
	case "converged":
		duration.Value = "30s"
		if wait := child(source, "converged_for"); wait != nil {
			s.check(wait, reflect.TypeFor[time.Duration](), key+".converged_for", `range:"1s..1h"`)
			if !yamlfile.IsNull(wait) {
				duration.Value = wait.Value
			}
			at := slices.Index(source.Content, wait)
			s.warn(wait, key+".converged_for", "deprecated; use leave_after: "+duration.Value)
			source.Content = slices.Delete(source.Content, at-1, at+1)
		}
	default:
		return
	}
	s.warn(given, key+".leave_after", word.Value+" is deprecated; use leave_after: "+duration.Value)
	source.Content[slices.Index(source.Content, given)] = &duration
}

// SchemaWithDeprecated returns a JSON schema that also accepts the deprecated keys. Helm needs it, because it rejects values that
// do not match the schema of a chart.
func SchemaWithDeprecated() []byte {
	s := fileSchema()
	for _, path := range slices.Sorted(maps.Keys(deprecated)) {
		old := object{}
		if next := deprecated[path]; next.same {
			field, _ := fieldAt(new(Config), next.key)
			old = typeSchema(field.Type, field.Tag)
		}
		old["deprecated"] = true
		dot := strings.LastIndex(path, ".")
		propertiesAt(s, path[:dot])[path[dot+1:]] = old
	}
	gossip := propertiesAt(s, gossipPath)
	gossip["leave_after"] = object{"anyOf": []any{gossip["leave_after"], object{"enum": []string{"never", "converged"}, "deprecated": true}}}
	return encodeSchema(s)
}

// propertiesAt returns the properties of a section in the schema s. It adds a section that is missing.
//
//nolint:forcetypeassert // schema.go creates these types
func propertiesAt(s object, path string) object {
	for name := range strings.SplitSeq(path, ".") {
		if sources, ok := s["items"].(object); ok {
			s = sources["oneOf"].([]object)[slices.Index(kindNames(), name)]
			continue
		}
		properties := s["properties"].(object)
		if properties[name] == nil {
			section := structSchema(reflect.TypeFor[struct{}](), nil)
			section["deprecated"] = true
			properties[name] = section
		}
		s = properties[name].(object)
	}
	return s["properties"].(object)
}
