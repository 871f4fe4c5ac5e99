package directory

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestTheRosterIsTheSameValueUntilSomethingChanges(t *testing.T) {
	c := newChecker(t, 8, nil)
	first := c.d.Roster()
	c.link(1)
	c.run(5*time.Second, 1)
	if c.d.Roster() != first {
		t.Fatal("the roster is a new value without a change")
	}
	c.addOpinion(3, 2, true)
	second := c.d.Roster()
	if second == first || second.Revision <= first.Revision || first.Get(idOf(2)).Status != protocol.StatusAlive || second.Get(idOf(2)).Status != protocol.StatusSuspect {
		t.Fatal("the change is missing in the new roster, or is in the old one")
	}
	if second.Get(idOf(4)) != first.Get(idOf(4)) {
		t.Fatal("a member without a change has a new value")
	}
	if !slices.IsSortedFunc(second.Members, func(a, b *protocol.Member) int { return peer.ID.Compare(a.Entry.ID, b.Entry.ID) }) {
		t.Fatal("the members are not sorted")
	}
}

func TestTheRosterHasEachChange(t *testing.T) {
	c := newChecker(t, 64, nil)
	check := func(when string) {
		t.Helper()
		roster := c.d.Roster()
		if len(roster.Members) != c.d.Len() {
			t.Fatalf("%s: the roster has %d members, want %d", when, len(roster.Members), c.d.Len())
		}
		for i, m := range roster.Members {
			if i > 0 && !roster.Members[i-1].Entry.ID.Less(m.Entry.ID) || !reflect.DeepEqual(m, c.d.Member(m.Entry.ID)) {
				t.Fatalf("%s: %s is out of date or in the wrong place", when, m.Entry.Name)
			}
		}
	}
	check("at the beginning")
	c.receive(protocol.Record{Entry: entryOf(7, "m7", 1000), Down: 1000})
	check("after a member went down")
	c.receive(protocol.Record{Entry: entryOf(70, "m7", 2000)})
	check("after a newer process took its name")
	c.expect("the earlier process is superseded", c.d.Roster().Get(idOf(7)).Superseded)
	c.receive(protocol.Record{Tombstone: &protocol.Tombstone{ID: idOf(8), Name: "m8", Started: 1000, Incarnation: 1000}})
	check("after a tombstone")
	back := entryOf(8, "m8", 1000)
	back.Incarnation = 1001
	c.receive(protocol.Record{Tombstone: &protocol.Tombstone{ID: idOf(9), Name: "m9", Started: 1000, Incarnation: 1000}})
	c.receive(protocol.Record{Entry: back})
	check("after another tombstone and the return of a member")
}

func TestMembersThatGoDownTogetherAreReportedTogether(t *testing.T) {
	c := newChecker(t, 40, nil)
	for i := 11; i <= 20; i++ {
		c.receive(protocol.Record{Entry: entryOf(i, fmt.Sprint("m", i), 1000), Down: 1000})
		c.run(9 * time.Millisecond)
	}
	c.out.List = nil
	c.run(100 * time.Millisecond)
	batches := 0
	for _, o := range c.out.List {
		if b, ok := o.(protocol.MembersChanged); ok {
			batches++
			if len(b.Changes) != 10 {
				t.Errorf("the report has %d changes, want 10", len(b.Changes))
			}
		}
	}
	if batches != 1 {
		t.Errorf("%d reports, want 1", batches)
	}
}

func TestASmallClusterReportsALeaveSoon(t *testing.T) {
	for members, want := range map[int]time.Duration{5: 5 * time.Millisecond, 200: Default().NotifyAfter} {
		c := newChecker(t, members, nil)
		left := entryOf(1, "m1", 1000)
		left.Left = true
		left.Version++
		c.receive(protocol.Record{Entry: left})
		isReport := func(o protocol.Output) bool {
			_, is := o.(protocol.MembersChanged)
			return is
		}
		c.run(want - time.Millisecond)
		if slices.ContainsFunc(c.out.List, isReport) {
			t.Errorf("%d members: the report comes before %v", members, want)
		}
		c.run(time.Millisecond)
		if !slices.ContainsFunc(c.out.List, isReport) {
			t.Errorf("%d members: no report after %v", members, want)
		}
	}
}

