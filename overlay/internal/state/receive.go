package state

import (
	"cmp"
	"crypto/sha256"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Reasons for which a message is ignored. They are labels of a metric.
const (
	WhyOwn       = "state_forged_own" // has entries of this node
	WhyMalformed = "state_malformed"  // versions that are not in order, or a key or value that is too large
	WhyMismatch  = "state_mismatch"   // does not match the replica or the signature; the replica is then requested completely
	WhyTooLarge  = "state_too_large"  // a replica is larger than OwnerBytes, so this node could not forward it
	WhyFull      = "state_full"       // TotalBytes is reached, or strangersMax

	WhyOtherGroup = "state_other_group" // this node is not in the state group, or an entry belongs to another one
)

// Update handles the broadcast of another node.
func (s *State) Update(now time.Time, owner peer.ID, u protocol.StateUpdate, out *protocol.Out) {
	s.mergeShared(now, owner, u.Shared, out)
	s.report(out)
	s.receiveLanes(now, owner, &u, out)
	r, known := s.replicas.Get(owner)
	if !known {
		r = newReplica(owner)
	}
	r.pulled = false
	switch {
	case r == s.own || u.Version <= r.Version: // received in a pull before
		return
	case u.After != r.Version:
		s.Missing(now)
		return
	case !areValid(u.Put, u.After, u.Version) || !haveKeysInOrder(u.Put):
		out.Add(protocol.Ignored{Why: WhyMalformed, Peer: owner})
		return
	}
	bytes := r.bytes
	for _, e := range u.Put {
		bytes += protocol.StateSize(e.Key, e.Value) - r.sizeAt(e.Key)
	}
	if why := s.makeRoom(now, r, known, bytes); why != "" {
		out.Add(protocol.Ignored{Why: why, Peer: owner})
		return
	}
	s.put(r, u.Put)
	for _, key := range u.Delete {
		s.remove(r, key)
	}
	r.checked = false
	s.finish(r, u.Head())
	s.report(out)
}

// merge makes a replica current. It reports whether the replica has changed, and why not if there is a problem.
func (s *State) merge(now time.Time, m *protocol.StateReplica) (changed bool, why string) {
	r, known := s.replicas.Get(m.Owner)
	if !known {
		r = newReplica(m.Owner)
	}
	switch {
	case r == s.own:
		return false, WhyOwn
	case m.Head.Version <= r.Version, m.Base > r.Version: // an update was faster, or the replica was deleted meanwhile
		return false, ""
	case !areValid(m.Put, m.Base, m.Head.Version) || !slices.IsSorted(m.Kept) || len(m.Kept) > 0 && m.Kept[len(m.Kept)-1] > m.Base:
		return false, WhyMalformed
	}
	kept, bytes := 0, replicaBytes
	hashes := make([]byte, len(m.Kept)*sha256.Size)
	var deleted []string
	for key, e := range r.entries { // any order: sorted below
		if i, exists := slices.BinarySearch(m.Kept, e.version); exists {
			kept++
			protocol.AppendHashes(hashes[i*sha256.Size:i*sha256.Size], []protocol.StateEntry{{Key: key, Value: e.value, Version: e.version}})
			bytes += protocol.StateSize(key, e.value)
		} else if i, exists := slices.BinarySearchFunc(m.Put, e.version, compareVersion); !exists || m.Put[i].Key != key {
			deleted = append(deleted, key)
		}
	}
	if kept != len(m.Kept) || sha256.Sum256(protocol.AppendHashes(hashes, m.Put)) != m.Head.Entries {
		r.damaged = true
		return false, WhyMismatch
	}
	for _, e := range m.Put {
		bytes += protocol.StateSize(e.Key, e.Value)
	}
	if why := s.makeRoom(now, r, known, bytes); why != "" {
		return false, why
	}
	slices.Sort(deleted)
	before := make(map[string]uint64, len(deleted))
	for _, key := range deleted {
		before[key] = r.entries[key].version
	}
	s.put(r, m.Put)
	for _, key := range deleted {
		if r.entries[key].version == before[key] { // otherwise it was replaced
			s.remove(r, key)
		}
	}
	r.checked, r.damaged, r.pulled = true, false, true
	s.finish(r, &m.Head)
	return true, ""
}

// haveOwnersInOrder reports whether there is one replica of each owner. To merge one can take milliseconds, so a message with thousands for the
// same owner would block the node.
func haveOwnersInOrder(replicas []protocol.StateReplica) bool {
	for i := range replicas {
		if i > 0 && replicas[i].Owner.Compare(replicas[i-1].Owner) <= 0 {
			return false
		}
	}
	return true
}

func compareVersion(e protocol.StateEntry, version uint64) int {
	return cmp.Compare(e.Version, version)
}

// areValid reports whether entries are in the order of their versions, after one version and not after another one.
func areValid(entries []protocol.StateEntry, after, upTo uint64) bool {
	for _, e := range entries {
		if e.Version <= after || e.Version > upTo || e.Key == "" || len(e.Key) > protocol.MaxName || len(e.Value) > protocol.MaxStateValue {
			return false
		}
		after = e.Version
	}
	return true
}

func haveKeysInOrder(entries []protocol.StateEntry) bool {
	for i := range entries {
		if i > 0 && entries[i].Key <= entries[i-1].Key {
			return false
		}
	}
	return true
}

// strangersMax is the number of replicas whose owners are not in the member list that a node adds between two sweeps. A new node can receive
// replicas before the records of their owners. Without a limit, a hostile member could block the node for seconds with hundreds of thousands of them.
const strangersMax = 4096

// makeRoom adds a replica if it is new. It returns the reason if a replica of this size is not accepted.
func (s *State) makeRoom(now time.Time, r *replica, known bool, bytes int) (why string) {
	if bytes > s.cfg.OwnerBytes {
		return WhyTooLarge
	}
	grows := bytes
	if known {
		grows -= r.bytes
	}
	if !s.fits(r, grows) {
		s.pull.notBefore = now.Add(s.cfg.FullFor)
		return WhyFull
	}
	if !known {
		if s.members.Member(r.owner) == nil {
			if s.strangers == strangersMax {
				return WhyFull
			}
			s.strangers++
		}
		s.add(r)
	}
	return ""
}

// put writes the entries that a replica does not have yet.
func (s *State) put(r *replica, entries []protocol.StateEntry) {
	for i := range entries {
		key, e := entries[i].Key, entry{value: entries[i].Value, version: entries[i].Version}
		if r.entries[key] != e {
			s.set(r, key, e)
		}
	}
}

// finish ends a change of a replica.
func (s *State) finish(r *replica, head *protocol.StateHead) {
	s.advance(r, head)
	s.show(r)
}
