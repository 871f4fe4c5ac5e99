package charttest

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"

	yaml "gopkg.in/yaml.v3"
)

// A Value is one value of the chart. Its comment in values.yaml is its documentation. Its default determines its type.
type Value struct {
	Path     string // keys, separated by dots
	Name     string // the last key of the path
	Doc      string
	Default  string // as YAML in one line
	Schema   map[string]any
	Children []Value // values of a section
}

// schemaMark starts a comment line with JSON schema for the value. It is necessary if the default does not determine the type
// completely.
const schemaMark = "@schema "

// Values reads the file values.yaml.
func Values(file string) ([]Value, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read the values: %w", err)
	}
	var doc yaml.Node
	if err := yaml.Unmarshal(text, &doc); err != nil {
		return nil, fmt.Errorf("read %s: %w", file, err)
	}
	return section(doc.Content[0], "")
}

// section returns the values of a mapping.
func section(n *yaml.Node, path string) ([]Value, error) {
	var list []Value
	for i := 0; i < len(n.Content); i += 2 {
		v, err := value(n.Content[i], n.Content[i+1], path)
		if err != nil {
			return nil, err
		}
		list = append(list, v)
	}
	return list, nil
}

func value(key, n *yaml.Node, path string) (Value, error) {
	v := Value{Path: path + key.Value, Name: key.Value}
	marked := false
	var words []string
	for line := range strings.Lines(key.HeadComment) {
		line = strings.TrimSpace(strings.TrimPrefix(line, "#"))
		if mark, ok := strings.CutPrefix(line, schemaMark); ok {
			marked = true
			if err := json.Unmarshal([]byte(mark), &v.Schema); err != nil {
				return v, fmt.Errorf("%s: %s: %w", v.Path, mark, err)
			}
			continue
		}
		words = append(words, line)
	}
	v.Doc = strings.Join(words, " ")
	if n.Kind == yaml.MappingNode && !marked {
		if len(n.Content) == 0 {
			return v, fmt.Errorf("%s: the type of the map's values is unknown; add a comment # %s{...}", v.Path, schemaMark)
		}
		var err error
		v.Children, err = section(n, v.Path+".")
		return v, err
	}
	v.Default = oneLine(n)
	return v, v.typed(n, marked)
}

// typed adds the type of the default to the schema.
func (v *Value) typed(n *yaml.Node, marked bool) error {
	if v.Schema == nil {
		v.Schema = map[string]any{}
	}
	types := map[string]string{"!!str": "string", "!!bool": "boolean", "!!int": "integer", "!!map": "object", "!!seq": "array"}
	t, known := types[n.Tag]
	if !known || (t == "array" && !marked) {
		return fmt.Errorf("%s: the type %s of the default does not determine the type of the value", v.Path, n.Tag)
	}
	if v.Schema["type"] == nil {
		v.Schema["type"] = t
	}
	return nil
}

// oneLine returns a value as YAML in one line, for a table.
func oneLine(n *yaml.Node) string {
	flow := *n
	flow.HeadComment = ""
	flatten(&flow)
	text, err := yaml.Marshal(&flow)
	if err != nil {
		panic(err) // the value was decoded from YAML
	}
	return strings.Join(strings.Fields(string(text)), " ")
}

func flatten(n *yaml.Node) {
	n.Style |= yaml.FlowStyle
	if n.Kind == yaml.ScalarNode {
		n.Style &^= yaml.FlowStyle
	}
	for _, c := range n.Content {
		flatten(c)
	}
}
