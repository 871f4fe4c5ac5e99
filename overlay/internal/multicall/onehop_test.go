package multicall

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/internal/overload"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestFrequentCallsGoInOneHop(t *testing.T) {
	const n = 40
	w := newWorld(t, 11, n)
	w.connectRandomly(5)
	for range 12 {
		ref := w.ask(0, allNodes, []byte("x"), time.Second)
		w.run(50 * time.Millisecond)
		if got := count(w.settled(0, ref)); got[protocol.Replied] != n {
			t.Fatalf("verdicts %v", got)
		}
	}
	if w.sent["KeepOpen"] == 0 || w.sent["KeepOpen"] > n {
		t.Fatalf("%d links asked for, want at most one to each", w.sent["KeepOpen"])
	}
	clear(w.sent)
	ref := w.ask(0, allNodes, []byte("x"), time.Second)
	w.run(50 * time.Millisecond)
	if got := count(w.settled(0, ref)); got[protocol.Replied] != n {
		t.Fatalf("verdicts %v", got)
	}
	if w.sent["Call"] != n-1 || w.sent["Echo"] != n-1 || w.sent["CallAccepted"] != 0 || w.sent["KeepOpen"] != 0 {
		t.Fatalf("messages %v, want %d Call and %d Echo", w.sent, n-1, n-1)
	}
}

func TestAfterOneCallTheNextGoesInOneHop(t *testing.T) {
	const n = 40
	w := newWorld(t, 12, n)
	w.connectRandomly(5)
	ref := w.ask(0, allNodes, nil, time.Second)
	w.run(400 * time.Millisecond)
	w.settled(0, ref)
	during := w.sent["KeepOpen"]
	w.run(200 * time.Millisecond)
	if during != 0 || w.sent["KeepOpen"] != 8 {
		t.Fatalf("%d links asked for during the call, %d soon after it; want 0 and 8", during, w.sent["KeepOpen"])
	}
	w.run(time.Minute)
	clear(w.sent)
	ref = w.ask(0, allNodes, nil, time.Second)
	w.run(time.Second)
	w.settled(0, ref)
	if w.sent["Call"] != n-1 || w.sent["KeepOpen"] != 0 {
		t.Fatalf("messages %v, want %d Call", w.sent, n-1)
	}
}

func TestARareCallerReplacesALostLinkOnce(t *testing.T) {
	w := newWorld(t, 12, 12)
	w.connectRandomly(4)
	w.ask(0, allNodes, nil, time.Second)
	w.run(5 * time.Second)
	w.ask(0, allNodes, nil, time.Second)
	w.run(time.Minute)
	lost := slices.MinFunc(slices.Collect(maps.Keys(w.nodes[0].pools)), peer.ID.Compare)
	for _, want := range []int{1, 0} {
		clear(w.sent)
		w.cut(w.nodes[0].pools[lost])
		w.run(5 * time.Second)
		if w.sent["KeepOpen"] != want {
			t.Errorf("%d links asked for, want %d", w.sent["KeepOpen"], want)
		}
	}
}

func TestOccasionalCallsToManyNodesOpenNoConnections(t *testing.T) {
	w := newWorld(t, 12, 70)
	w.connectRandomly(5)
	for range 6 {
		ref := w.ask(0, allNodes, nil, time.Second)
		w.run(4 * time.Second)
		w.settled(0, ref)
	}
	if w.sent["KeepOpen"] != 0 {
		t.Fatalf("%d links asked for by a caller that asks every 4 s", w.sent["KeepOpen"])
	}
}

func TestInALargeClusterNoConnectionsAreOpened(t *testing.T) {
	w := newWorld(t, 13, 150)
	w.connectRandomly(5)
	for range 8 {
		ref := w.ask(0, allNodes, nil, time.Second)
		w.run(100 * time.Millisecond)
		w.settled(0, ref)
	}
	if w.sent["KeepOpen"] != 0 {
		t.Fatal("links were asked for beyond StarMax")
	}
}

