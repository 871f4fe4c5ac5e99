package rpc

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/internal/members"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func down(m *protocol.Member)     { m.Status = protocol.StatusDown }
func left(m *protocol.Member)     { m.Status = protocol.StatusLeft }
func suspect(m *protocol.Member)  { m.Status = protocol.StatusSuspect }
func returned(m *protocol.Member) { m.Entry.Incarnation++ }
func inGroup(m *protocol.Member)  { m.Entry.Groups = []string{"g"} }
func draining(m *protocol.Member) { m.Entry.Draining = true }
func replaced(m *protocol.Member) { m.Superseded = true }
func doubtful(m *protocol.Member) { m.Doubtful = true }

func serving(methods ...string) func(*protocol.Member) {
	return func(m *protocol.Member) { m.Entry.Handlers = methods }
}

func at(addr string) func(*protocol.Member) {
	return func(m *protocol.Member) { m.Entry.Addrs = []string{addr} }
}

// setMembers replaces the member list.
func (s *testService) setMembers(members ...*protocol.Member) {
	slices.SortFunc(members, func(a, b *protocol.Member) int { return a.Entry.ID.Compare(b.Entry.ID) })
	s.rosterMu.Lock()
	s.roster = &protocol.Roster{Self: nodeID(1), Revision: s.roster.Revision + 1, Members: members}
	s.rosterMu.Unlock()
	s.Handle(protocol.MembersChanged{})
}

func describe(changes []*starlingv1.MemberChange) string {
	var list []string
	for _, c := range changes {
		list = append(list, c.GetEvent()+" "+c.GetMember().GetName())
	}
	return strings.Join(list, ", ")
}

func TestAWatchReportsEachIncarnationOnce(t *testing.T) { // D11, M11
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t)
		a := s.app("app")
		if err := a.start(&starlingv1.StartCall{Id: 7, What: &starlingv1.StartCall_WatchMembers{}}); err != nil {
			t.Fatal(err)
		}
		next := func() *starlingv1.WatchMembersResponse {
			t.Helper()
			synctest.Wait()
			frames := s.take(a)
			if len(frames) != 1 || frames[0].GetMembers().GetId() != 7 {
				t.Fatalf("got %v, want one update", frames)
			}
			return frames[0].GetMembers().GetUpdate()
		}
		if u := next(); len(u.GetMembers()) != 3 || u.GetRevision() != 1 {
			t.Fatalf("the first update is %v", u)
		}
		self, b := newTestMember(1, "a"), newTestMember(2, "b")
		refuted := newTestMember(2, "b", func(m *protocol.Member) { m.Entry.Version++ })
		tagged := newTestMember(2, "b", func(m *protocol.Member) { m.Entry.Tags = []protocol.Tag{{Key: "role"}} })
		draining := newTestMember(2, "b", func(m *protocol.Member) { m.Entry.Draining = true })
		for _, step := range []struct {
			members []*protocol.Member
			want    string
		}{
			{[]*protocol.Member{self, b, newTestMember(3, "c", suspect)}, "suspect c"},
			{[]*protocol.Member{self, refuted, newTestMember(3, "c")}, "updated c"},
			{[]*protocol.Member{self, draining, newTestMember(3, "c")}, "updated b"}, // its keys get other owners
			{[]*protocol.Member{self, tagged, newTestMember(3, "c", suspect)}, "updated b, suspect c"},
			{[]*protocol.Member{self, b, newTestMember(3, "c", returned)}, "updated b, updated c"},
			{[]*protocol.Member{self, b, newTestMember(3, "c", returned, down)}, "down c"},
			{[]*protocol.Member{self, b, newTestMember(3, "c", returned, returned), newTestMember(4, "d", down)}, "up c"},
			{[]*protocol.Member{self, newTestMember(2, "b", left), newTestMember(4, "d", suspect)}, "left b, down c, up d, suspect d"},
		} {
			s.setMembers(step.members...)
			if got := describe(next().GetChanges()); got != step.want {
				t.Errorf("got %q, want %q", got, step.want)
			}
		}
		a.cancel(7)
		synctest.Wait()
		if done := s.done(a); done.GetId() != 7 || done.GetResult() != nil {
			t.Errorf("the end of the watch is %v", done)
		}
		s.setMembers(self)
		synctest.Wait()
		if frames := s.take(a); len(frames) > 0 || s.Gauges().Watchers != 0 {
			t.Errorf("after the end: %v", frames)
		}
	})
}

