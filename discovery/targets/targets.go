// Package targets parses lists of addresses in the formats of other programs: Prometheus target groups in JSON or YAML, and
// plain lists. It does not read files and does not resolve names. A list with an error is rejected as a whole.
package targets

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/base/userfile"
	"github.com/starlingmesh/starling/internal/base/userfile/yamlfile"
)

// The formats of a list.
const (
	Auto = "auto" // one of the others, selected by the beginning of the text
	JSON = "json" // ["host:port"], or Prometheus target groups: [{"targets": ["host:port"], "labels": {"zone": "a"}}]
	YAML = "yaml" // the same in YAML
	List = "list" // addresses separated by spaces or line breaks; # begins a comment
)

// Max is the maximum number of addresses in a list.
const Max = 16384

// FormatOf returns the format of a file with the given name: JSON for .json, YAML for .yaml and .yml, otherwise List.
func FormatOf(path string) string {
	switch strings.ToLower(filepath.Ext(path)) {
	case ".json":
		return JSON
	case ".yaml", ".yml":
		return YAML
	default:
		return List
	}
}

// Parse returns the entries of a list. Addresses without a port get the given port. Errors have the form "where:line: cause". One invalid
// address makes the whole list invalid, because the others can be wrong, too.
func Parse(where, format string, port int, data []byte) ([]discovery.Entry, error) {
	text, err := userfile.Text(where, data)
	if err != nil {
		return nil, err
	}
	if format == Auto {
		format = detect(text)
	}
	p := parser{where: where, port: port}
	switch format {
	case JSON:
		err = p.tree(yamlfile.LoadJSON(where, text))
	case YAML:
		err = p.tree(yamlfile.Load(where, text))
	case List:
		err = p.list(text)
	default:
		panic("targets: unknown format " + format)
	}
	if err != nil {
		return nil, err
	}
	return p.entries, nil
}

// No address begins like these. An address can begin with a bracket: [fd00::1].
var (
	likeJSON = regexp.MustCompile(`^(\{|\[\s*($|[]{"]))`)
	likeYAML = regexp.MustCompile(`^(-|---)($|\s)`)
)

// detect returns the format of a text.
func detect(text []byte) string {
	for _, line := range userfile.Lines(text) {
		switch {
		case likeJSON.MatchString(line):
			return JSON
		case likeYAML.MatchString(line):
			return YAML
		default:
			return List
		}
	}
	return List
}

// parser collects the entries of a list.
type parser struct {
	where   string
	port    int
	entries []discovery.Entry
}

func (p *parser) add(line int, target string, labels map[string]string) error {
	target = discovery.WithPort(target, p.port)
	addr, err := discovery.ParseAddr(target)
	if err != nil {
		return userfile.Errorf(p.where, line, "%v", err)
	}
	if len(p.entries) == Max {
		return userfile.Errorf(p.where, line, "more than %d targets; list only some nodes, and set complete: false", Max)
	}
	p.entries = append(p.entries, discovery.Entry{Addr: addr, Labels: labels, Absolute: discovery.IsAbsolute(target)})
	return nil
}

func (p *parser) list(text []byte) error {
	for number, line := range userfile.Lines(text) {
		for target := range strings.FieldsSeq(line) {
			if err := p.add(number, target, nil); err != nil {
				return err
			}
		}
	}
	return nil
}

// tree reads a list in JSON or YAML, whose items are addresses or target groups.
func (p *parser) tree(root *yaml.Node, err error) error {
	switch {
	case root == nil: // an error, or only comments
		return err
	case yamlfile.IsNull(root):
		return userfile.Errorf(p.where, root.Line, "null is not a list; write [] for an empty list")
	case root.Kind != yaml.SequenceNode:
		return userfile.Errorf(p.where, root.Line, `this is not a list; write ["10.0.0.1:7827"] or [{"targets": ["10.0.0.1:7827"]}], or set format: list`)
	}
	for _, item := range root.Content {
		if item.Kind == yaml.MappingNode {
			err = p.group(item)
		} else {
			err = p.target(item, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *parser) target(n *yaml.Node, labels map[string]string) error {
	if n.ShortTag() != "!!str" {
		return userfile.Errorf(p.where, n.Line, `this item is empty, or is not an address; remove it, or write an address in quotes, such as "10.0.0.1:7827"`)
	}
	return p.add(n.Line, n.Value, labels)
}

// group reads a target group of Prometheus (prometheus.io/docs, configuration, file_sd_config).
func (p *parser) group(n *yaml.Node) error {
	var targets []*yaml.Node
	var labels map[string]string
	seen := map[string]bool{}
	for entry := range slices.Chunk(n.Content, 2) {
		key, value := strings.ToLower(entry[0].Value), entry[1] // Go programs write Targets
		var err error
		switch {
		case key != "targets" && key != "labels":
			err = userfile.Errorf(p.where, entry[0].Line, "unknown key %q; a group has the keys targets and labels", entry[0].Value)
		case seen[key]:
			err = userfile.Errorf(p.where, entry[0].Line, "the group has the key %s twice; begin a new group", key)
		case yamlfile.IsNull(value):
		case key == "labels":
			labels, err = p.labels(value)
		case value.Kind != yaml.SequenceNode:
			err = userfile.Errorf(p.where, value.Line, `targets must be a list, such as ["10.0.0.1:7827"]`)
		default:
			targets = slices.DeleteFunc(value.Content, yamlfile.IsEmpty)
		}
		if err != nil {
			return err
		}
		seen[key] = true
	}
	for _, t := range targets {
		if err := p.target(t, labels); err != nil {
			return err
		}
	}
	return nil
}

func (p *parser) labels(n *yaml.Node) (map[string]string, error) {
	if n.Kind != yaml.MappingNode || slices.ContainsFunc(n.Content, func(c *yaml.Node) bool { return c.Kind != yaml.ScalarNode }) {
		return nil, userfile.Errorf(p.where, n.Line, `labels must be a map of texts, such as {"zone": "a"}`)
	}
	labels := map[string]string{}
	for entry := range slices.Chunk(n.Content, 2) {
		name, value := entry[0].Value, entry[1].Value
		if yamlfile.IsNull(entry[1]) {
			value = ""
		}
		if first, twice := labels[name]; twice && first != value {
			return nil, userfile.Errorf(p.where, entry[0].Line, "the label %q has two values; remove one", name)
		}
		labels[name] = value
	}
	return labels, nil
}
