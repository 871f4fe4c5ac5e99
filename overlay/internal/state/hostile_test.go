package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/state/shared"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// single is a node with one hostile peer.
type single struct {
	*State
	now time.Time
	out protocol.Out
}

func newSingle(cfg Config, members Members) *single {
	s := &single{now: time.Unix(1_000_000, 0)}
	s.State = New(cfg, idOf(1), 1, members, s.now)
	s.NeighborUp(1, &s.out)
	return s
}

// receive returns why parts of the message were ignored.
func (s *single) receive(m protocol.StateReplicas) (ignored []string) {
	s.out.List = nil
	s.Receive(s.now, 1, idOf(2), m, &s.out)
	for _, o := range s.out.List {
		if o, ok := o.(protocol.Ignored); ok {
			ignored = append(ignored, o.Why)
		}
	}
	return ignored
}

// replicaOf returns a replica with all entries of an owner.
func replicaOf(owner peer.ID, version uint64, put ...protocol.StateEntry) protocol.StateReplica {
	return protocol.StateReplica{Head: protocol.StateHead{Incarnation: 1, Version: version, Entries: protocol.HashEntries(put)}, Owner: owner, Put: put}
}

// A peer forwards a signed replica, and changes the part that only the receiver can check. In the end it forwards an old one.
func TestAPeerCannotChangeWhatItForwards(t *testing.T) {
	now := time.Unix(1_000_000, 0)
	owner := New(Default(), idOf(3), 1, everyMemberIsAlive{}, now)
	since := func(version uint64) protocol.StateReplica {
		var out protocol.Out
		owner.respond(now, 1, idOf(9), protocol.StatePull{Versions: []protocol.StateVersion{{Owner: idOf(3), Version: version}}}, &out)
		return out.List[len(out.List)-1].(protocol.Send).Msg.(protocol.StateReplicas).Replicas[0]
	}
	put := func(key, value string) {
		if refused := owner.Put(now, key, value, &protocol.Out{}); refused != "" {
			t.Fatal(refused)
		}
	}
	put("leader", "node-3")
	put("old", "1")
	first := since(0)
	put("new", "1")
	put("newer", "1")
	owner.Delete(now, "old", &protocol.Out{})
	for what, change := range map[string]func(r *protocol.StateReplica){
		"changes an entry":      func(r *protocol.StateReplica) { r.Put[0].Value = "2" },
		"renames an entry":      func(r *protocol.StateReplica) { r.Put[0].Key = "x" },
		"removes a new entry":   func(r *protocol.StateReplica) { r.Put = r.Put[1:] },
		"removes an old entry":  func(r *protocol.StateReplica) { r.Kept = nil },
		"keeps a deleted entry": func(r *protocol.StateReplica) { r.Kept = []uint64{1, 2} },
		"keeps another entry":   func(r *protocol.StateReplica) { r.Kept = []uint64{2} },
		"adds an entry": func(r *protocol.StateReplica) {
			r.Put = append(r.Put, protocol.StateEntry{Key: "x", Version: r.Head.Version})
		},
		"sends the old list as the new": func(r *protocol.StateReplica) { r.Kept, r.Put = []uint64{1, 2}, nil },
	} {
		s := newSingle(Default(), everyMemberIsAlive{})
		if ignored := s.receive(protocol.StateReplicas{Replicas: []protocol.StateReplica{first}}); ignored != nil {
			t.Fatal(ignored)
		}
		r, _ := s.replicas.Get(idOf(3))
		before := maps.Clone(r.entries)
		forged := since(first.Head.Version)
		change(&forged)
		if ignored := s.receive(protocol.StateReplicas{Replicas: []protocol.StateReplica{forged}}); !slices.Equal(ignored, []string{WhyMismatch}) || !maps.Equal(r.entries, before) {
			t.Errorf("a peer %s: ignored %v, and the node has %v", what, ignored, r.entries)
		}
		s.receive(protocol.StateReplicas{Replicas: []protocol.StateReplica{since(0)}})
		s.receive(protocol.StateReplicas{Replicas: []protocol.StateReplica{first}})
		if !maps.Equal(r.entries, owner.own.entries) {
			t.Errorf("a peer %s, and then sends the first list again: the node has %v, and the owner %v", what, r.entries, owner.own.entries)
		}
	}
}

// An owner signs another list of entries than the one that its updates result in. A node that forwarded these entries would look hostile.
func TestEntriesThatTheirOwnerHasNotSignedAreNotForwarded(t *testing.T) {
	s := newSingle(Default(), everyMemberIsAlive{})
	put := []protocol.StateEntry{{Key: "a", Version: 1}}
	for owner, signed := range map[peer.ID][]protocol.StateEntry{idOf(3): put, idOf(4): nil} {
		s.Update(s.now, owner, protocol.StateUpdate{Incarnation: 1, Version: 2, Put: put, Entries: protocol.HashEntries(signed)}, &s.out)
	}
	s.out.List = nil
	s.respond(s.now, 1, idOf(9), protocol.StatePull{}, &s.out)
	if got := s.out.List[0].(protocol.Send).Msg.(protocol.StateReplicas).Replicas; len(got) != 1 || got[0].Owner != idOf(3) {
		t.Errorf("the node sends %v", got)
	}
}

