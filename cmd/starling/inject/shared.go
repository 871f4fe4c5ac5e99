package inject

import (
	"errors"

	yaml "gopkg.in/yaml.v3"

	"github.com/starlingmesh/starling/internal/base/userfile/yamlfile"
)

// This file reads maps and lists that YAML uses in several places. In a manifest, one place can need a change that the others must
// not get. Then the document is first rewritten without aliases (expand), and the changes are made in the result.

// target returns the node itself, or the node that an alias stands for.
func target(n *yaml.Node) *yaml.Node { return yamlfile.Target(n) }

// find returns the value of a key. It can come from an alias or a merge key. A value of null counts as missing.
func find(m *yaml.Node, path ...string) *yaml.Node {
	for _, key := range path {
		m = findRaw(target(m), key)
		if t := target(m); t == nil || t.ShortTag() == "!!null" {
			return nil
		}
	}
	return m
}

func findRaw(m *yaml.Node, key string) *yaml.Node {
	if m == nil || m.Kind != yaml.MappingNode {
		return nil
	}
	for i := 0; i < len(m.Content); i += 2 {
		if m.Content[i].Value == key && !yamlfile.IsMerge(m.Content[i]) {
			return m.Content[i+1]
		}
	}
	for i := 0; i < len(m.Content); i += 2 {
		if !yamlfile.IsMerge(m.Content[i]) {
			continue
		}
		for _, from := range yamlfile.Merged(m.Content[i+1]) {
			if v := findRaw(from, key); v != nil {
				return v
			}
		}
	}
	return nil
}

// word returns the value of a key as text, or "" if it is missing or not a scalar.
func word(m *yaml.Node, path ...string) string {
	if v := target(find(m, path...)); v != nil && v.Kind == yaml.ScalarNode {
		return v.Value
	}
	return ""
}

// items returns the elements of a list.
func items(list *yaml.Node) []*yaml.Node {
	if list = target(list); list == nil || list.Kind != yaml.SequenceNode {
		return nil
	}
	return list.Content
}

// isCollection reports whether n is a map or a list, or an alias of one.
func isCollection(n *yaml.Node) bool { return target(n).Kind != yaml.ScalarNode }

// errAliases: a few lines of aliases can stand for any amount of text.
var errAliases = errors.New("the YAML aliases stand for too much text: replace them with the values")

// copiesMax is the maximum number of values that the aliases of one document can stand for.
const copiesMax = 100_000

// expand replaces the aliases of maps and lists, and all merge keys, with their values. Aliases of single values stay.
func (d *document) expand() (string, error) {
	left := copiesMax
	d.edits = nil // they were made for shared text
	d.expandIn(d.root, &left)
	if left <= 0 {
		return "", errAliases
	}
	return d.String(), nil
}

func (d *document) expandIn(n *yaml.Node, left *int) {
	switch n.Kind {
	case yaml.SequenceNode:
		for _, item := range n.Content {
			if item.Kind == yaml.AliasNode && isCollection(item) {
				d.write(n, item, item, copyOf(item, left))
			} else {
				d.expandIn(item, left)
			}
		}
	case yaml.MappingNode:
		for i := 0; i < len(n.Content); i += 2 {
			key, v := n.Content[i], n.Content[i+1]
			switch {
			case yamlfile.IsMerge(key):
				d.write(n, key, v, mergedInto(n, yamlfile.Merged(v), left))
			case v.Kind == yaml.AliasNode && isCollection(v):
				d.write(n, key, v, &yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{copyOf(key, left), copyOf(v, left)}})
			default:
				d.expandIn(v, left)
			}
		}
	}
}

// write replaces the text from one node to another, which are in a collection, with an item or with the entries of a map.
func (d *document) write(in, first, last, v *yaml.Node) {
	text := "<<: {}"
	switch {
	case len(v.Content) == 0: // a merge key whose entries are all overridden
	case in.Style&yaml.FlowStyle == 0:
		text = d.block(v, first.Column-1)
	case in.Kind == yaml.MappingNode:
		text = inner(d.flow(v))
	default:
		text = d.flow(v)
	}
	d.edits = append(d.edits, edit{from: d.at(first), to: d.end(last, first.Column-1), text: text})
}

// inner returns the text of a flow collection without its brackets.
func inner(text string) string { return text[1 : len(text)-1] }

// mergedInto returns the entries of other maps that m does not have itself.
func mergedInto(m *yaml.Node, maps []*yaml.Node, left *int) *yaml.Node {
	own := map[string]bool{}
	for i := 0; i < len(m.Content); i += 2 {
		own[m.Content[i].Value] = true
	}
	all := &yaml.Node{Kind: yaml.MappingNode}
	for _, from := range maps {
		whole := copyOf(from, left)
		for i := 0; i < len(whole.Content); i += 2 {
			if key := whole.Content[i].Value; !own[key] {
				own[key] = true
				all.Content = append(all.Content, whole.Content[i], whole.Content[i+1])
			}
		}
	}
	return all
}

// copyOf returns a copy without comments, anchors, aliases and merge keys. It stops when left is 0.
func copyOf(n *yaml.Node, left *int) *yaml.Node {
	n = target(n)
	c := &yaml.Node{Kind: n.Kind, Style: n.Style, Tag: n.Tag, Value: n.Value}
	if *left--; *left <= 0 {
		return c
	}
	for i, child := range n.Content {
		switch {
		case n.Kind == yaml.MappingNode && i%2 == 0 && yamlfile.IsMerge(child):
			c.Content = append(c.Content, mergedInto(n, yamlfile.Merged(n.Content[i+1]), left).Content...)
		case n.Kind == yaml.MappingNode && i%2 == 1 && yamlfile.IsMerge(n.Content[i-1]):
		default:
			c.Content = append(c.Content, copyOf(child, left))
		}
	}
	return c
}
