package config

// This is the only file of the package that imports the YAML library. The library is archived; its successors have the same
// interface, so that replacing it takes one line.
import (
	"bytes"
	"errors"
	"fmt"
	"io"

	yaml "gopkg.in/yaml.v3"
)

type node = yaml.Node

const (
	mapping  = yaml.MappingNode
	sequence = yaml.SequenceNode
	scalar   = yaml.ScalarNode
	alias    = yaml.AliasNode
)

// parseYAML parses a file with one document. It returns nil if there is none.
func parseYAML(text []byte) (*node, error) {
	dec := yaml.NewDecoder(bytes.NewReader(text))
	var doc, next node
	if err := dec.Decode(&doc); errors.Is(err, io.EOF) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if err := dec.Decode(&next); err == nil {
		return nil, fmt.Errorf("line %d: a second YAML document begins here, and only one is read; remove the --- before it", next.Line)
	} else if !errors.Is(err, io.EOF) {
		return nil, err
	}
	if len(doc.Content) == 0 {
		return nil, nil
	}
	return doc.Content[0], nil
}

// UnmarshalYAML decodes the keys that all kinds have, then those of the kind. strict has reported unknown keys before.
func (s *Source) UnmarshalYAML(n *node) error {
	type shared Source
	var head struct {
		Kind string `yaml:"kind"`
	}
	if err := n.Decode(&head); err != nil {
		return err
	}
	k, ok := kind(head.Kind)
	if !ok {
		return nil
	}
	*s = newSource(k)
	if err := n.Decode((*shared)(s)); err != nil {
		return err
	}
	return n.Decode(s.Options)
}

// writeYAML returns a value as YAML on one line, for documentation and error messages.
func writeYAML(v any) string {
	var n node
	if err := n.Encode(v); err != nil {
		return "?"
	}
	flow(&n)
	text, err := yaml.Marshal(&n)
	if err != nil {
		return "?"
	}
	return string(text[:len(text)-1])
}

func flow(n *node) {
	n.Style |= yaml.FlowStyle
	for _, c := range n.Content {
		flow(c)
	}
}