// The caller can have read the roster in between, and must learn that it is outdated.
func TestAMemberThatComesAndLeavesBetweenTwoReportsCausesAnEmptyOne(t *testing.T) {
	d := newDirectory(idOf(0), nil)
	now, _ := wait(d, noon, time.Second)
	came := entryOf(1, "brief", 1000)
	left := *came
	left.Left, left.Version = true, came.Version+1
	for _, e := range []*protocol.Entry{came, &left} {
		d.Delivered(now, e.ID, protocol.DirectoryBody{Records: []protocol.Record{{Entry: e}}}, &protocol.Out{})
	}
	_, out := wait(d, now, 100*time.Millisecond)
	for _, o := range out.List {
		if report, ok := o.(protocol.MembersChanged); ok && len(report.Changes) == 0 {
			return
		}
	}
	t.Errorf("no empty report in %+v", out.List)
}

func TestMemberHasTheTimeOfTheLastDirectMessage(t *testing.T) {
	c := newChecker(t, 4, nil)
	c.link(1)
	c.now = c.now.Add(time.Second)
	c.d.Heard(c.now, idOf(1))
	heard := c.now
	c.expect("member 1 was heard now", c.d.Member(idOf(1)).Heard.Equal(heard))
	c.expect("member 2 was never heard", c.d.Member(idOf(2)).Heard.IsZero())
	c.now = c.now.Add(time.Second)
	c.d.NeighborDown(c.now, 1, idOf(1), protocol.DownHungUp, &c.out)
	c.expect("the time stays after the end of the link", c.d.Member(idOf(1)).Heard.Equal(heard))
	c.d.Heard(c.now, idOf(1))
	c.expect("messages over other links count too", c.d.Member(idOf(1)).Heard.Equal(c.now))
}

func TestOnlyMembersThatAreDownOrHaveLeftHaveEnded(t *testing.T) {
	c := newChecker(t, 4, nil)
	for i := range 4 {
		_, ended := c.d.Ended(idOf(i))
		c.expect("living members have not ended", !ended)
	}
	_, ended := c.d.Ended(idOf(99))
	c.expect("an unknown member has not ended", !ended)
	left := *c.d.Member(idOf(1)).Entry
	left.Left, left.Version = true, left.Version+1
	c.receive(protocol.Record{Entry: &left})
	last, ended := c.d.Ended(idOf(1))
	c.expect("a member that has left has ended", ended && last == left.Incarnation)
	down := c.d.Member(idOf(2)).Entry
	c.receive(protocol.Record{Entry: down, Down: down.Incarnation})
	last, ended = c.d.Ended(idOf(2))
	c.expect("a member that is down has ended", ended && last == down.Incarnation)
}

// Applications see each member up once, and then down or left once (D11, M11). Any number of
// changes can happen between two reports.
func TestApplicationsSeeEachMemberUpOnceAndThenEndOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := newDirectory(idOf(0), nil)
		now := noon
		up := map[peer.ID]uint64{}
		ended := map[peer.ID]uint64{}
		names := map[string]int{}
		lives := []life{lifeOf(idOf(1), "x").Draw(t, "life"), lifeOf(idOf(2), "x").Draw(t, "life"), lifeOf(idOf(3), "y").Draw(t, "life")}
		for range rapid.IntRange(1, 20).Draw(t, "steps") {
			rec := lives[rapid.IntRange(0, 2).Draw(t, "who")].record(t)
			d.Delivered(now, idOf(9), protocol.DirectoryBody{Records: []protocol.Record{rec}}, &protocol.Out{})
			var out *protocol.Out
			now, out = wait(d, now, time.Duration(rapid.IntRange(0, 200).Draw(t, "ms"))*time.Millisecond)
			for _, o := range out.List {
				batch, ok := o.(protocol.MembersChanged)
				if !ok {
					continue
				}
				for _, c := range batch.Changes {
					id, inc, name := c.Member.Entry.ID, c.Member.Entry.Incarnation, c.Member.Entry.Name
					_, isUp := up[id]
					if c.Kind != protocol.ChangeUp && !isUp {
						t.Fatalf("reported %v of %v, which is not up", c.Kind, id.Short())
					}
					switch c.Kind {
					case protocol.ChangeUp:
						if isUp || inc <= ended[id] {
							t.Fatalf("reported incarnation %d of %v as up; it was up already: %v; the last incarnation that ended is %d", inc, id.Short(), isUp, ended[id])
						}
						if names[name]++; names[name] > 1 {
							t.Fatalf("two processes with the name %s are up", name)
						}
						up[id] = inc
					case protocol.ChangeDown, protocol.ChangeLeft:
						if inc < up[id] {
							t.Fatalf("reported %v of incarnation %d, but incarnation %d is up", c.Kind, inc, up[id])
						}
						ended[id] = inc
						delete(up, id)
						names[name]--
					}
				}
			}
		}
	})
}

