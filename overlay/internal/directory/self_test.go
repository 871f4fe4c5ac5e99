package directory

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestANewNodeThatLeavesPublishesNothing(t *testing.T) {
	d := New(Default(), protocol.Entry{ID: idOf(1), Name: "n"}, newDirectory(idOf(0), nil).rng, noon)
	var out protocol.Out
	d.NeighborUp(noon, 1, protocol.PeerInfo{ID: idOf(2)}, &out)
	d.Leave(noon, &out)
	_, later := wait(d, noon, 10*time.Second)
	for _, o := range append(out.List, later.List...) {
		if _, ok := o.(protocol.PublishRecords); ok {
			t.Fatalf("it published %v", o)
		}
	}
}

func TestANodeThatLeavesDoesNotCheckItsName(t *testing.T) {
	d := New(Default(), protocol.Entry{ID: idOf(1), Name: "n"}, newDirectory(idOf(0), nil).rng, noon)
	var out protocol.Out
	d.NeighborUp(noon, 1, protocol.PeerInfo{ID: idOf(2)}, &out)
	d.NameTaken(noon, protocol.PeerInfo{ID: idOf(3), Name: "n"}, &out)
	d.Leave(noon, &out)
	d.Wake(noon, &out)
	if at := d.Deadline(); !at.IsZero() && !at.After(noon) {
		t.Errorf("after Wake the deadline is still %v", at)
	}
}

// An accused node replies with a new entry (D4), and stays alive in its own view (D6).
func TestANodeRepliesToAccusations(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := newDirectory(idOf(0), nil)
		now := noon
		for range rapid.IntRange(1, 10).Draw(t, "steps") {
			was := *d.Self()
			accused := was
			rec := protocol.Record{Entry: &accused}
			down := rapid.Bool().Draw(t, "down")
			if down {
				rec.Down = accused.Incarnation
			} else {
				rec.Opinions = []protocol.Opinion{{
					Accused: accused.ID, Incarnation: accused.Incarnation, Version: accused.Version, Author: idOf(3), Counter: 1, Accuse: true,
				}}
			}
			d.Delivered(now, idOf(3), protocol.DirectoryBody{Records: []protocol.Record{rec}}, &protocol.Out{})
			is := d.Self()
			if down && is.Incarnation != was.Incarnation+1 {
				t.Fatalf("declared down with incarnation %d, it returned with %d", was.Incarnation, is.Incarnation)
			}
			if !down && (is.Incarnation != was.Incarnation || is.Version != was.Version+1) {
				t.Fatalf("accused with incarnation %d and version %d, it replied with incarnation %d and version %d", was.Incarnation, was.Version, is.Incarnation, is.Version)
			}
			if d.Member(idOf(0)).Status != protocol.StatusAlive {
				t.Fatal("it is not alive in its own view")
			}
			var out *protocol.Out
			now, out = wait(d, now, 100*time.Millisecond)
			if !slices.ContainsFunc(out.List, func(o protocol.Output) bool {
				p, ok := o.(protocol.PublishRecords)
				return ok && p.Records[0].Entry == is
			}) {
				t.Fatal("it did not publish its reply within 100 ms")
			}
		}
	})
}

func TestChangesOfTheNodeArePublishedTogetherAfter50To100ms(t *testing.T) {
	d := newDirectory(idOf(0), nil)
	now, _ := wait(d, noon, time.Second)
	began := now
	for i := range 10 {
		d.UpdateSelf(now, protocol.UpdateSelf{Zone: fmt.Sprint(i)}, &protocol.Out{})
		var out *protocol.Out
		if now, out = wait(d, now, 4*time.Millisecond); len(out.List) != 0 {
			t.Fatalf("outputs %v after %v", out.List, now.Sub(began))
		}
	}
	for now.Sub(began) < 50*time.Millisecond {
		var out *protocol.Out
		if now, out = wait(d, now, time.Millisecond); len(out.List) != 0 && now.Sub(began) < 50*time.Millisecond {
			t.Fatalf("outputs %v after %v", out.List, now.Sub(began))
		}
	}
	_, out := wait(d, now, 50*time.Millisecond)
	published := 0
	for _, o := range out.List {
		if p, ok := o.(protocol.PublishRecords); ok {
			published++
			if len(p.Records) != 1 || p.Records[0].Entry.Zone != "9" {
				t.Errorf("published %+v, want one record with the last change", p)
			}
		}
	}
	if published != 1 {
		t.Errorf("published %d times, want once", published)
	}
}