type nobodyIsAMember struct{}

func (nobodyIsAMember) Member(peer.ID) *protocol.Member { return nil }

// Correct owners never use a version for two entries. If a hostile peer does, the entries must not exceed the limits, because the node ends then.
func TestAVersionThatIsUsedTwiceDoesNotExceedTheLimits(t *testing.T) {
	cfg := Default()
	cfg.OwnerBytes, cfg.TotalBytes = 70_000, 70_000
	large := strings.Repeat("x", 20_000)
	for name, put := range map[string]func(version uint64) []protocol.StateEntry{
		"other keys": func(version uint64) []protocol.StateEntry {
			return []protocol.StateEntry{{Key: fmt.Sprint("a", version), Value: large, Version: 1}, {Key: fmt.Sprint("b", version), Value: large, Version: 2}}
		},
		"other values": func(version uint64) (all []protocol.StateEntry) {
			for i := range version { // only the last one is large
				all = append(all, protocol.StateEntry{Key: fmt.Sprint(i), Version: i + 1})
			}
			all[version-1].Value = large
			return all
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSingle(cfg, everyMemberIsAlive{})
			for version := range uint64(10) {
				s.receive(protocol.StateReplicas{Replicas: []protocol.StateReplica{replicaOf(idOf(3), version+1, put(version+1)...)}})
				s.Wake(s.now, &s.out) // checks the limits
			}
			if r, _ := s.replicas.Get(idOf(3)); r.Version != 10 || r.bytes > 50_000 {
				t.Errorf("version %d has %d bytes", r.Version, r.bytes)
			}
		})
	}
}

func TestAMessageHasOneCopyOfEachEntry(t *testing.T) {
	s := newSingle(Default(), everyMemberIsAlive{})
	replica := replicaOf(idOf(3), 1)
	if got := s.receive(protocol.StateReplicas{Replicas: []protocol.StateReplica{replica, replica}}); fmt.Sprint(got) != "["+WhyMalformed+"]" {
		t.Errorf("ignored %v", got)
	}
	entry := protocol.SharedEntry{Key: "a", Cleared: 1}
	if got := s.receive(protocol.StateReplicas{Shared: []protocol.SharedEntry{entry, entry}}); fmt.Sprint(got) != "["+shared.WhyMalformed+"]" {
		t.Errorf("ignored %v", got)
	}
}

func TestTheNumberOfReplicasWithoutAMemberHasALimit(t *testing.T) {
	s := newSingle(Default(), nobodyIsAMember{})
	add := func(from, n int) int {
		var m protocol.StateReplicas
		for i := range n {
			id := peer.ID{byte((from + i) >> 16), byte((from + i) >> 8), byte(from + i), 1}
			m.Replicas = append(m.Replicas, replicaOf(id, 1))
		}
		return len(s.receive(m))
	}
	if ignored := add(0, strangersMax+10); ignored != 10 || s.replicas.Len() != 1+strangersMax {
		t.Errorf("%d ignored, %d replicas", ignored, s.replicas.Len())
	}
	s.now = s.now.Add(s.cfg.DigestEvery)
	s.Wake(s.now, &s.out)
	if ignored := add(strangersMax+10, 10); ignored != 0 {
		t.Errorf("%d ignored after a sweep", ignored)
	}
}

// Broadcasts with settings for which this node has no memory can arrive all the time. The node must still repair entries that it missed.
func TestSettingsWithoutMemoryDoNotPreventRepairs(t *testing.T) {
	cfg := Default()
	cfg.Shared.Bytes = 1000
	s := newSingle(cfg, everyMemberIsAlive{})
	setting := protocol.SharedEntry{Key: "a", Versions: []protocol.SharedVersion{{Writer: idOf(2), Stamp: 1 << 16, Value: strings.Repeat("x", 2000)}}}
	s.Missing(s.now)
	for range 5 {
		s.Update(s.now, idOf(2), protocol.StateUpdate{Shared: []protocol.SharedEntry{setting}}, &s.out)
		s.now = s.now.Add(time.Second)
		s.Wake(s.now, &s.out)
	}
	if s.pull.link == 0 {
		t.Error("the node did not pull")
	}
}

// One peer always has something new, and another one always needs too long. A third one must have its turn.
func TestNoPeerPreventsPullsFromOthers(t *testing.T) {
	s := newSingle(Default(), everyMemberIsAlive{})
	s.NeighborUp(2, &s.out)
	s.NeighborUp(3, &s.out)
	for i := range 60 {
		for link := range protocol.LinkID(3) {
			s.Receive(s.now, link+1, idOf(2), protocol.StateDigest{Digest: 7, Changed: true}, &s.out)
		}
		if s.pull.link == 3 {
			return
		}
		s.now = s.now.Add(time.Second)
		if s.pull.link == 1 {
			s.receive(protocol.StateReplicas{Next: fmt.Sprint(i)})
		}
		s.Wake(s.now, &s.out)
	}
	t.Error("no pull from the third peer within a minute")
}
