package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/internal/overload"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestAnIdleClusterIsQuiet(t *testing.T) {
	quick.SkipHeavy(t)
	w := startSettled(t, 1, 20)
	w.Run(40 * time.Second)
	w.Report = NewReport()
	w.Run(time.Minute)
	ends := 0
	for _, n := range w.Nodes {
		ends += len(n.core.Active())
	}
	if pings := float64(w.Report.Messages["ping"]) / 60 / float64(ends/2); pings > 1.3 { // two without turns
		t.Errorf("each link has %.2f pings in a second", pings)
	}
	dials := w.Report.Dials[protocol.LinkPool.String()] + w.Report.Dials[protocol.LinkProbe.String()]
	if dials > 3*len(w.Nodes) {
		t.Errorf("%d nodes have opened %d connections in a minute", len(w.Nodes), dials)
	}
}

// Roles rely on the lower bound.
func TestAnIdleClusterNoticesAHangAfterFourToSixSeconds(t *testing.T) {
	forSeeds(t, 20, func(t *testing.T, seed uint64) {
		w := startSettled(t, seed, 4+int(seed)%8)
		w.Run(10*time.Second + time.Duration(seed)*437*time.Millisecond)
		hung := w.Nodes[1]
		w.Pause(hung)
		w.Run(4*time.Second - 10*time.Millisecond)
		for _, n := range w.Nodes {
			if n.core.Member(hung.ID).Status == protocol.StatusDown {
				t.Errorf("seed %d: the member is down too soon", seed)
			}
		}
		waitFor(t, w, 2*time.Second, func() string { return allSee(w, hung, false) })
	})
}

func TestAnIdleClusterNoticesAnOverloadButNotASinglePause(t *testing.T) {
	w := startSettled(t, 1, 12)
	isCalm := func(n *Node) bool { return n.core.Stats().Overload == overload.None }
	w.Run(10 * time.Second)
	w.Pause(w.Nodes[1])
	w.Run(2 * time.Second)
	w.Resume(w.Nodes[1])
	for range 150 {
		w.Run(100 * time.Millisecond)
		if slices.ContainsFunc(w.Nodes, func(n *Node) bool { return !isCalm(n) }) {
			t.Fatal("a single pause counts as an overload")
		}
	}
	for _, n := range w.Nodes {
		w.Lag(n, 200*time.Millisecond)
	}
	w.Run(4 * time.Second)
	if slices.ContainsFunc(w.Nodes, isCalm) {
		t.Error("a node has not noticed that all others are late")
	}
}

func TestTurnsOfPingsTakeNoTimeFromShortCalls(t *testing.T) {
	w := startLean(t, 1, 4, 0)
	for n := range 20 {
		call := w.Nodes[1].Ask(protocol.Selector{}, 14*time.Millisecond, 32, 0)
		w.Run(2500 * time.Millisecond)
		if repliedBut(call, nil) != "" {
			t.Errorf("call %d has the results %v", n, call.Verdicts())
		}
	}
}

func TestAnIdleClusterAnnouncesBeaconsTogetherWithPings(t *testing.T) {
	w := startSettled(t, 1, 12)
	w.Run(30 * time.Second)
	shared, alone, components := 0, 0, 0
	for _, n := range w.Nodes {
		var pingedAt time.Duration
		n.Tap = func(m protocol.Message) {
			switch m := m.(type) {
			case protocol.Ping:
				pingedAt = w.Now()
			case protocol.Pong:
				pingedAt = w.Now()
				c, _ := n.find(w.input.(protocol.Received).Link)
				if c.kind == protocol.LinkOverlay && !m.Component.IsZero() {
					components++
				}
			case protocol.IHave:
				if pingedAt == w.Now() {
					shared++
				} else {
					alone++
				}
			default:
			}
		}
	}
	w.Run(30 * time.Second)
	if shared == 0 || alone > shared/20 {
		t.Errorf("%d announcements were sent with a ping or a pong, and %d alone", shared, alone)
	}
	if components > 0 {
		t.Errorf("%d pongs have named the component to a peer", components)
	}
}
