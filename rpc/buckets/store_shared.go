package buckets

import (
	"slices"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// Policy is what happens when several nodes write an entry at the same time. All entries of a bucket have the same one.
type Policy string

// The policies.
const (
	Owned    Policy = "owned"    // each node has its own entry, which disappears with the node
	LWW      Policy = "lww"      // the last writer wins
	Siblings Policy = "siblings" // all values exist until an application replaces them by one
	Counter  Policy = "counter"  // all additions count
)

// policyOf returns the policy of a shared entry, or an empty string if it was deleted.
func policyOf(e *protocol.SharedEntry) Policy {
	switch {
	case len(e.Counts) > 0:
		return Counter
	case len(e.Versions) == 0 || len(e.Versions) == 1 && e.Versions[0].Deleted:
		return ""
	case e.Versions[0].LastWins:
		return LWW
	default:
		return Siblings
	}
}

// showShared adds what applications see of a shared entry.
func (it *Item) showShared(e *protocol.SharedEntry) {
	policy := policyOf(e)
	if policy == Counter {
		sum, _ := protocol.SumOf(e.Counts)
		it.Entries = append(it.Entries, Entry{Counter: true, Sum: sum, Expires: milliseconds(e.CounterEnds())})
		return
	}
	for i, v := range e.Versions {
		shown := Entry{Owner: v.Writer, Value: v.Value, Expires: milliseconds(v.Expires)}
		if policy == Siblings || policy == LWW && i == 0 && !v.Deleted {
			it.add(shown)
		} else if i > 0 {
			it.Lost = append(it.Lost, shown)
		}
	}
	if policy == Siblings {
		it.Seen = e.Seen()
	}
}

// add adds a value, unless another node has written the same one. Then the entry expires with the last of them.
func (it *Item) add(e Entry) {
	i := slices.IndexFunc(it.Entries, func(o Entry) bool { return o.Value == e.Value })
	if i < 0 {
		it.Entries = append(it.Entries, e)
		return
	}
	if same := &it.Entries[i]; same.Expires > 0 {
		same.Expires = max(same.Expires, e.Expires)
		if e.Expires == 0 {
			same.Expires = 0
		}
	}
}

// withoutExpired returns an entry without expired values. If the value that had won has expired, it stays as a deletion while another value has
// lost against it. Otherwise that value would disappear without a report.
func withoutExpired(e *protocol.SharedEntry) *protocol.SharedEntry {
	expired := func(v protocol.SharedVersion) bool { return v.Deleted && v.Expires > 0 }
	if !slices.ContainsFunc(e.Versions, expired) {
		return e
	}
	shown := *e
	winner, losers := e.Versions[:1], slices.DeleteFunc(slices.Clone(e.Versions[1:]), expired)
	shown.Versions = nil
	if !expired(winner[0]) || len(losers) > 0 {
		shown.Versions = slices.Concat(winner, losers)
	}
	return &shown
}

// milliseconds returns the time of a hybrid logical clock.
func milliseconds(stamp uint64) int64 { return int64(stamp >> 16) }

// ApplyShared applies changes of shared entries.
func (s *Store) ApplyShared(entries []*protocol.SharedEntry) {
	if len(entries) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.compact()
	for _, e := range entries {
		s.change(e.Key, func(it *item) { it.shared = withoutExpired(e) })
	}
}

// policyCount identifies the number of keys in a bucket that have a policy.
type policyCount struct {
	bucket string
	policy Policy
}

// Policy returns the policy of the entries in a bucket, or an empty string if there are none.
func (s *Store) Policy(bucket string) Policy {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.policy(bucket)
}

// PolicyOf returns the policy for a write to a key, or an empty string if the bucket has no entries.
//
// A bucket has keys with different policies if two nodes wrote to it while it was empty on both, as in a partition. Then each key keeps its
// policy, and a new key can have any of them. wanted selects one; it can be empty.
func (s *Store) PolicyOf(bucket, key string, wanted Policy) Policy {
	s.mu.RLock()
	defer s.mu.RUnlock()
	it := s.items[FullKey(bucket, key)]
	switch {
	case it != nil && it.policy() != "":
		return it.policy()
	case s.policies[policyCount{bucket, wanted}] > 0:
		return wanted
	default:
		return s.policy(bucket)
	}
}

func (s *Store) policy(bucket string) Policy {
	for _, p := range []Policy{LWW, Siblings, Counter, Owned} {
		if s.policies[policyCount{bucket, p}] > 0 {
			return p
		}
	}
	return ""
}
