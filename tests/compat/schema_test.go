package compat

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestConfigurationKeysAreKept(t *testing.T) {
	begin(t)
	schemaOf := func(v version) string { return must(run(nil, v.binary, "config", "schema").text())(t) }
	for _, b := range schemaBreaks(t, schemaOf(old), schemaOf(current)) {
		t.Error(b)
	}
}

func TestTheConfigurationAndTheKeyOfTheReleaseAreValid(t *testing.T) {
	begin(t)
	env := []string{"STARLING_KEY=" + strings.TrimSpace(string(must(os.ReadFile(must(keyFile())(t)))(t)))}
	initial := write(t, t.TempDir(), "init.yaml", must(run(nil, old.binary, "config", "init", "--cluster", "shop").text())(t))
	for _, file := range []string{filepath.Join(old.tree, "config.example.yaml"), initial} {
		must(run(env, current.binary, "config", "validate", file).text())(t)
	}
}

func TestChartValuesAndTemplatesAreKept(t *testing.T) {
	begin(t)
	const file = "charts/starling/values.schema.json"
	for _, b := range schemaBreaks(t, old.read(t, file), current.read(t, file)) {
		t.Error(b)
	}
	// Users' charts include the templates that the README and the example name.
	documented := old.read(t, "charts/starling/README.md") + old.read(t, "charts/example/templates/deployment.yaml")
	compare(t, 5, func(t *testing.T, v version) surface {
		s := newSurface()
		for _, file := range must(filepath.Glob(filepath.Join(v.tree, "charts/starling/templates/*.tpl")))(t) {
			for _, m := range regexp.MustCompile(`define ("[^"]+")`).FindAllStringSubmatch(string(must(os.ReadFile(file))(t)), -1) {
				if strings.Contains(documented, "include "+m[1]) {
					s.Offers[m[1]] = "template"
				}
			}
		}
		return s
	})
}

// A schema is the part of JSON Schema that the configuration and the chart use.
type schema struct {
	Type                 any // a word or a list of words
	Const                any
	Enum                 []any
	Pattern              string
	Minimum, Maximum     *float64
	Required             []string
	Properties           map[string]*schema
	AdditionalProperties *schema
	Items                *schema
	OneOf, AnyOf         []*schema

	never bool // the schema is the value false
}

func (s *schema) UnmarshalJSON(text []byte) error {
	if word := string(text); word == "true" || word == "false" {
		s.never = word == "false"
		return nil
	}
	type fields schema
	return json.Unmarshal(text, (*fields)(s))
}

func schemaBreaks(t *testing.T, was, now string) []string {
	t.Helper()
	var a, b schema
	check(t, json.Unmarshal([]byte(was), &a))
	check(t, json.Unmarshal([]byte(now), &b))
	if len(a.Properties) == 0 {
		t.Fatal("the schema of the release has no keys")
	}
	return narrowed("", &a, &b)
}

// narrowed returns the ways in which now rejects a document that was accepts. A nil schema accepts everything.
func narrowed(path string, was, now *schema) []string {
	if was == nil {
		was = &schema{}
	}
	if now == nil || was.never {
		return nil
	}
	var found []string
	if choices := slices.Concat(was.OneOf, was.AnyOf); len(choices) > 0 {
		for _, choice := range choices {
			found = append(found, narrowed(path, choice, now)...)
		}
		return found
	}
	if choices := slices.Concat(now.OneOf, now.AnyOf); len(choices) > 0 {
		var reports [][]string
		for _, choice := range choices {
			reports = append(reports, narrowed(path, was, choice))
		}
		return slices.MinFunc(reports, func(a, b []string) int { return len(a) - len(b) })
	}
	for _, limit := range newLimits(was, now) {
		found = append(found, path+" "+limit)
	}
	for key, below := range was.Properties {
		if next, ok := now.Properties[key]; ok {
			found = append(found, narrowed(path+"."+key, below, next)...)
		} else {
			found = append(found, path+"."+key+" is missing")
		}
	}
	return slices.Concat(found, narrowed(path+"[]", was.Items, now.Items), narrowed(path+".*", was.AdditionalProperties, now.AdditionalProperties))
}

// newLimits compares two schemas without those below them.
func newLimits(was, now *schema) []string {
	var found []string
	report := func(broken bool, format string, args ...any) {
		if broken {
			found = append(found, fmt.Sprintf(format, args...))
		}
	}
	types := words(now.Type)
	if slices.Contains(types, any("number")) {
		types = append(types, "integer")
	}
	values := slices.Concat(now.Enum, words(now.Const))
	report(now.never, "is no longer allowed")
	report(!covers(types, words(was.Type)), "now has the type %v", now.Type)
	report(!covers(values, slices.Concat(was.Enum, words(was.Const))), "now allows only %v", values)
	hadStrings := covers(words(was.Type), []any{"string"}) // a pattern limits no other type
	report(hadStrings && now.Pattern != "" && was.Pattern == "", "must now match %s", now.Pattern)
	report(now.Minimum != nil && (was.Minimum == nil || *now.Minimum > *was.Minimum), "has a higher minimum")
	report(now.Maximum != nil && (was.Maximum == nil || *now.Maximum < *was.Maximum), "has a lower maximum")
	for _, key := range now.Required {
		report(!slices.Contains(was.Required, key), "now requires %s", key)
	}
	return found
}

func words(value any) []any {
	if list, ok := value.([]any); ok || value == nil {
		return list
	}
	return []any{value}
}

// covers reports whether now allows all that was allows. An empty list allows everything.
func covers(now, was []any) bool {
	return len(now) == 0 || len(was) > 0 && !slices.ContainsFunc(was, func(v any) bool { return !slices.Contains(now, v) })
}

func TestBreaksOfASchemaAreFound(t *testing.T) {
	const sample = `{"required": ["peers"], "properties": {
"peers": {"type": "integer", "minimum": 2, "maximum": 9},
"level": {"enum": ["info", "debug"]},
"tags": {"additionalProperties": true},
"sources": {"items": {"oneOf": [{"properties": {"kind": {"const": "dns"}, "names": {}}}, {"properties": {"kind": {"const": "file"}}}]}}}}`
	tryPlants(t, sample, schemaBreaks, []plant{
		{`"level"`, `"log"`, ".level is missing"},
		{`"integer"`, `"string"`, ".peers now has the type"},
		{`2,`, `3,`, ".peers has a higher minimum"},
		{`9}`, `8}`, ".peers has a lower maximum"},
		{`, "debug"`, ``, ".level now allows only"},
		{`["peers"]`, `["peers", "level"]`, "now requires level"},
		{`true`, `false`, ".tags.* is no longer allowed"},
		{`"names"`, `"hosts"`, ".sources[].names is missing"},
		{`"file"`, `"path"`, ".sources[].kind now allows only"},
		{`"integer"`, `["number", "string"]`, ""},
		{`"debug"`, `"debug", "warn"`, ""},
		{`"oneOf": [`, `"oneOf": [{"properties": {"kind": {"const": "exec"}}}, `, ""},
		{`"names": {}`, `"names": {}, "port": {}`, ""},
	})
}
