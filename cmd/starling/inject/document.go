package inject

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	yaml "gopkg.in/yaml.v3"

	"github.com/starlingmesh/starling/internal/base/userfile"
	"github.com/starlingmesh/starling/internal/base/userfile/yamlfile"
)

// A document is the text of one YAML document, and the changes to make in it. The text outside of the changes stays as it is.
//
// yaml.v3 knows the line and the column of each node, but not its end, so this type finds the ends. Positions are indices into
// text. A column is the number of characters before a node in its line.
type document struct {
	text  []rune // yaml.v3 counts characters
	lines []int  // the beginning of each line
	eol   string
	json  bool
	root  *yaml.Node // nil if the document is empty

	mistake error // the first one in the structure; the edits are then useless

	edits  []edit
	filled map[*yaml.Node]bool // the empty flow collections to which an edit adds an entry
	strip  int                 // where a "-" must be inserted if text is added at the end; 0: nowhere

	// shared: a map or list that needs a change is also used elsewhere, by an alias or a merge key.
	shared, expanded bool
}

// An edit replaces the text from one position to another. Of several edits at one position, the one with the greatest depth comes first.
type edit struct {
	from, to int
	text     string
	depth    int
}

// parse reads one document.
func parse(text string) (*document, error) {
	d := &document{text: []rune(text), filled: map[*yaml.Node]bool{}, lines: []int{0}, eol: "\n", json: isJSON(text)}
	if strings.Contains(text, "\r\n") {
		d.eol = "\r\n"
	}
	for i, r := range d.text {
		switch {
		case r == '\r' && i+1 < len(d.text) && d.text[i+1] == '\n':
		case strings.ContainsRune("\r\n\u0085\u2028\u2029", r): // the line breaks of YAML 1.1
			d.lines = append(d.lines, i+1)
		}
	}
	d.root = d.parseJSON(text)
	if d.root != nil {
		return d, nil
	}
	data := []byte(text)
	if d.json {
		data = bytes.ReplaceAll(data, []byte("\t"), []byte(" ")) // YAML does not allow tabs everywhere, JSON does
	}
	var err error
	d.root, err = yamlfile.Parse("", data, yamlfile.ManifestItemsMax)
	return d, err
}

// String returns the text with all changes.
func (d *document) String() string {
	slices.SortStableFunc(d.edits, func(a, b edit) int { return cmp.Or(a.from-b.from, b.depth-a.depth) })
	var b strings.Builder
	at := 0
	for _, e := range d.edits {
		if e.from < at { // its text was removed
			continue
		}
		b.WriteString(string(d.text[at:e.from]))
		b.WriteString(e.text)
		at = e.to
	}
	b.WriteString(string(d.text[at:]))
	return b.String()
}

// at returns the position of a node, including its anchor and tag.
func (d *document) at(n *yaml.Node) int { return d.lines[n.Line-1] + n.Column - 1 }

// value returns the position of a scalar or of a flow collection, without its anchor and tag.
func (d *document) value(n *yaml.Node) int {
	at := d.at(n)
	end := at // of the anchor and tag
	for at < len(d.text) && (d.text[at] == '&' || d.text[at] == '!') {
		if isEmpty(n) && at > d.lineEnd(end) { // it belongs to the next key
			break
		}
		end = d.propertyEnd(at)
		at = d.skipComments(end)
	}
	if isEmpty(n) {
		return end
	}
	return at
}

// propertyEnd returns the end of an anchor or a tag. Only an anchor can be followed by punctuation without a space.
func (d *document) propertyEnd(at int) int {
	isAnchor := d.text[at] == '&'
	for at < len(d.text) && !isSpace(d.text[at]) {
		if isAnchor && strings.ContainsRune(",]}:?", d.text[at]) {
			break
		}
		at++
	}
	return at
}

// isEmpty reports whether a node has no text, like the value in "key:".
func isEmpty(n *yaml.Node) bool {
	return n.Kind == yaml.ScalarNode && n.Value == "" && n.Style&^yaml.TaggedStyle == 0
}

func isSpace(r rune) bool { return strings.ContainsRune(" \t\r\n\u0085\u2028\u2029", r) }

func (d *document) skipSpace(at int) int {
	for at < len(d.text) && isSpace(d.text[at]) {
		at++
	}
	return at
}

// skipComments is like skipSpace, and also skips comments.
func (d *document) skipComments(at int) int {
	at = d.skipSpace(at)
	for at < len(d.text) && d.text[at] == '#' {
		at = d.skipSpace(d.lineEnd(at))
	}
	return at
}

