package buckets

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/starlingmesh/starling/overlay/protocol"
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

// Buckets returns all buckets of this node, whatever the rules for users are.
func (s *Service) Buckets() []Bucket { return s.store.Buckets() }

// SharedGroups returns the state groups in which this node has settings or counters, sorted. The empty name stands for
// the buckets without a group.
func (s *Service) SharedGroups() []string {
	s.store.mu.RLock()
	defer s.store.mu.RUnlock()
	var groups []string
	for p := range s.store.policies { // any order: sorted below
		if p.policy != Owned {
			groups = append(groups, protocol.GroupOfKey(FullKey(p.bucket, "")))
		}
	}
	slices.Sort(groups)
	return slices.Compact(groups)
}

// ApplyDeleted notes the memory of deleted and expired keys.
func (s *Store) ApplyDeleted(changed []protocol.SharedDeleted) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range changed {
		if s.remembered[d.Bucket] = d; d.Keys == 0 {
			delete(s.remembered, d.Bucket)
		}
	}
}

// Deleted returns the buckets with deleted or expired keys that this node still remembers, sorted by name.
func (s *Service) Deleted() []protocol.SharedDeleted {
	s.store.mu.RLock()
	all := slices.Collect(maps.Values(s.store.remembered))
	s.store.mu.RUnlock()
	slices.SortFunc(all, func(a, b protocol.SharedDeleted) int { return cmp.Compare(a.Bucket, b.Bucket) })
	return all
}
