package yamlfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	yaml "gopkg.in/yaml.v3"

	"github.com/starlingmesh/starling/internal/base/userfile"
)

// LoadJSON is like [Load] for JSON. The YAML parser rejects some valid JSON, such as \/, and accepts much that is not JSON.
func LoadJSON(name string, data []byte) (*yaml.Node, error) {
	text, err := userfile.Text(name, data)
	if err != nil {
		return nil, err
	}
	if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, new(json.RawMessage))); ok {
		return nil, userfile.Errorf(name, userfile.LineAt(text, int(syntax.Offset)-1), "%v; check the commas, quotes and brackets, and remove comments", syntax)
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	open := []*yaml.Node{{}} // the document, and the maps and lists that have not ended
	for line, at, items := 1, 0, 0; len(open) > 1 || len(open[0].Content) == 0; {
		token, err := d.Token()
		if err != nil {
			return nil, userfile.Errorf(name, line, "%v", err)
		}
		end := int(d.InputOffset())
		line, at = line+bytes.Count(text[at:end], []byte("\n")), end
		if token == json.Delim(']') || token == json.Delim('}') {
			open = open[:len(open)-1]
			continue
		}
		parent, n := open[len(open)-1], nodeOf(token)
		if parent.Kind != yaml.MappingNode || len(parent.Content)%2 == 0 {
			items++
		}
		n.Line, parent.Content = line, append(parent.Content, n)
		if n.Kind != yaml.ScalarNode {
			open = append(open, n)
		}
		if items > ItemsMax {
			return nil, tooManyItems(name, ItemsMax)
		} else if len(open) > DepthMax+1 {
			return nil, tooDeep(name, line)
		}
	}
	return open[0].Content[0], nil
}

func nodeOf(token json.Token) *yaml.Node {
	switch token {
	case json.Delim('['):
		return &yaml.Node{Kind: yaml.SequenceNode}
	case json.Delim('{'):
		return &yaml.Node{Kind: yaml.MappingNode}
	case nil:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: "null"}
	}
	if text, ok := token.(string); ok {
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text}
	}
	return &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(token)}
}
