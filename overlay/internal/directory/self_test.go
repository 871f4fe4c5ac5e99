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
