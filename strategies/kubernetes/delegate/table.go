package delegate

import (
	"maps"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/base/rendezvous"
)

const (
	tableMax = 16384
	// removedFor is how long the table remembers that a candidate was removed, so that an old message does not add it again.
	removedFor = 10 * time.Minute
)

// table contains candidates by key. Of two changes of a candidate, the one with the higher resource version counts. So all nodes
// that have received the same messages have the same table, whatever the order of the messages.
type table map[string]entry

type entry struct {
	candidate discovery.Candidate
	hash      uint64 // of candidate; 0 if it was removed
	version   uint64 // resource version of the last change
	removedAt time.Time
}

// apply applies changes, unless the table has newer ones.
func (t table) apply(now time.Time, version uint64, changed []discovery.Candidate, removed []string) {
	for _, c := range changed {
		if e, known := t[c.Key]; version >= e.version && (known || len(t) < tableMax) {
			t[c.Key] = entry{candidate: c, hash: hashOf(&c), version: version}
		}
	}
	for _, key := range removed {
		if e, known := t[key]; version >= e.version && (known || len(t) < tableMax) {
			t[key] = entry{version: version, removedAt: now}
		}
	}
}

// update makes the table the same as u, except for newer changes in the table. It returns what has changed.
func (t table) update(now time.Time, u *Update) (changed []discovery.Candidate, removed []string) {
	listed := make(map[string]bool, len(u.Candidates))
	for _, c := range u.Candidates {
		listed[c.Key] = true
		switch e := t[c.Key]; {
		case e.hash != 0 && e.candidate.Equal(c):
			e.candidate = c // otherwise only the table would keep the labels and addresses of the old copy in memory
			t[c.Key] = e
		case u.Version >= e.version:
			changed = append(changed, c)
		}
	}
	for key, e := range t {
		if e.hash != 0 && !listed[key] && u.Version >= e.version {
			removed = append(removed, key)
		}
	}
	t.apply(now, u.Version, changed, removed)
	return changed, removed
}

// candidates returns the candidates, sorted by key.
func (t table) candidates() []discovery.Candidate {
	keys := make([]string, 0, len(t))
	for key, e := range t {
		if e.hash != 0 {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	all := slices.Grow([]discovery.Candidate(nil), len(keys))
	for _, key := range keys {
		all = append(all, t[key].candidate)
	}
	return all
}

// renew returns the same as candidates, given an earlier result and the sorted keys that may have changed since.
func (t table) renew(earlier []discovery.Candidate, keys []string) []discovery.Candidate {
	all := make([]discovery.Candidate, 0, len(earlier)+len(keys))
	for _, key := range keys {
		at, found := search(earlier, key)
		all = append(all, earlier[:at]...)
		if found {
			at++
		}
		earlier = earlier[at:]
		if e := t[key]; e.hash != 0 {
			all = append(all, e.candidate)
		}
	}
	return append(all, earlier...)
}

func search(sorted []discovery.Candidate, key string) (at int, found bool) {
	return sort.Find(len(sorted), func(i int) int { return strings.Compare(key, sorted[i].Key) })
}

// forget deletes the entries of candidates that were removed long ago.
func (t table) forget(now time.Time) {
	maps.DeleteFunc(t, func(_ string, e entry) bool { return e.hash == 0 && now.Sub(e.removedAt) >= removedFor })
}

// hash returns a hash of all candidates. It is the same for tables with the same candidates.
func (t table) hash() uint64 {
	var sum uint64
	for _, e := range t {
		sum += e.hash
	}
	return sum
}

func hashOf(c *discovery.Candidate) uint64 {
	parts := []string{c.Key, c.Host, c.Ready.String(), c.Serving.String(), c.Terminating.String()}
	parts = append(parts, c.Addrs...)
	for _, name := range slices.Sorted(maps.Keys(c.Labels)) {
		parts = append(parts, name, c.Labels[name])
	}
	for _, name := range slices.Sorted(maps.Keys(c.PodLabels)) {
		parts = append(parts, name, c.PodLabels[name])
	}
	return max(rendezvous.Rank(parts...), 1)
}