// lineEnd returns the end of the line that contains a position.
func (d *document) lineEnd(at int) int {
	line, found := slices.BinarySearch(d.lines, at)
	if !found {
		line--
	}
	if line+1 == len(d.lines) {
		return len(d.text)
	}
	end := d.lines[line+1] - 1
	if d.text[end] == '\n' && end > 0 && d.text[end-1] == '\r' {
		end--
	}
	return end
}

// isFlow reports whether a node is written in one piece, such as {a: b}, and not as lines with an indentation.
func isFlow(n *yaml.Node) bool {
	return n.Kind == yaml.ScalarNode || n.Kind == yaml.AliasNode || n.Style&yaml.FlowStyle != 0 || len(n.Content) == 0
}

// lacksBraces reports whether a node is a map with one entry, as in [a: b].
func (d *document) lacksBraces(n *yaml.Node) bool {
	return n.Kind == yaml.MappingNode && len(n.Content) == 2 && (d.text[d.value(n)] != '{' || d.at(n) == d.at(n.Content[0]))
}

// refuse notes a mistake in the structure of the document.
func (d *document) refuse(n *yaml.Node, format string, args ...any) {
	if d.mistake == nil {
		d.mistake = userfile.Errorf("", n.Line, format, args...)
	}
}

// column returns the column of the keys or dashes of a block collection.
func (d *document) column(n *yaml.Node) int {
	if n.Kind == yaml.MappingNode {
		return n.Content[0].Column - 1
	}
	if n.Anchor == "" && n.Style&yaml.TaggedStyle == 0 {
		return n.Column - 1
	}
	dash := d.at(n.Content[0]) - 1
	for d.text[dash] != '-' {
		dash--
	}
	line, _ := slices.BinarySearch(d.lines, dash+1)
	return dash - d.lines[line-1]
}

// end returns the end of a node. indent is the column of the block collection that contains it.
func (d *document) end(n *yaml.Node, indent int) int {
	if !isFlow(n) {
		return d.end(n.Content[len(n.Content)-1], d.column(n))
	}
	at := d.value(n)
	switch {
	case n.Kind == yaml.AliasNode:
		return at + 1 + len([]rune(n.Value))
	case d.lacksBraces(n):
		return d.end(n.Content[1], indent)
	case n.Kind != yaml.ScalarNode:
		if at++; len(n.Content) > 0 {
			at = d.end(n.Content[len(n.Content)-1], indent)
		}
		for !strings.ContainsRune("]}", d.text[at]) {
			if d.text[at] == '#' {
				at = d.lineEnd(at)
			}
			at++
		}
		return at + 1
	case n.Style&yaml.DoubleQuotedStyle != 0:
		for at++; d.text[at] != '"'; at++ {
			if d.text[at] == '\\' {
				at++
			}
		}
		return at + 1
	case n.Style&yaml.SingleQuotedStyle != 0:
		for at++; d.text[at] != '\'' || at+1 < len(d.text) && d.text[at+1] == '\''; at++ {
			if d.text[at] == '\'' {
				at++
			}
		}
		return at + 1
	case n.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0:
		return d.blockScalarEnd(at, indent)
	}
	for _, r := range n.Value { // a plain scalar; its line breaks count as spaces
		if isSpace(r) {
			at = d.skipSpace(at)
		} else {
			at++
		}
	}
	return at
}

// blockScalarEnd returns the end of a text that begins with | or >: the last line with a greater indentation. With the option +,
// the empty lines after it belong to the text, too.
func (d *document) blockScalarEnd(at, indent int) int {
	end := d.lineEnd(at)
	options, _, _ := strings.Cut(string(d.text[at:end]), "#")
	line, _ := slices.BinarySearch(d.lines, end)
	for ; line < len(d.lines) && d.lines[line] < len(d.text); line++ {
		from, to := d.lines[line], d.lineEnd(d.lines[line])
		first := from
		for first < to && d.text[first] == ' ' {
			first++
		}
		if first < to && first-from <= indent {
			return end
		}
		if first < to || strings.Contains(options, "+") {
			end = to
		}
	}
	// Without a line break at the end, the value has none either. Lines that are added after it must not change that.
	if d.lines[len(d.lines)-1] < len(d.text) && !strings.ContainsAny(options, "+-") {
		d.strip = at + 1
	}
	return end
}

