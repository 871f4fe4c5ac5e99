package inject

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	yaml "gopkg.in/yaml.v3"

	"github.com/starlingmesh/starling/internal/base/userfile/yamlfile"
)

// The YAML library rejects some strings of JSON, such as \/ and surrogate pairs, and writes escapes that JSON lacks.
// So this file reads and writes JSON without it.

// parseJSON returns the tree of the document's text, or nil if that is not a JSON object of an allowed size.
func (d *document) parseJSON(text string) *yaml.Node {
	text = strings.TrimPrefix(text, "---")
	if !isJSON(text) || !utf8.ValidString(text) || !json.Valid([]byte(text)) {
		return nil
	}
	open := []*yaml.Node{{}} // the collections that have begun, below a holder for the root
	for at, count := slices.Index(d.text, '{'), 0; at < len(d.text); at++ {
		r := d.text[at]
		if r == '}' || r == ']' {
			open = open[:len(open)-1]
		}
		if strings.ContainsRune("}],:", r) || isSpace(r) {
			continue
		}
		count++
		if count > 2*yamlfile.ManifestItemsMax { // an item has a key and a value
			return nil
		}
		n, end := d.jsonNode(at)
		parent := open[len(open)-1]
		parent.Content = append(parent.Content, n)
		if n.Kind != yaml.ScalarNode {
			open = append(open, n)
		}
		at = end - 1
	}
	return open[0].Content[0]
}

// jsonNode returns the node that begins at a position in valid JSON, and the end of its first token.
func (d *document) jsonNode(at int) (n *yaml.Node, end int) {
	line, _ := slices.BinarySearch(d.lines, at+1)
	n = &yaml.Node{Kind: yaml.ScalarNode, Line: line, Column: at - d.lines[line-1] + 1}
	end = at + 1
	switch d.text[at] {
	case '{':
		n.Kind = yaml.MappingNode
		n.Style = yaml.FlowStyle
	case '[':
		n.Kind = yaml.SequenceNode
		n.Style = yaml.FlowStyle
	case '"':
		n.Tag = "!!str"
		n.Style = yaml.DoubleQuotedStyle
		end = d.end(n, 0)
		_ = json.Unmarshal([]byte(string(d.text[at:end])), &n.Value) // the text is valid
	default:
		for !strings.ContainsRune("}],", d.text[end]) && !isSpace(d.text[end]) {
			end++
		}
		n.Value = string(d.text[at:end])
	}
	return n, end
}

// toJSON returns a value in one line that is both JSON and YAML.
func toJSON(v *yaml.Node) string {
	var parts []string
	switch v.Kind {
	case yaml.MappingNode:
		for entry := range slices.Chunk(v.Content, 2) {
			parts = append(parts, quoteJSON(entry[0].Value)+": "+toJSON(entry[1]))
		}
		return "{" + strings.Join(parts, ", ") + "}"
	case yaml.SequenceNode:
		for _, item := range v.Content {
			parts = append(parts, toJSON(item))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	}
	var value any
	if slices.Contains([]string{"!!null", "!!bool", "!!int", "!!float"}, v.ShortTag()) && v.Decode(&value) == nil {
		if text, err := json.Marshal(value); err == nil {
			return string(text)
		}
	}
	return quoteJSON(v.Value)
}

// quoteJSON returns a JSON string. Unlike package json, it escapes all characters that YAML does not allow.
func quoteJSON(text string) string {
	var b strings.Builder
	for _, r := range text {
		switch {
		case r == '"' || r == '\\':
			b.WriteString(`\` + string(r))
		case r == '\n':
			b.WriteString(`\n`)
		case r <= 0xffff && !unicode.IsPrint(r):
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			b.WriteRune(r)
		}
	}
	return `"` + b.String() + `"`
}