func TestASlowWatchGetsOnlyTheDownsOfTheLocalNode(t *testing.T) {
	second := func(m *protocol.Member) { m.Second = true }
	b := newTestMember(2, "b")
	back := newTestMember(2, "b", returned)
	for name, c := range map[string]struct {
		lists [][]*protocol.Member
		want  string
	}{
		"down elsewhere": {[][]*protocol.Member{{back}}, "updated b"},
		"down here":      {[][]*protocol.Member{{newTestMember(2, "b", down)}, {back}}, "down b, up b"},
		"forgotten":      {[][]*protocol.Member{{}, {back}}, "down b, up b"},
		"second process": {[][]*protocol.Member{{b, newTestMember(3, "b", second)}}, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newTestService(t)
			self := newTestMember(1, "a")
			s.setMembers(self, b)
			resume := make(chan struct{})
			got := ""
			go s.Members.Watch(t.Context(), func(u *starlingv1.WatchMembersResponse) error {
				<-resume
				got += describe(u.GetChanges())
				return nil
			})
			synctest.Wait()
			for _, list := range c.lists {
				s.setMembers(append(list, self)...)
			}
			close(resume)
			synctest.Wait()
			if got != c.want {
				t.Errorf("%s: got %q, want %q", name, got, c.want)
			}
		})
	}
}

func TestAwaitPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t, func(c *Config) { c.Expected = func() (int, bool) { return 4, true } })
		await := func(r *starlingv1.AwaitPeersRequest) (*starlingv1.AwaitPeersResponse, time.Duration) {
			t.Helper()
			begin := time.Now()
			p, err := s.AwaitPeers(t.Context(), r)
			if err != nil {
				t.Fatal(err)
			}
			return p, time.Since(begin)
		}
		if p, _ := await(&starlingv1.AwaitPeersRequest{Count: 3, Timeout: "1s"}); !p.GetSatisfied() || p.GetAlive() != 3 {
			t.Errorf("waiting for three of three: %v", p)
		}
		if p, took := await(&starlingv1.AwaitPeersRequest{Timeout: "1s"}); p.GetSatisfied() || p.GetWanted() != 4 || took != time.Second {
			t.Errorf("waiting for the expected number: %v after %v", p, took)
		}
		go func() {
			time.Sleep(300 * time.Millisecond)
			s.setMembers(append(slices.Clone(s.Roster().Members), newTestMember(4, "d"))...)
		}()
		p, took := await(&starlingv1.AwaitPeersRequest{Count: 4, StableFor: "100ms", Timeout: "1s"})
		if !p.GetSatisfied() || took < 400*time.Millisecond || took > 410*time.Millisecond {
			t.Errorf("waiting for a fourth: %v after %v", p, took)
		}
	})
}

func TestAWaitInASessionEndsOnce(t *testing.T) {
	for name, end := range map[string]func(*testService, *App){
		"satisfied": func(s *testService, _ *App) { s.setMembers(newTestMember(1, "a"), newTestMember(2, "b")) },
		"timeout":   func(*testService, *App) { time.Sleep(time.Minute) },
		"canceled":  func(_ *testService, a *App) { a.cancel(1) },
		"closed":    func(s *testService, _ *App) { s.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newTestService(t)
				s.setMembers(newTestMember(1, "a"))
				a := s.app("app")
				if err := a.start(&starlingv1.StartCall{Id: 1, What: &starlingv1.StartCall_AwaitPeers{AwaitPeers: &starlingv1.AwaitPeersRequest{Count: 2, Timeout: "30s"}}}); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				end(s, a)
				synctest.Wait()
				frames, _ := a.Take(nil, 10)
				if name == "closed" {
					return
				}
				if len(frames) != 1 || frames[0].GetDone().GetAwaitPeers().GetSatisfied() != (name == "satisfied") || frames[0].GetDone().GetFailure() != nil {
					t.Errorf("got %v", frames)
				}
			})
		})
	}
}

