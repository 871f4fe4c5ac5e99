package planner

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
)

// Each round takes a place among the open calls of the overlay, which refuses further ones. Here many slow calls wait
// for instances that return one after another.
func TestOverlappingRoundsFitIntoTheOverlay(t *testing.T) {
	const calls, overlayMax = 300, 2048
	const others = "b c d e f g h"
	d := newDriver()
	do := func(line string) { d.do(t, strings.Fields(line)) }
	do("members a " + others)
	do("rounds 1s")
	do("restart " + others)
	for range calls {
		do("call require=serving")
	}

	for name := range strings.FieldsSeq(others) {
		do("return " + name)
		do("wait 60ms")
	}
	if len(d.running) > overlayMax {
		t.Errorf("%d rounds run at once, want at most %d", len(d.running), overlayMax)
	}

	do("wait 5s")
	for _, c := range d.calls {
		if c.replied != 1+len(strings.Fields(others)) {
			t.Fatalf("call %d has %d replies, want one from each instance", c.Ref, c.replied)
		}
	}
}

// tell runs lines of a script, which semicolons separate.
func (d *driver) tell(t *testing.T, lines string) {
	t.Helper()
	for line := range strings.SplitSeq(lines, ";") {
		d.do(t, strings.Fields(line))
	}
}

func TestOnlyTheSecondRoundOfAMulticallWaitsForAnOverlap(t *testing.T) {
	d := newDriver()
	wantRounds := func(when string, multicall, abcast int) {
		t.Helper()
		if d.calls[0].plan.rounds != multicall || d.calls[1].plan.rounds != abcast {
			t.Errorf("%s, want %d and %d rounds:\n%s", when, multicall, abcast, &d.log)
		}
	}
	d.machine.overlaps = overlapsMax

	d.tell(t, "members a b; rounds 1s; restart b; call require=serving; abcast confirm=handler require=serving")
	d.tell(t, "return b; wait 100ms")
	wantRounds("at the limit", 1, 2)

	d.machine.overlaps -= overlapsMax
	d.tell(t, "wait 100ms")
	wantRounds("once there is room", 2, 2)

	d.tell(t, "wait 5s")
	if d.machine.overlaps != 0 {
		t.Errorf("%d overlaps are left after all calls", d.machine.overlaps)
	}
}

func TestSmallAbcastsCountTowardTheBytesThatWait(t *testing.T) {
	m := Machine{WaitingMax: 1000, waiting: slices.Repeat([]*Call{{}}, WaitingBytes/WaitingBytesMin+1)}

	if m.hasRoom() {
		t.Error("more abcasts wait than a client library sends without a confirmation")
	}
}

func TestARoundNamesNoMoreTargetsThanTheWireAllows(t *testing.T) {
	roster := &protocol.Roster{}
	for n := range protocol.MaxSelectIDs + 1 {
		e := &protocol.Entry{ID: peer.ID{byte(n >> 8), byte(n)}, Name: fmt.Sprint("node-", n)}
		roster.Members = append(roster.Members, &protocol.Member{Entry: e, Status: protocol.StatusAlive})
	}
	table := instances.Compare(epoch, roster, &instances.List{}, instances.NoRoll)
	s := &Situation{Now: epoch, Table: table, Stops: &instances.Stops{}}
	c := &Call{Timeout: time.Second, Rolling: &Rolling{Size: 100, IsPercent: true}, Started: epoch}
	c.Select(s, &protocol.StartCall{})

	var m Machine
	var sizes []int
	for _, out := range slices.Concat(m.Start(s, c), m.RoundDone(s, c)) {
		if r, isRound := out.(*Round); isRound {
			sizes = append(sizes, len(r.Start.Select.IDs))
		}
	}

	if want := []int{protocol.MaxSelectIDs, 1}; !slices.Equal(sizes, want) {
		t.Errorf("the rounds have %v targets, want %v", sizes, want)
	}
}

func TestACallThatIsCanceledBeforeItsListIsConfirmedStartsNoRound(t *testing.T) {
	d := newDriver()
	d.tell(t, "members a; list a b; call; return b")
	c := &d.calls[0].Call

	d.machine.Cancel(d.now, c)

	if out := d.machine.ListConfirmed(d.situation(), c, true); out != nil {
		t.Errorf("got %v, want no output", out)
	}
}

func TestARoundAfterTheDeadlineStillHasABudget(t *testing.T) {
	d := newDriver()
	d.tell(t, "members a b; call batch=1 pause=1s total=3s; wait 100ms")
	d.now = d.now.Add(time.Minute) // the sidecar was paused

	out := d.machine.Wake(d.situation(), &d.calls[0].Call)

	if r, isRound := out[0].(*Round); !isRound || r.Start.Budget != time.Nanosecond {
		t.Errorf("got %+v, want a round with the least budget", out[0])
	}
}

func TestARoundAfterAWaitThatHasOverrunStillHasABudget(t *testing.T) {
	d := newDriver()
	d.tell(t, "members a; list a b; call; wait 100ms; return b")
	d.now = d.now.Add(time.Minute) // the sidecar was paused

	out := d.machine.Wake(d.situation(), &d.calls[0].Call)

	if r, isRound := out[0].(*Round); !isRound || r.Start.Budget != time.Nanosecond {
		t.Errorf("got %+v, want a round with the least budget", out[0])
	}
}

// A moment after the selection, the list replaces the pod b by a new one, whose application has not begun to serve.
func TestTheRecordOfAnEarlierPodDoesNotShowThatTheNextOneServes(t *testing.T) {
	d := newDriver()
	d.list.IsWhole = true
	d.tell(t, "members a b; ready a b; call require=serving; join b")
	d.record("b", func(r *instances.Record) { r.Key = "the next b" })

	j := d.calls[0].Judge(d.situation(), new(d.process("b").respond(false)))

	if want := (Judgment{State: instances.Starting, IsExcused: true}); j != want {
		t.Errorf("got %+v, want %+v", j, want)
	}
}
