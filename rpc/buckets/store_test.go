package buckets

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	_ "github.com/starlingmesh/starling/internal/testing/quick" // -short is the default
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A watcher that reads at any times has exactly the entries of the store after each read, also if it was so slow that deletions were
// forgotten.
func TestAWatcherHasAllEntriesAfterEachRead(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s, at := NewStore(), Position{}
		truth, seen := map[string]string{}, map[string]string{}
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			switch what := rapid.IntRange(0, 9).Draw(t, "what"); {
			case what == 9: // many short-lived keys
				for i := range 2 * deletedMax {
					ch := protocol.StateChange{Owner: peer.ID{1}, Key: fmt.Sprint("b/x", i), Value: "v"}
					s.Apply([]protocol.StateChange{ch, {Owner: ch.Owner, Key: ch.Key, Deleted: true}})
				}
			case what > 5:
				changed := s.Changed("b")
				for more := true; more; {
					got := s.Since("b", "k", at, rapid.SampledFrom([]int{0, 1}).Draw(t, "limit"))
					if got.Reset {
						clear(seen)
					}
					for _, it := range got.Items {
						maps.DeleteFunc(seen, func(k, _ string) bool { return k[1:] == it.Key })
						for _, e := range it.Entries {
							seen[string(e.Owner[0])+it.Key] = e.Value
						}
					}
					at, more = got.Next, got.More
				}
				if !maps.Equal(seen, truth) {
					t.Fatalf("the watcher has %v, the store %v", seen, truth)
				}
				s.Apply([]protocol.StateChange{{Owner: peer.ID{1}, Key: "b/other", Value: "v"}})
				<-changed
			case what == 0: // an entry that belongs to no node
				key := fmt.Sprint("ks", rapid.IntRange(0, 1).Draw(t, "key"))
				e := &protocol.SharedEntry{Key: FullKey("b", key)}
				maps.DeleteFunc(truth, func(k, _ string) bool { return k[1:] == key })
				if rapid.Bool().Draw(t, "exists") {
					e.Versions = []protocol.SharedVersion{{Writer: peer.ID{'S'}, Stamp: 1, Value: fmt.Sprint(rapid.Int().Draw(t, "value")), LastWins: true}}
					truth["S"+key] = e.Versions[0].Value
				}
				s.ApplyShared([]*protocol.SharedEntry{e})
			default:
				ch := protocol.StateChange{Owner: peer.ID{rapid.SampledFrom([]byte("AB")).Draw(t, "owner")}, Deleted: rapid.Bool().Draw(t, "deleted")}
				key := fmt.Sprint("k", rapid.IntRange(0, 3).Draw(t, "key"))
				ch.Key = FullKey("b", key)
				if ch.Deleted {
					delete(truth, string(ch.Owner[0])+key)
				} else {
					ch.Value = fmt.Sprint(rapid.Int().Draw(t, "value"))
					truth[string(ch.Owner[0])+key] = ch.Value
				}
				s.Apply([]protocol.StateChange{ch})
			}
			if has := slices.ContainsFunc(slices.Collect(maps.Keys(truth)), func(k string) bool { return k[0] == 'S' }); has != (s.Policy("b") == LWW) {
				t.Fatalf("the policy is %q, but there are entries with lww: %v", s.Policy("b"), has)
			}
			if s.logged > 2*len(s.items)+deletedMax || s.deleted > len(s.items) || s.deleted < 0 {
				t.Fatalf("%d changes, %d items, %d deleted", s.logged, len(s.items), s.deleted)
			}
		}
	})
}

// fill writes some keys with a prefix.
func fill(s *Store, prefix string, n int) {
	for i := range n {
		s.Apply([]protocol.StateChange{{Owner: peer.ID{1}, Key: fmt.Sprint(prefix, i), Value: "v"}})
	}
}

func TestAListExaminesOnlyItsOwnKeys(t *testing.T) {
	s := NewStore()
	fill(s, "flags/k", 20)
	fill(s, "sessions/a", 1000)
	fill(s, "sessions/b", 3)
	fill(s, "sessions/c", 1000)
	for _, c := range []struct {
		bucket, prefix string
		want           int
	}{{"flags", "", 20}, {"sessions", "b", 3}, {"session", "", 0}} {
		log, _ := s.unread(c.bucket, c.prefix, Position{})
		if got := s.Since(c.bucket, c.prefix, Position{}, 0); len(log) != c.want || len(got.Items) != c.want {
			t.Errorf("%+v: examined %d keys and returned %d", c, len(log), len(got.Items))
		}
	}
}

// Presence holds a key for each connection, and never uses it again.
func TestKeysThatWereWrittenOnceAndDeletedAreForgotten(t *testing.T) {
	s := NewStore()
	for i := range 4 * deletedMax {
		ch := protocol.StateChange{Owner: peer.ID{1}, Key: fmt.Sprint("online/", i), Value: "v"}
		s.Apply([]protocol.StateChange{ch})
		s.Apply([]protocol.StateChange{{Owner: ch.Owner, Key: ch.Key, Deleted: true}})
	}
	if len(s.items) > deletedMax || s.keys.Len() > deletedMax {
		t.Errorf("the store has %d keys without entries, want at most %d", len(s.items), deletedMax)
	}
}