func TestTheStatusIsAvailableInASession(t *testing.T) {
	s := newTestService(t, func(c *Config) { c.AddChecks = func(st *starlingv1.GetStatusResponse) { st.Ready = true } })
	a := s.app("app", "m")
	for _, f := range []*starlingv1.StartCall{
		{What: &starlingv1.StartCall_GetStatus{}}, {What: &starlingv1.StartCall_ListMembers{}},
		{What: &starlingv1.StartCall_GetOwner{GetOwner: &starlingv1.GetOwnerRequest{Key: &starlingv1.Key{Key: "k"}}}},
	} {
		if err := a.start(f); err != nil {
			t.Fatal(err)
		}
	}
	frames := s.take(a)
	st := frames[0].GetDone().GetGetStatus()
	if !st.GetReady() || st.GetSelf().GetName() != "a" || st.GetAlive() != 3 || !st.GetMajority() || st.GetApplications()[0].GetMethods()[0] != "m" {
		t.Errorf("the status is %v", st)
	}
	if list := frames[1].GetDone().GetListMembers(); len(list.GetMembers()) != 3 || !list.GetMembers()[0].GetSelf() {
		t.Errorf("the members are %v", list)
	}
	if owner := frames[2].GetDone().GetGetOwner().GetMember(); owner == nil {
		t.Errorf("the owner is missing in %v", frames[2])
	}
}

func TestSelectorsSelectMembers(t *testing.T) {
	s := newTestService(t)
	s.setMembers(newTestMember(1, "a"), newTestMember(2, "b", down), newTestMember(4, "b", returned), newTestMember(3, "c", inGroup))
	a, id := s.app("app"), uint32(0)
	selected := func(t *starlingv1.Selector) protocol.Selector {
		id++
		return s.start(a, multicall(id, &starlingv1.MulticallRequest{Method: "m", Targets: t})).Select
	}
	if sel := selected(nil); !sel.MatchesAll() || sel.NotSelf {
		t.Errorf("no selector became %+v", sel)
	}
	if sel := selected(&starlingv1.Selector{Nodes: []string{"b", nodeID(4).String(), "b"}}); len(sel.IDs) != 1 || sel.IDs[0] != nodeID(4) {
		t.Errorf("b became %+v, want the process that is alive, once", sel)
	}
	if sel := selected(&starlingv1.Selector{Sample: 2, ExcludeSelf: true}); len(sel.IDs) != 2 || slices.Contains(sel.IDs, nodeID(1)) {
		t.Errorf("a sample became %+v", sel)
	}
	for node, want := range map[string]api.Reason{"x": api.NodeUnknown, "": api.BadRequest} {
		if got := s.refusal(a, multicall(999, &starlingv1.MulticallRequest{Method: "m", Targets: &starlingv1.Selector{Nodes: []string{node}}})); got != want {
			t.Errorf("node %q: %v, want %v", node, got, want)
		}
	}
}