func TestARosterDescribesOnlyTheMembersThatChanged(t *testing.T) {
	d := newDirectory(idOf(0), nil)
	remember(d, noon, 1000, 0)
	old := d.Roster()
	d.apply(noon, &protocol.Record{Entry: entryOf(1, "new", 1000)}, idOf(1), &protocol.Out{})
	var changed []*protocol.Member
	for _, m := range d.Roster().Diff(old) {
		changed = append(changed, m)
	}
	if len(changed) != 1 || !changed[0].Unique {
		t.Errorf("%d members differ, want only the new one, with a name of its own", len(changed))
	}
}

func TestThePauseGrowsWithTheClusterUnlessHalfOfItIsDown(t *testing.T) {
	d := newDirectory(idOf(0), nil)
	for down, want := range []time.Duration{101 * pausePerMember, pausePerMember, 0} {
		for n := 1; n <= 100; n++ {
			rec := protocol.Record{Entry: entryOf(n, idOf(n).Short(), 1000)}
			if n <= 50*down {
				rec.Down = 1000
			}
			d.apply(noon, &rec, idOf(1), &protocol.Out{})
		}
		if got := d.Roster().Pause; got != want {
			t.Errorf("with %d members down the pause is %v, want %v", 50*down, got, want)
		}
	}
}

// takeChanges waits for the next report to applications, and returns the kinds of all reported changes.
func (c *checker) takeChanges() (kinds []protocol.ChangeKind) {
	c.run(c.d.cfg.NotifyAfter)
	for _, report := range take[protocol.MembersChanged](c) {
		for _, change := range report.Changes {
			kinds = append(kinds, change.Kind)
		}
	}
	return kinds
}

func TestEachChangeOfAMemberIsReportedOnce(t *testing.T) {
	c := linkedChecker(t, 4)
	want := func(kinds ...protocol.ChangeKind) {
		t.Helper()
		c.expect(fmt.Sprintf("it reports %v", kinds), slices.Equal(c.takeChanges(), kinds))
	}
	c.receive(member(5))
	want(protocol.ChangeUp)
	c.receive(member(5, updated))
	want(protocol.ChangeUpdated)
	c.addOpinion(2, 5, true)
	want(protocol.ChangeSuspect)
	c.addOpinion(3, 5, false)
	want(protocol.ChangeUnsuspect)
	c.receive(member(6, named("m5")))
	want()
	c.receive(member(5, asLeft))
	want(protocol.ChangeLeft, protocol.ChangeUp)
	c.receive(member(0, c.asSelf, asDown))
	want(protocol.ChangeUpdated)
	c.receive(member(1, returned(1))) // only other nodes had it as down
	want(protocol.ChangeUpdated)
	c.receive(member(6, named("m5"), asDown))
	c.receive(member(6, named("m5"), returned(1)))
	want(protocol.ChangeDown, protocol.ChangeUp)
	c.receive(member(2, returned(1), asLeft))
	want(protocol.ChangeLeft)
}

func TestAMemberThatIsDownKeepsTheNamesOfItsAccusers(t *testing.T) {
	c := linkedChecker(t, 4)
	c.addOpinion(2, 1, true)
	c.addOpinion(3, 1, true)
	c.receive(member(1, asDown))
	c.receive(member(1, updated, asDown))
	why := c.d.Member(idOf(1)).Why
	c.expect("both are named", strings.Contains(why, "m2") && strings.Contains(why, "m3"))
	c.expect("the inquiry has ended", c.d.inquiries.Len() == 0)
}

func TestTheRosterOfAStrainedNodeSaysThatItMayBeBehind(t *testing.T) {
	c := linkedChecker(t, 4)
	c.strain()
	c.receive(member(5))
	c.expect("it is behind", c.d.Roster().IsBehind)
}

func TestASecondProcessBecomesTheFirstWhenItsPredecessorEnds(t *testing.T) {
	c := linkedChecker(t, 3)
	c.receive(protocol.Record{Entry: entryOf(5, "m1", 2000)})
	c.expect("it is second", c.d.Roster().Get(idOf(5)).Second)
	c.receive(member(1, asDown))
	c.expect("it is first", !c.d.Roster().Get(idOf(5)).Second)
	c.receive(member(1, returned(1)))
	c.expect("a member that has returned no longer counts as down", len(c.d.downs) == 0)
}
