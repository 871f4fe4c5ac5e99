package inject

import (
	"slices"

	yaml "gopkg.in/yaml.v3"
)

// lists are the keys whose lists can change. All other values that can change are maps.
var lists = []string{"items", "containers", "initContainers", "volumes", "env", "volumeMounts"}

// own returns an element of a list that is about to change. It notes whether its text is also used elsewhere.
func (d *document) own(n *yaml.Node) *yaml.Node {
	if !d.expanded && (n.Kind == yaml.AliasNode || n.Anchor != "") {
		d.shared = true
	}
	return target(n)
}

// get returns the map or list under a key, which is about to change, or nil.
func (d *document) get(m *yaml.Node, key string) *yaml.Node {
	v := find(m, key)
	if v == nil {
		return nil
	}
	if i := at(m, key); i < 0 {
		d.shared = true // it comes from a merge key
	} else if at(&yaml.Node{Content: m.Content[i+1:]}, key) >= 0 {
		d.refuse(m.Content[i-1], "the key %s is set again below; join the two, or separate the objects with ---", key)
	}
	switch isList, kind := slices.Contains(lists, key), target(v).Kind; {
	case isList && kind != yaml.SequenceNode:
		d.refuse(v, "%s must be a list; begin each item with a dash and a space", key)
		return nil
	case !isList && kind != yaml.MappingNode:
		d.refuse(v, "%s must be a map; write key: value in indented lines below it", key)
		return nil
	}
	return d.own(v)
}

// at returns the index of the value of a key in the content of a map, or -1.
func at(m *yaml.Node, key string) int {
	for i := 0; i < len(m.Content); i += 2 {
		if m.Content[i].Value == key {
			return i + 1
		}
	}
	return -1
}

// addKey adds a key to a map, or replaces its value.
func (d *document) addKey(m *yaml.Node, key string, v *yaml.Node) {
	i := at(m, key)
	switch {
	case i >= 0:
		d.replace(m.Content[i], m.Content[i-1].Column-1, v)
	case isFlow(m):
		d.insertFlow(m, inner(d.flow(mapping(key, v))), false)
	default:
		indent := d.column(m)
		d.insertLines(m, d.end(m, indent), d.block(mapping(key, v), indent))
	}
}

// addKeys adds entries to the map under a key of m.
func (d *document) addKeys(m *yaml.Node, key string, more *yaml.Node) {
	if len(more.Content) == 0 {
		return
	}
	in := d.get(m, key)
	if in == nil {
		d.addKey(m, key, more)
		return
	}
	for i := 0; i < len(more.Content); i += 2 {
		if name, v := more.Content[i].Value, more.Content[i+1]; !same(find(in, name), v) {
			d.addKey(in, name, v)
		}
	}
}

// setKeys is like addKeys, and also removes some entries.
func (d *document) setKeys(m *yaml.Node, key string, more *yaml.Node, unwanted []string) {
	unwanted = slices.DeleteFunc(unwanted, func(name string) bool { return find(m, key, name) == nil })
	if len(unwanted) == 0 {
		d.addKeys(m, key, more)
		return
	}
	in := d.get(m, key)
	if slices.ContainsFunc(unwanted, func(name string) bool { return at(in, name) < 0 }) {
		d.shared = true // it comes from a merge key
	}
	if d.shared { // the document is changed again without aliases
		return
	}
	if isFlow(in) { // writing it again is simpler than finding its commas
		left := copiesMax
		whole := copyOf(in, &left)
		for _, name := range unwanted {
			remove(whole, name)
		}
		for i := 0; i < len(more.Content); i += 2 {
			set(whole, more.Content[i].Value, more.Content[i+1])
		}
		d.addKey(m, key, whole)
		return
	}
	d.addKeys(m, key, more)
	for _, name := range unwanted {
		d.removeLines(in, at(in, name))
	}
}

// addItems adds items to the list under a key of m, at its beginning or at its end. An item replaces the one that has the same value
// under the key id.
func (d *document) addItems(m *yaml.Node, key, id string, more *yaml.Node, first bool) {
	list := d.get(m, key)
	added := &yaml.Node{Kind: yaml.SequenceNode}
	for _, item := range more.Content {
		theirs := itemOf(list, id, word(item, id))
		switch {
		case theirs == nil:
			added.Content = append(added.Content, item)
		case !same(theirs, item):
			d.replace(d.own(theirs), d.column(list), item)
		}
	}
	switch {
	case len(added.Content) == 0:
	case list == nil:
		d.addKey(m, key, added)
	case isFlow(list):
		d.insertFlow(list, inner(d.flow(added)), first)
	default:
		indent := d.column(list)
		place := d.end(list, indent)
		if first {
			place = d.at(m.Content[at(m, key)-1]) // below the key, and above the comments of the present first item
		}
		d.insertLines(list, place, d.block(added, indent))
	}
}

// itemOf returns the item of a list that has a value under a key, or nil.
func itemOf(list *yaml.Node, key, value string) *yaml.Node {
	if i := indexOf(list, key, value); i >= 0 {
		return target(list).Content[i]
	}
	return nil
}

func indexOf(list *yaml.Node, key, value string) int {
	return slices.IndexFunc(items(list), func(item *yaml.Node) bool { return word(item, key) == value })
}

// same reports whether two values are equal. The order of keys does not matter.
func same(a, b *yaml.Node) bool {
	a, b = target(a), target(b)
	if a == nil || b == nil || a.Kind != b.Kind || a.Value != b.Value || len(a.Content) != len(b.Content) {
		return a == b
	}
	for i, v := range b.Content {
		if b.Kind == yaml.SequenceNode && !same(a.Content[i], v) || b.Kind == yaml.MappingNode && i%2 == 1 && !same(find(a, b.Content[i-1].Value), v) {
			return false
		}
	}
	return true
}

// The functions below change nodes that are not part of a document.

func scalar(tag, value string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: tag, Value: value}
}

func mapping(key string, v *yaml.Node) *yaml.Node {
	return &yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{scalar("!!str", key), v}}
}

func set(m *yaml.Node, key string, v *yaml.Node) {
	if i := at(m, key); i >= 0 {
		m.Content[i] = v
		return
	}
	m.Content = append(m.Content, scalar("!!str", key), v)
}

// setIn sets a key of the map under another key.
func setIn(m *yaml.Node, in, key string, v *yaml.Node) {
	if inside := find(m, in); inside != nil {
		set(inside, key, v)
		return
	}
	set(m, in, mapping(key, v))
}

func remove(m *yaml.Node, key string) {
	if i := at(m, key); i >= 0 {
		m.Content = append(m.Content[:i-1], m.Content[i+1:]...)
	}
}
