package buckets

import (
	"cmp"
	"slices"
	"strings"
)

// Bucket describes the entries of a bucket.
type Bucket struct {
	Name    string
	Policy  Policy
	Entries int // without those that have lost
	Bytes   int // of their keys and values
}

// Buckets returns all buckets, sorted by name.
func (s *Store) Buckets() []Bucket {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var all []Bucket
	at := map[string]int{}          // the index by name
	for full, it := range s.items { // any order: sorted below
		if it.policy() == "" {
			continue
		}
		name, key, _ := strings.Cut(full, "/")
		i, known := at[name]
		if !known {
			i = len(all)
			at[name] = i
			all = append(all, Bucket{Name: name, Policy: s.policy(name)})
		}
		for _, e := range it.show(name, key).Entries {
			all[i].Entries++
			all[i].Bytes += len(key) + e.size()
		}
	}
	slices.SortFunc(all, func(a, b Bucket) int { return cmp.Compare(a.Name, b.Name) })
	return all
}