// insertLines adds lines to a block collection, after the line that contains a position.
func (d *document) insertLines(in *yaml.Node, at int, text string) {
	indent := d.column(in)
	depth := 2 * indent
	if in.Kind == yaml.SequenceNode {
		depth++ // its dashes can have the same column as the keys of the map that contains it
	}
	at = d.lineEnd(at)
	strip := edit{from: d.strip, to: d.strip, text: "-"}
	if at == len(d.text) && d.strip > 0 && !slices.Contains(d.edits, strip) {
		d.edits = append(d.edits, strip)
	}
	d.edits = append(d.edits, edit{at, at, d.eol + strings.Repeat(" ", indent) + text, depth})
}

// removeLines removes an entry from a block map. i is the index of its value.
func (d *document) removeLines(in *yaml.Node, i int) {
	from := d.lineEnd(d.lines[in.Content[i-1].Line-1] - 1) // the end of the line above the key
	to := d.lineEnd(d.end(in.Content[i], d.column(in)))
	d.edits = append(d.edits, edit{from: from, to: to})
}

// removeItem removes the item with the index i from the list under a key of m.
func (d *document) removeItem(m *yaml.Node, key string, i int) {
	list := d.get(m, key)
	item := list.Content[i]
	d.own(item)
	switch {
	case d.shared: // the document is changed again without aliases
	case isFlow(list) && i > 0:
		d.edits = append(d.edits, edit{from: d.end(list.Content[i-1], 0), to: d.end(item, 0)})
	case isFlow(list):
		to := d.end(item, 0)
		if next := d.skipComments(to); d.text[next] == ',' {
			to = next + 1
		}
		d.edits = append(d.edits, edit{from: d.at(item), to: to})
	case len(list.Content) == 1:
		d.removeLines(m, at(m, key))
	default:
		line := item.Line - 1
		for line > 1 && d.text[d.skipSpace(d.lines[line])] != '-' { // the dash can have a line of its own
			line--
		}
		d.edits = append(d.edits, edit{from: d.lineEnd(d.lines[line] - 1), to: d.lineEnd(d.end(item, d.column(list)))})
	}
}

// insertFlow adds an entry to a flow collection, at its end or at its beginning.
func (d *document) insertFlow(in *yaml.Node, text string, first bool) {
	if d.lacksBraces(in) {
		d.refuse(in, "this map in a list has no braces; write [{key: value}]")
	}
	at := d.value(in) + 1
	switch {
	case d.filled[in]:
		text = ", " + text
	case len(in.Content) == 0:
		d.filled[in] = true
	case first:
		text += ", "
	default:
		at = d.end(in.Content[len(in.Content)-1], 0)
		text = ", " + text
	}
	d.edits = append(d.edits, edit{from: at, to: at, text: text})
}

// replace changes the value of a node. The node is in a collection with this indentation.
func (d *document) replace(n *yaml.Node, indent int, v *yaml.Node) {
	var text string
	if isFlow(n) {
		text = d.flow(v)
	} else {
		text = d.block(v, d.column(n))
	}
	from := d.value(n)
	followsAnchor := isEmpty(n) && from > d.at(n)
	followsColon := from > 0 && d.text[from-1] == ':'
	if followsAnchor || followsColon {
		text = " " + text
	}
	d.edits = append(d.edits, edit{from: from, to: d.end(n, indent), text: text, depth: math.MaxInt})
}

// block returns a value as lines. All lines except the first have the indentation.
func (d *document) block(v *yaml.Node, indent int) string {
	return strings.ReplaceAll(encode(v), "\n", d.eol+strings.Repeat(" ", indent))
}

// flow returns a value in one line, as JSON if the document is JSON.
func (d *document) flow(v *yaml.Node) string {
	if d.json {
		return toJSON(v)
	}
	return encode(inFlow(v))
}

func inFlow(v *yaml.Node) *yaml.Node {
	c := &yaml.Node{Kind: v.Kind, Tag: v.Tag, Value: v.Value, Style: v.Style &^ (yaml.LiteralStyle | yaml.FoldedStyle)}
	if v.Kind != yaml.ScalarNode {
		c.Style = yaml.FlowStyle
	} else if strings.Contains(v.Value, "\n") {
		c.Style = yaml.DoubleQuotedStyle
	}
	for _, child := range v.Content {
		c.Content = append(c.Content, inFlow(child))
	}
	return c
}

func encode(v *yaml.Node) string {
	var b strings.Builder
	e := yaml.NewEncoder(&b)
	e.SetIndent(2)
	if err := errors.Join(e.Encode(v), e.Close()); err != nil {
		panic(fmt.Sprintf("inject: encode a value that was parsed before: %v", err))
	}
	return strings.TrimSuffix(b.String(), "\n")
}