// Crashes, broken links and pauses during a call in one hop leave one correct verdict for each target.
func TestRandomFaultsDuringACallInOneHop(t *testing.T) {
	widened := uint64(0)
	for seed := range quick.Seeds(300) {
		w := newWorld(t, seed, 14)
		w.connectRandomly(4)
		for i := 1; i < 14; i++ {
			w.pool(w.nodes[0], w.nodes[i])
		}
		for range 1 + w.rng.IntN(4) {
			w.drawFault()
		}
		ref := w.ask(0, allNodes, nil, 2*time.Second)
		if got := w.nodes[0].calls.Stats().Caller.OneHop; got != 1 {
			t.Fatalf("seed %d: it was no star", seed)
		}
		w.run(5 * time.Second)
		w.settled(0, ref)
		widened += w.nodes[0].calls.Stats().Caller.Widened
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
	if widened == 0 && !testing.Short() {
		t.Error("no star became a wave: these faults do not test it")
	}
}

func TestAboveDirectMaxACallKeepsNoPooledLinkOpen(t *testing.T) {
	for limit, want := range map[int]string{1: "Call>1", 2: "Call>1 Call>1002"} {
		s := newSingle(t, 3, func(c *Config) { c.Caller.DirectMax = limit })
		s.linked(1)
		s.calls.PoolUp(s.pooled(2), nodeID(2))
		callAll(s)
		s.want(want)
	}
}

// withoutLinkTo returns 30 nodes, of which the first has a connection to all but the returned ones.
func withoutLinkTo(t *testing.T, count int) (*world, []*node) {
	t.Helper()
	w := linkedToAll(t, 30)
	rest := w.pooledNodes()[:count]
	for _, n := range rest {
		w.cut(w.nodes[0].pools[n.id])
	}
	w.run(100 * time.Millisecond)
	return w, rest
}

func TestNewMembersAreAskedWithoutRelays(t *testing.T) {
	w, _ := withoutLinkTo(t, 5)
	w.wantReplies(allNodes, 30)
	if w.sent["Call"] != 24 || w.sent["Ask"] != 5 {
		t.Errorf("messages %v, want one request for each target", w.sent)
	}
}

func TestALateMemberCausesNoFlood(t *testing.T) {
	w := linkedToAll(t, 30)
	late := slices.Index(w.nodes, w.pooledNodes()[0])
	w.nodes[late].paused = true
	w.at(900*time.Millisecond, func() { w.resume(late) })
	w.wantReplies(allNodes, 30)
	if w.sent["Call"] != 29 {
		t.Errorf("messages %v, want no relayed copy", w.sent)
	}
}

func TestAMemberThatAcceptsNoConnectionReplies(t *testing.T) {
	for _, level := range []overload.Level{{}, {Score: 3}, {IsStrained: true}} {
		w, rest := withoutLinkTo(t, 1)
		rest[0].refuses = true
		w.nodes[0].calls.SetLevel(level)
		w.wantReplies(allNodes, 30)
		w.wantReplies(allNodes, 30)
		if level == (overload.Level{}) && w.sent["Ask"] > 0 {
			t.Error("the second call waits for a connection again")
		}
	}
}

func TestAShortCallDoesNotWaitForAConnection(t *testing.T) {
	w, _ := withoutLinkTo(t, 1)
	ref := w.ask(0, allNodes, nil, 200*time.Millisecond)
	w.run(time.Second)
	if got := count(w.settled(0, ref)); got[protocol.Replied] != 30 || w.sent["Ask"] > 0 {
		t.Errorf("verdicts %v, messages %v", got, w.sent)
	}
}

func TestAnOverloadedCallerOpensFewConnectionsForEachRelayedCall(t *testing.T) {
	w := newWorld(t, 11, 70)
	w.connectRandomly(5)
	w.nodes[0].calls.SetLevel(overload.Level{IsStrained: true})
	for range 20 {
		clear(w.sent)
		w.ask(0, allNodes, nil, 30*time.Second)
		w.run(100 * time.Millisecond)
		if w.sent["KeepOpen"] > 3 {
			t.Fatalf("a call opens %d connections", w.sent["KeepOpen"])
		}
	}
	if w.nodes[0].calls.Stats().Caller.OneHop == 0 {
		t.Error("the caller stays on relays")
	}
}

func TestACallerAsksNoMoreUnlinkedTargetsThanItHasConnections(t *testing.T) {
	for pooled, asks := range map[int]int{4: 0, 5: 5} {
		s := newSingle(t, 2+pooled+5)
		s.linked(1)
		for i := range pooled {
			s.calls.PoolUp(s.pooled(2+i), nodeID(2+i))
		}
		callAll(s)
		if got := len(outputs[protocol.Ask](s)); got != asks {
			t.Errorf("with %d connections, the caller asks %d of 5 unlinked targets, want %d", pooled, got, asks)
		}
	}
}
