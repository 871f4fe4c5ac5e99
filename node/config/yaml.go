package config

// This is the only file of the package that imports the YAML library. The library is archived; its successors have the same
// interface, so that replacing it takes one line.
import yaml "gopkg.in/yaml.v3"

type node = yaml.Node

const (
	mapping  = yaml.MappingNode
	sequence = yaml.SequenceNode
	scalar   = yaml.ScalarNode

	flowStyle = yaml.FlowStyle
)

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
	return withoutNulls(n).Decode(s.Options)
}

// withoutNulls returns a mapping without the keys that have no value. The decoder would clear the default of a map.
func withoutNulls(n *node) *node {
	rest := *n
	rest.Content = nil
	for i := 0; i < len(n.Content); i += 2 {
		if n.Content[i+1].ShortTag() != "!!null" {
			rest.Content = append(rest.Content, n.Content[i], n.Content[i+1])
		}
	}
	return &rest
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