func TestAWatcherDoesNotPayForAnotherBucket(t *testing.T) {
	s := NewStore()
	fill(s, "flags/k", 20)
	changed, at := s.Changed("flags"), s.Since("flags", "", Position{}, 0).Next
	for i := range 4 * deletedMax { // enough for the store to forget deletions
		ch := protocol.StateChange{Owner: peer.ID{1}, Key: fmt.Sprint("sessions/", i), Value: "v"}
		s.Apply([]protocol.StateChange{ch, {Owner: ch.Owner, Key: ch.Key, Deleted: true}})
	}
	select {
	case <-changed:
		t.Error("the watcher was woken")
	default:
	}
	if log, reset := s.unread("flags", "", at); len(log) > 0 || reset || s.lane("sessions").forgot == 0 {
		t.Errorf("the watcher has %d changes to examine, and begins again: %v", len(log), reset)
	}
}

// A node notices a partition only after some seconds. What was written before that belongs to the partition, too.
func TestAPartitionBeginsWithTheLastMessageFromTheOtherSide(t *testing.T) {
	cut := time.UnixMilli(1_700_000_000_000)
	for _, c := range []struct {
		what     string
		heard    [2]time.Time // the last messages from two members, zero: never
		down     time.Time
		wantFrom time.Time
	}{
		{"links to both", [2]time.Time{cut.Add(-time.Second), cut}, cut.Add(11 * time.Second), cut},
		{"a link to one", [2]time.Time{cut.Add(-time.Hour), cut}, cut.Add(80 * time.Second), cut},
		{"links to none", [2]time.Time{{}, cut.Add(-time.Hour)}, cut.Add(11 * time.Second), cut.Add(11 * time.Second)},
	} {
		s, roster := NewStore(), &protocol.Roster{}
		var downs, ups []protocol.MemberChange
		for i, heard := range c.heard {
			m := &protocol.Member{Entry: &protocol.Entry{ID: peer.ID{byte(i + 1)}, Name: fmt.Sprint("n", i)}, Heard: heard}
			roster.Members = append(roster.Members, m)
			downs, ups = append(downs, protocol.MemberChange{Kind: protocol.ChangeDown, Member: m}), append(ups, protocol.MemberChange{Kind: protocol.ChangeUp, Member: m})
		}
		s.MembersChanged(c.down, downs, roster)
		s.MembersChanged(c.down.Add(time.Minute), ups, roster)
		if _, p := s.Conflicts(); !p.From.Equal(c.wantFrom) || len(p.Nodes) != 2 {
			t.Errorf("%s: %+v, want from %v", c.what, p, c.wantFrom)
		}
	}
}

// After a partition, a node learns that the other side has declared the members of its own side down. They return at once.
func TestAMemberThatOnlyOthersCouldNotReachIsNotPartOfAPartition(t *testing.T) {
	down := time.UnixMilli(1_700_000_000_000)
	for _, c := range []struct {
		what          string
		silent, lasts time.Duration // before it went down, and until it returned
		want          bool
	}{
		{"a peer on this side", 900 * time.Millisecond, 100 * time.Millisecond, false},
		{"another member on this side", time.Minute, 100 * time.Millisecond, false},
		{"a member that went down and returned in one report", 5 * time.Second, 0, false},
		{"a peer on the other side of a short partition", 4 * time.Second, 100 * time.Millisecond, true},
		{"a peer behind a firewall that closes connections", 0, time.Minute, true},
		{"another member on the other side", time.Minute, 5 * time.Second, true},
	} {
		m := &protocol.Member{Entry: &protocol.Entry{ID: peer.ID{1}, Name: "n"}, Heard: down.Add(-c.silent)}
		s, roster := NewStore(), &protocol.Roster{Members: []*protocol.Member{m}}
		s.MembersChanged(down, []protocol.MemberChange{{Kind: protocol.ChangeDown, Member: m}}, roster)
		s.MembersChanged(down.Add(c.lasts), []protocol.MemberChange{{Kind: protocol.ChangeUp, Member: m}}, roster)
		if _, p := s.Conflicts(); slices.Contains(p.Nodes, "n") != c.want {
			t.Errorf("%s: the partition is %+v, want it with this member: %v", c.what, p, c.want)
		}
	}
}

func TestTheLowestTurnLeads(t *testing.T) {
	a, b, c := peer.ID{1}, peer.ID{2}, peer.ID{3}
	for _, test := range []struct {
		what       string
		candidates []Entry
		want       peer.ID
		next       string
	}{
		{"nobody", nil, peer.ID{}, "1"},
		{"a later node does not take over", []Entry{{Owner: a, Value: "2"}, {Owner: b, Value: "1"}}, b, "3"},
		{"both sides of a partition have chosen a leader", []Entry{{Owner: a, Value: "7"}, {Owner: b, Value: "6"}, {Owner: c, Value: "6"}}, b, "8"},
		{"an invalid turn", []Entry{{Owner: a, Value: "x"}, {Owner: c, Value: "4"}}, c, "5"},
		{"a hostile member has the last turn but one", []Entry{{Owner: a, Value: "18446744073709551614"}, {Owner: b, Value: "5"}}, b, "18446744073709551615"},
		{"a hostile member has the last turn", []Entry{{Owner: a, Value: "18446744073709551615"}, {Owner: b, Value: "5"}}, b, "18446744073709551615"},
	} {
		candidates, leader := inTurn(test.candidates), peer.ID{}
		if len(candidates) > 0 {
			leader = candidates[0].Owner
		}
		if len(inTurn([]Entry{{Owner: a, Value: NextTurn(time.Time{}, candidates)}})) != 1 {
			t.Errorf("%s: the next candidate can never lead", test.what)
		}
		if leader != test.want || NextTurn(time.Time{}, candidates) != test.next {
			t.Errorf("%s: %v leads, and the next turn is %s", test.what, leader, NextTurn(time.Time{}, candidates))
		}
	}
}