func TestACallByKeyGoesToAMemberThatServesTheMethod(t *testing.T) {
	s := newTestService(t)
	s.setMembers(newTestMember(1, "a"), newTestMember(2, "b", serving("m"), draining), newTestMember(3, "c", serving("m"), inGroup),
		newTestMember(4, "d", serving("m"), down), newTestMember(5, "e", serving("m"), suspect))
	a := s.app("app")
	owners := map[string]int{}
	for i := range 100 {
		key := &starlingv1.Key{Key: fmt.Sprint(i)}
		o, err := s.GetOwner(t.Context(), &starlingv1.GetOwnerRequest{Key: key, Method: "m"})
		if err != nil {
			t.Fatal(err)
		}
		call := s.start(a, &starlingv1.StartCall{Id: uint32(i), What: &starlingv1.StartCall_Call{Call: &starlingv1.CallRequest{
			Target: &starlingv1.CallRequest_Key{Key: key}, Method: "m",
		}}})
		if len(call.Select.IDs) != 1 || call.Select.IDs[0].String() != o.GetMember().GetNodeId() {
			t.Fatalf("key %d: the call goes to %v, the owner is %v", i, call.Select.IDs, o)
		}
		owners[o.GetMember().GetName()]++
	}
	if len(owners) != 2 || owners["c"] == 0 || owners["e"] == 0 {
		t.Errorf("the owners are %v, want c and e", owners)
	}
	for _, r := range []*starlingv1.GetOwnerRequest{
		{Key: &starlingv1.Key{Group: "none"}}, {Key: &starlingv1.Key{}, Method: "none"}, {Key: &starlingv1.Key{Group: "g"}, Method: "x"},
	} {
		var refused *api.Error
		if _, err := s.GetOwner(t.Context(), r); !errors.As(err, &refused) || refused.Reason != api.NoOwner {
			t.Errorf("%v: %v", r, err)
		}
	}
	if _, err := s.GetOwner(t.Context(), &starlingv1.GetOwnerRequest{Key: &starlingv1.Key{}, Method: PingMethod}); err != nil {
		t.Errorf("every member serves %s: %v", PingMethod, err)
	}
}

func TestAMemberThatLeavesMovesOnlyItsOwnKeys(t *testing.T) {
	s := newTestService(t)
	members := []*protocol.Member{newTestMember(1, "a"), newTestMember(2, "b"), newTestMember(3, "c"), newTestMember(4, "d")}
	s.setMembers(members...)
	before := s.members()
	s.setMembers(members[0], members[1], members[2], newTestMember(4, "d", down))
	after := s.members()
	count := map[string]int{}
	for i := range 4000 {
		key := &starlingv1.Key{Key: fmt.Sprint("key", i)}
		old, _ := selectOwner(before, key, "")
		now, _ := selectOwner(after, key, "")
		if name := before.Describe(old).GetName(); name != "d" && old != now {
			t.Fatalf("%v moved from %s to %s", key, name, after.Describe(now).GetName())
		}
		count[before.Describe(old).GetName()]++
	}
	for name, n := range count {
		if n < 900 || n > 1100 {
			t.Errorf("%s owns %d of 4000 keys", name, n)
		}
	}
}

func TestARestartedNodeCountsOnceAsAlive(t *testing.T) {
	type census struct{ Alive, Suspect, Down, Left uint32 }
	for _, c := range []struct {
		name     string
		others   []*protocol.Member
		want     census
		majority bool
	}{
		{"alone", nil, census{Alive: 1}, true},
		{"three restarts after a crash", []*protocol.Member{
			newTestMember(2, "b", down, replaced), newTestMember(3, "b", down, replaced), newTestMember(4, "b", down, replaced), newTestMember(5, "b"),
		}, census{Alive: 2}, true},
		{"a restart after a clean end", []*protocol.Member{newTestMember(2, "b", left, replaced), newTestMember(3, "b")}, census{Alive: 2}, true},
		{"a restart under another name at the same address", []*protocol.Member{
			newTestMember(2, "b-x1", down, at("10.0.0.2:7827")), newTestMember(3, "b-x2", left, at("10.0.0.2:7827")), newTestMember(4, "b-x3", at("10.0.0.2:7827")),
		}, census{Alive: 2}, true},
		{"the new process is suspect", []*protocol.Member{newTestMember(2, "b", down, replaced), newTestMember(3, "b", suspect)}, census{Alive: 1, Suspect: 1}, true},
		{"the new process has crashed as well", []*protocol.Member{newTestMember(2, "b", down, replaced), newTestMember(3, "b", down)}, census{Alive: 1, Down: 1}, false},
		{"two nodes that are down had one address, which is free now", []*protocol.Member{
			newTestMember(2, "b", down, at("10.0.0.2:7827")), newTestMember(3, "c", down, at("10.0.0.2:7827")),
		}, census{Alive: 1, Down: 2}, false},
		{"a node that never responded does not count for the majority", []*protocol.Member{newTestMember(2, "b", down, doubtful), newTestMember(3, "c", down, doubtful)}, census{Alive: 1}, true},
		{"a node that left does not count for the majority", []*protocol.Member{newTestMember(2, "b", left), newTestMember(3, "c", left)}, census{Alive: 1, Left: 2}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newTestService(t)
			s.setMembers(append(slices.Clone(c.others), newTestMember(1, "a", at("10.0.0.1:7827")))...)
			st := s.Status()
			if got := (census{st.GetAlive(), st.GetSuspect(), st.GetDown(), st.GetLeft()}); got != c.want || st.GetMajority() != c.majority {
				t.Errorf("got %+v, status %v; want %+v and majority %t", got, s.Status(), c.want, c.majority)
			}
		})
	}
}

func TestANodeWithoutLinksSoonHasNoMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t)
		b := protocol.PeerInfo{ID: nodeID(2), Name: "b"}
		want := func(when string, majority bool) {
			t.Helper()
			if st := s.Status(); st.GetMajority() != majority || st.GetAlive() == 0 {
				t.Errorf("%s: %v, want majority %t", when, st, majority)
			}
		}
		s.Handle(protocol.NeighborUp{Link: 1, Peer: b})
		want("with a link", true)
		s.Handle(protocol.NeighborDown{Link: 1, Peer: b.ID})
		want("the link has just ended", true)
		time.Sleep(members.ReconnectFor)
		want("without a link", false)
		s.Handle(protocol.NeighborUp{Link: 2, Peer: b})
		want("with a new link", true)
		s.Handle(protocol.NeighborDown{Link: 2, Peer: b.ID})
		s.setMembers(newTestMember(1, "a"), newTestMember(2, "b", left), newTestMember(3, "c", left))
		time.Sleep(members.ReconnectFor)
		want("the others have left", true)
	})
}

// BenchmarkMemberChange changes one of 1,000 members while 100 watches are open, and reports how long Handle waits. Handle runs on the
// event loop of the overlay.
func BenchmarkMemberChange(b *testing.B) {
	t := &testing.T{}
	s := newOpenService(t)
	defer s.Close()
	members := make([]*protocol.Member, 0, 1000)
	for i := range 1000 {
		m := newTestMember(byte(i>>8)+1, fmt.Sprint("node-", i))
		m.Entry.ID[1] = byte(i)
		members = append(members, m)
	}
	s.setMembers(slices.Clone(members)...)
	for range 100 {
		go func() { _ = s.Members.Watch(b.Context(), func(*starlingv1.WatchMembersResponse) error { return nil }) }()
	}
	var total, longest time.Duration
	n := 0
	for b.Loop() {
		changed := *members[500]
		changed.Status = []protocol.Status{protocol.StatusAlive, protocol.StatusDown}[n%2]
		members[500] = &changed
		s.rosterMu.Lock()
		s.roster = &protocol.Roster{Self: nodeID(1), Revision: s.roster.Revision + 1, Members: slices.Clone(members)}
		s.rosterMu.Unlock()
		for range 20 { // the event loop has other work while the watches compare the lists
			begin := time.Now()
			s.Handle(protocol.MembersChanged{})
			took := time.Since(begin)
			total, longest = total+took, max(longest, took)
			n++
		}
	}
	b.ReportMetric(float64(total.Nanoseconds())/float64(n), "ns/Handle")
	b.ReportMetric(float64(longest.Microseconds()), "µs-longest")
}