func TestOnlyARealChangeOfTheEntryIsPublished(t *testing.T) {
	c := linkedChecker(t, 3)
	for _, want := range []int{1, 0} {
		c.d.UpdateSelf(c.now, protocol.UpdateSelf{Draining: true}, &c.out)
		c.d.Readdress(c.now, []string{"b:1"}, &c.out)
		c.run(time.Second)
		c.expect("two changes make one broadcast", c.d.Self().Version == 3 && took[protocol.PublishRecords](c) == want)
	}
}

// Lifeguard, section IV-A: a node that must refute a report is probably slow.
func TestANodeRefutesEachAccusationOnceAndDoubtsItself(t *testing.T) {
	c := linkedChecker(t, 3)
	rec := member(0, c.asSelf)
	rec.Opinions = []protocol.Opinion{
		{Accused: idOf(0), Incarnation: rec.Entry.Incarnation, Version: 1, Author: idOf(1), Accuse: true},
	}
	c.receive(rec)
	c.receive(rec)
	c.expect("it has replied once", c.d.Self().Version == 2 && c.d.Level().Score == 1)
	c.receive(member(0, c.asSelf, asDown))
	c.receive(rec)
	c.expect("it has returned", c.d.Self().Version == 1 && c.d.Level().Score == 2 && c.d.self.down > 0)
}

func TestANodeOutbidsAForgedEntryWhereItCan(t *testing.T) {
	c := linkedChecker(t, 3)
	c.receive(member(0, c.asSelf, updated))
	c.receive(member(0, c.asSelf, asLeft))
	c.receive(member(0, c.asSelf, returned(1)))
	c.expect("it replies only to the higher version", c.d.Self().Version == 3)

	c.receive(member(0, c.asSelf, func(rec *protocol.Record) { rec.Entry.Version = versionMax }))
	c.expect("the next incarnation follows the last version", c.d.Self().Incarnation == c.d.Self().Started+1)
	c.receive(member(0, c.asSelf, returned(returnsMax-1), asDown))
	c.expect("it stops after the last incarnation", took[protocol.Fatal](c) == 1)
	c.from(2, protocol.Ping{})
	c.expect("it responds no more", took[protocol.Pong](c) == 0)
}

func TestAForgottenNodeTellsAllOthersThatItIsReadmitted(t *testing.T) {
	c := linkedChecker(t, 3)
	old := member(0, c.asSelf, asTombstone)
	c.receive(member(0, c.asSelf, asDown))
	c.receive(old)
	c.expect("an old tombstone is only noted",
		c.d.self.readmitted.Equal(c.now) && took[protocol.PublishRecords](c) == 0)

	c.run(time.Millisecond)
	c.receive(member(0, c.asSelf, asTombstone))
	c.expect("a current one is published", c.d.self.readmitted.Equal(c.now) && took[protocol.PublishRecords](c) == 1)
}

func TestANodeSignsEachOfItsStatements(t *testing.T) {
	c := linkedChecker(t, 1)
	var kinds []string
	c.d.cfg.Sign = func(s protocol.Statement) { kinds = append(kinds, fmt.Sprintf("%T", s)) }
	c.d.Readdress(c.now, nil, &c.out)
	c.link(1)
	c.breakLink(1)
	c.runFailing(2*time.Second, 2)
	c.expect("it signs three", fmt.Sprint(kinds) == "[*protocol.Entry *protocol.Opinion *protocol.Tombstone]")
}

// The clock of the new process is behind that of its predecessor.
func TestANewProcessStartsAfterTheLastIncarnationOfAForgottenPredecessor(t *testing.T) {
	c := startingChecker(t)
	ahead := c.d.Self().Started + 100
	last := protocol.Tombstone{ID: idOf(1), Name: "self", Started: ahead, Incarnation: ahead + 5}
	c.receive(protocol.Record{Tombstone: &last})
	c.d.received(c.now, &c.out)
	c.expect("its start is later", c.d.Self().Started == ahead+6)
}

// A hostile member invents a predecessor that starts far in the future. Outbidding it could leave no valid start.
func TestANewProcessIgnoresAPredecessorThatIsMoreThanAYearAhead(t *testing.T) {
	const day = 24 * time.Hour
	for ahead, outbids := range map[time.Duration]bool{364 * day: true, 366 * day: false} {
		c := startingChecker(t)
		started := uint64(c.now.Add(ahead).UnixMilli())
		last := protocol.Tombstone{ID: idOf(1), Name: "self", Started: started, Incarnation: started}
		c.receive(protocol.Record{Tombstone: &last})
		c.d.received(c.now, &c.out)
		c.expect("it starts later only within a year", c.d.HasName() && (c.d.Self().Started > started) == outbids)
	}
}
