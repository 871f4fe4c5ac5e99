package dns

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/starlingmesh/starling/discovery"
)

// found contains the nodes that were found under one or more names.
type found struct {
	full     string // the name in a search domain that has the records
	cands    []discovery.Candidate
	targets  []discovery.Candidate // of all SRV records, even without an address
	skipped  []discovery.Skipped
	ttl      time.Duration
	part     bool // a server has failed that can know more nodes
	services int  // number of SRV records
	size     int  // of the largest response, in bytes

	truncated bool // the records did not fit into a response

	records []string // the target and the port of each SRV record
	lookups answer   // of the SRV targets that the response had no address for
}

// merge adds the nodes of another name.
func (f *found) merge(g found) {
	seen := map[string]bool{}
	for _, c := range f.cands {
		seen[c.Key] = true
	}
	for _, c := range g.cands {
		if !seen[c.Key] {
			f.cands = append(f.cands, c)
		}
	}
	f.targets = append(f.targets, g.targets...)
	f.skipped = append(f.skipped, g.skipped...)
	f.ttl = shorter(f.ttl, g.ttl)
	f.truncated = f.truncated || g.truncated
	f.services += g.services
	f.size = max(f.size, g.size)
}

// complete returns the nodes as a complete list.
func (f *found) complete(lookupErr error) discovery.Complete {
	list := discovery.Complete{Candidates: f.cands, Skipped: f.skipped, LookupErr: lookupErr, Hosts: f.hosts()}
	// The records of retired machines must not cost the others their majority. But if no target has an address, each
	// node would take itself for the whole cluster.
	if len(f.cands) == 0 {
		list.Unresolved = len(list.Hosts)
	}
	return list
}

// hosts returns an entry for each SRV target, sorted by name.
func (f *found) hosts() []discovery.HostEntry {
	byName := map[string]discovery.HostEntry{}
	for _, c := range f.targets {
		if len(c.Addrs) > 0 {
			byName[c.Key] = discovery.HostEntry{Name: c.Key, Labels: c.Labels, Keys: []string{c.Key}}
		} else if _, exists := byName[c.Key]; !exists { // the response for another name can have had its address
			byName[c.Key] = discovery.HostEntry{Name: c.Key, Labels: c.Labels, Addressless: true}
		}
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b discovery.HostEntry) int {
		return cmp.Compare(a.Name, b.Name)
	})
}

func (f *found) keys() []string {
	keys := make([]string, len(f.cands))
	for i, c := range f.cands {
		keys[i] = c.Key
	}
	return keys
}

// shorter returns the shorter of two TTLs. 0 means unknown.
func shorter(a, b time.Duration) time.Duration {
	if a == 0 || (b != 0 && b < a) {
		return b
	}
	return a
}
