// Package yamlfile parses the YAML and JSON that users write into a tree with line numbers. It limits what a short text can cost, and
// describes a mistake with its line and a remedy. It does not decode the tree into Go values.
package yamlfile

import (
	"bytes"
	"errors"
	"io"
	"unicode/utf8"

	yaml "gopkg.in/yaml.v3"

	"github.com/starlingmesh/starling/internal/base/userfile"
)

const (
	// ItemsMax is the number of keys and list items in a configuration or a list of addresses. Each needs up to 350 bytes of memory.
	ItemsMax = 400_000
	// ManifestItemsMax is the same for one document of a manifest, which can be a list of thousands of objects.
	ManifestItemsMax = 2_000_000
	// AliasesMax is the number of values that all aliases of a document can stand for. A text counts once for each 64 bytes.
	AliasesMax = 250_000
	// DepthMax is the number of maps and lists in each other.
	DepthMax = 200
)

// Load returns the only document of a file, in any encoding that [userfile.Text] accepts, or nil if there is none. Aliases and merge keys are
// replaced by copies of their values.
func Load(name string, data []byte) (*yaml.Node, error) {
	text, err := userfile.Text(name, data)
	if err != nil {
		return nil, err
	}
	root, err := Parse(name, text, ItemsMax)
	if root == nil {
		return nil, err
	}
	return expand(root, false), nil
}

// Parse returns the only document of a text in UTF-8 as it is written, or nil if there is none. Empty documents do not count. The
// aliases of the result have no cycle and respect AliasesMax, and its merge keys name only maps.
func Parse(name string, text []byte, itemsMax int) (*yaml.Node, error) {
	if at := invalidAt(text); at >= 0 {
		return nil, userfile.Errorf(name, userfile.LineAt(text, at), "the text is not valid UTF-8; save the file as UTF-8")
	}
	if countItems(text) > itemsMax {
		return nil, tooManyItems(name, itemsMax)
	}
	root, second, err := decode(text)
	switch {
	case err != nil:
		return nil, syntaxError(name, text, err)
	case second > 0:
		return nil, userfile.Errorf(name, second, "a second YAML document begins here, and only one is read; remove the --- before it")
	case root == nil:
		return nil, nil
	}
	a := aliases{name: name, sizes: map[*yaml.Node]int{}}
	if _, err := a.measure(root); err != nil {
		return nil, err
	}
	return root, nil
}

func tooManyItems(name string, limit int) error {
	return userfile.Errorf(name, 0, "the document has more than %d keys and list items, which is the limit; shorten or split it", limit)
}

func tooDeep(name string, line int) error {
	return userfile.Errorf(name, line, "more than %d maps and lists are nested, which is the limit; check the brackets and the indentation", DepthMax)
}

// decode returns the first document that is not empty, and the line of the second one.
func decode(text []byte) (root *yaml.Node, second int, err error) {
	for d := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var doc yaml.Node
		switch err := d.Decode(&doc); {
		case errors.Is(err, io.EOF):
			return root, 0, nil
		case err != nil:
			return nil, 0, err
		case len(doc.Content) == 0 || IsEmpty(doc.Content[0]) || root != nil && IsNull(doc.Content[0]):
		case root != nil:
			return root, doc.Line, nil
		default:
			root = doc.Content[0]
		}
	}
}

// IsNull reports whether a value is null, ~ or left out.
func IsNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }

// IsEmpty reports whether a value is left out, as after a dash or a key that is alone in its line.
func IsEmpty(n *yaml.Node) bool { return IsNull(n) && n.Value == "" }

// invalidAt returns the position of the first byte that is not UTF-8, or -1.
func invalidAt(text []byte) int {
	for at := 0; at < len(text); {
		r, size := utf8.DecodeRune(text[at:])
		if r == utf8.RuneError && size == 1 {
			return at
		}
		at += size
	}
	return -1
}

// countItems counts the characters that can begin a key or a list item, also in texts and comments. The parser has no limit of its own.
func countItems(text []byte) int {
	n := 0
	for i, c := range text {
		switch c {
		case ',', '[', '{':
			n++
		case ':', '-', '?':
			if i+1 == len(text) || text[i+1] <= ' ' || text[i+1] >= utf8.RuneSelf {
				n++
			}
		}
	}
	return n
}
