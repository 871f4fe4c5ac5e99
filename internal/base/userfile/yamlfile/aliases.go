package yamlfile

import (
	"slices"

	yaml "gopkg.in/yaml.v3"

	"github.com/starlingmesh/starling/internal/base/userfile"
)

// aliases measures what the aliases of a document stand for, without following them. An anchor always comes before its aliases.
type aliases struct {
	name  string
	sizes map[*yaml.Node]int // of the values with an anchor that have ended
	total int
	depth int
}

// measure returns the number of values in n, including those that its aliases stand for.
func (a *aliases) measure(n *yaml.Node) (int, error) {
	if n.Kind == yaml.AliasNode {
		size, ended := a.sizes[n.Alias]
		if !ended {
			return 0, userfile.Errorf(a.name, n.Line, "the alias *%s is inside of the value that it stands for; write the value instead", n.Value)
		}
		if a.total += size; a.total > AliasesMax {
			return 0, userfile.Errorf(a.name, n.Line, "the YAML aliases and merge keys stand for more than %d values, which is the limit; use fewer aliases in aliases", AliasesMax)
		}
		return size, nil
	}
	if a.depth++; a.depth > DepthMax {
		return 0, tooDeep(a.name, n.Line)
	}
	defer func() { a.depth-- }()
	size := 1 + len(n.Value)/64
	for i, child := range n.Content {
		more, err := a.measure(child)
		if err != nil {
			return 0, err
		}
		size += more
		if n.Kind == yaml.MappingNode && i%2 == 1 && IsMerge(Target(n.Content[i-1])) && slices.ContainsFunc(Merged(child), isNoMap) {
			return 0, userfile.Errorf(a.name, child.Line, "the merge key << needs a map or a list of maps; write for example <<: *defaults")
		}
	}
	if n.Anchor != "" {
		a.sizes[n] = size
	}
	return size, nil
}

func isNoMap(n *yaml.Node) bool { return n.Kind != yaml.MappingNode }

// IsMerge reports whether a key adds the entries of other maps (<<).
func IsMerge(key *yaml.Node) bool { return key.Tag == "!!merge" }

// Target returns the node that an alias stands for, or else n, which can be nil.
func Target(n *yaml.Node) *yaml.Node {
	if n != nil && n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// Merged returns the maps that the value of a merge key names, the most important first.
func Merged(v *yaml.Node) []*yaml.Node {
	if v = Target(v); v.Kind != yaml.SequenceNode {
		return []*yaml.Node{v}
	}
	var maps []*yaml.Node
	for _, m := range v.Content {
		maps = append(maps, Target(m))
	}
	return maps
}

// expand returns n without aliases and merge keys. It changes n, unless shared is set: then another place uses n too.
func expand(n *yaml.Node, shared bool) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		n, shared = n.Alias, true
	}
	if shared {
		c := *n
		n, c.Content = &c, slices.Clone(c.Content)
	}
	for i, child := range n.Content {
		n.Content[i] = expand(child, shared)
	}
	if n.Kind == yaml.MappingNode && slices.ContainsFunc(n.Content, IsMerge) {
		n.Content = merge(n.Content)
	}
	return n
}

// merge replaces the merge keys among the entries of a map. A key of the map itself wins, wherever it is.
func merge(entries []*yaml.Node) []*yaml.Node {
	var all, maps []*yaml.Node
	has := map[string]bool{}
	for entry := range slices.Chunk(entries, 2) {
		if IsMerge(entry[0]) {
			maps = append(maps, Merged(entry[1])...)
		} else {
			all, has[entry[0].Value] = append(all, entry...), true
		}
	}
	for _, m := range maps {
		from := len(all)
		for entry := range slices.Chunk(m.Content, 2) {
			if !has[entry[0].Value] {
				all = append(all, entry...)
			}
		}
		for entry := range slices.Chunk(all[from:], 2) { // only now, so that the caller finds a duplicate key in m
			has[entry[0].Value] = true
		}
	}
	return all
}
