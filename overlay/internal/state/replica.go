package state

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/starlingmesh/starling/internal/base/rendezvous"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// replica has the entries of one owner, exactly as they were at one version (R1).
type replica struct {
	protocol.StateHead // version 0: the owner has written nothing yet
	owner              peer.ID
	entries            map[string]entry
	bytes              int
	visible            bool // applications see the entries
	checked            bool // the entries match StateHead.Entries
	damaged            bool // does not match a response, so the next pull requests all entries
	unneeded           bool // since the last sweep
	pulled             bool // received in a pull, and no update of the owner has arrived since
}

type entry struct {
	value   string
	version uint64
}

func newReplica(owner peer.ID) *replica {
	return &replica{owner: owner, entries: map[string]entry{}, bytes: replicaBytes}
}

// digest returns the part of the replica in the digest of the node.
func (r *replica) digest() uint64 {
	if !r.visible || r.Version == 0 {
		return 0
	}
	h := mix(r.Version)
	h = mix(h ^ binary.BigEndian.Uint64(r.owner[:8]))
	return mix(h ^ binary.BigEndian.Uint64(r.owner[8:]))
}

// mix is the finalizer of SplitMix64 (Steele, Lea, Flood, OOPSLA 2014).
func mix(x uint64) uint64 {
	return rendezvous.Spread(x + 0x9e3779b97f4a7c15)
}

func (s *State) add(r *replica) {
	s.replicas.Put(r.owner, r)
	s.bytes += r.bytes
	s.digest += r.digest()
}

// forget deletes the replicas for which del returns true.
func (s *State) forget(del func(*replica) bool) {
	s.replicas.DeleteFunc(func(_ peer.ID, r *replica) bool {
		if r.visible || !del(r) {
			return false
		}
		s.bytes -= r.bytes
		return true
	})
}

// advance sets the version of a replica.
func (s *State) advance(r *replica, head *protocol.StateHead) {
	s.digest -= r.digest()
	r.StateHead = *head
	s.digest += r.digest()
}

// set writes an entry of a replica, and reports it if the replica is visible.
func (s *State) set(r *replica, key string, e entry) {
	s.resize(r, protocol.StateSize(key, e.value)-r.sizeAt(key))
	r.entries[key] = e
	if r.visible {
		s.changes = append(s.changes, protocol.StateChange{Owner: r.owner, Key: key, Value: e.value})
	}
}

// remove deletes an entry of a replica if it exists, and reports it if the replica is visible.
func (s *State) remove(r *replica, key string) {
	if _, exists := r.entries[key]; !exists {
		return
	}
	s.resize(r, -r.sizeAt(key))
	delete(r.entries, key)
	if r.visible {
		s.changes = append(s.changes, protocol.StateChange{Owner: r.owner, Key: key, Deleted: true})
	}
}

// sizeAt returns the size of the entry with this key, or 0.
func (r *replica) sizeAt(key string) int {
	if e, exists := r.entries[key]; exists {
		return protocol.StateSize(key, e.value)
	}
	return 0
}

func (s *State) resize(r *replica, grows int) {
	r.bytes += grows
	s.bytes += grows
}

// fits reports whether a replica can grow by some bytes. If necessary, it deletes replicas that will not be shown again.
func (s *State) fits(r *replica, grows int) bool {
	limit := s.cfg.TotalBytes
	for _, other := range s.sharing {
		limit -= other.bytes
	}
	if s.bytes+grows > limit {
		s.forget(func(other *replica) bool { return other != r && s.hasEnded(other) })
	}
	return s.bytes+grows <= limit
}

// show shows or hides a replica if the status of its owner, or its incarnation, requires it.
func (s *State) show(r *replica) {
	m := s.members.Member(r.owner)
	visible := isLiving(m) && (r.visible || r.Incarnation >= m.Entry.Incarnation)
	if visible == r.visible {
		return
	}
	s.digest -= r.digest()
	r.visible = visible
	s.digest += r.digest()
	for _, key := range slices.Sorted(maps.Keys(r.entries)) {
		s.changes = append(s.changes, protocol.StateChange{Owner: r.owner, Key: key, Value: r.entries[key].value, Deleted: !visible})
	}
}

func isLiving(m *protocol.Member) bool {
	return m != nil && (m.Status == protocol.StatusAlive || m.Status == protocol.StatusSuspect)
}

// hasEnded reports whether the incarnation of a hidden replica has ended. A hidden replica can also have a higher
// incarnation than the directory, because its update was faster. If a node deleted that one, it could receive an older one
// and show it (R2).
func (s *State) hasEnded(r *replica) bool {
	m := s.members.Member(r.owner)
	return m == nil || r.Incarnation < m.Entry.Incarnation || r.Incarnation == m.Entry.Incarnation && !isLiving(m)
}

// sweep deletes replicas whose owner cannot return. It waits for a second sweep, because a new node can receive a replica
// before the record of its owner. It also compares all replicas with the member list, because no change is reported for some
// members: applications see only one process with the same name.
func (s *State) sweep() {
	s.strangers = 0
	for _, r := range s.replicas.All() {
		if r != s.own {
			s.show(r)
		}
	}
	s.forget(func(r *replica) bool {
		m := s.members.Member(r.owner)
		was := r.unneeded
		r.unneeded = m == nil || m.Status == protocol.StatusLeft || m.Superseded
		return was && r.unneeded
	})
}

// since returns what a replica with an older version needs.
func (r *replica) since(base uint64) protocol.StateReplica {
	m := protocol.StateReplica{Owner: r.owner, Head: r.StateHead, Base: base}
	for key, e := range r.entries { // any order: sorted below
		if e.version <= base {
			m.Kept = append(m.Kept, e.version)
		} else {
			m.Put = append(m.Put, protocol.StateEntry{Key: key, Value: e.value, Version: e.version})
		}
	}
	slices.Sort(m.Kept)
	slices.SortFunc(m.Put, func(a, b protocol.StateEntry) int { return cmp.Compare(a.Version, b.Version) })
	return m
}

// isSigned reports whether the owner has signed exactly these entries. Updates are applied without this check, because it reads all entries.
// A node that sent other entries would look hostile.
func (r *replica) isSigned() bool {
	r.checked = r.checked || protocol.HashEntries(r.since(0).Put) == r.Entries
	return r.checked
}
