package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// TestHalvesThatWereCutApartAreOneWithinAMinute: after a partition, both halves become one cluster again. Discovery either
// still names all nodes, or each half knows only itself ("remembered"). Then the nodes must remember the others. This must not
// take longer after a longer partition.
func TestHalvesThatWereCutApartAreOneWithinAMinute(t *testing.T) {
	quick.SkipHeavy(t)
	for _, tt := range []struct {
		name       string
		nodes      int
		discovered bool
		cut        time.Duration
	}{
		{"50 and 50, discovered", 100, true, 2 * time.Minute},
		{"50 and 50, remembered", 100, false, 2 * time.Minute},
		{"4 and 4, remembered", 8, false, 2 * time.Minute},
		{"4 and 4, remembered for long", 8, false, 20 * time.Minute},
		{"20 and 20, remembered for long", 40, false, 20 * time.Minute},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if testing.Short() && tt.nodes > 8 {
				t.Skip("only the small clusters with -short")
			}
			forSeeds(t, 2, func(t *testing.T, seed uint64) {
				w := startSettled(t, seed, tt.nodes)
				left, right := w.Nodes[:tt.nodes/2], w.Nodes[tt.nodes/2:]
				if tt.discovered {
					discover(w.Nodes, w.Nodes)
				} else {
					discover(left, left)
					discover(right, right)
				}
				w.Partition(left)
				w.Run(tt.cut)
				mustBeValid(t, w)
				for _, half := range [][]*Node{left, right} {
					if problem := w.SettledAmong(half); problem != "" {
						t.Fatalf("seed %d: at the end of the partition: %s", seed, problem)
					}
				}
				w.Heal(left)
				t.Logf("seed %d: one cluster %v after the partition", seed, waitFor(t, w, time.Minute, w.Settled))
			})
		})
	}
}

// TestTheLastBroadcastBeforeTheEndOfAPartitionIsReportedAsMissing: the origin sends nothing after it, and the other half cannot receive
// it any more.
func TestTheLastBroadcastBeforeTheEndOfAPartitionIsReportedAsMissing(t *testing.T) {
	quick.SkipHeavy(t)
	forSeeds(t, 5, func(t *testing.T, seed uint64) {
		w := startSettled(t, seed, 8)
		discover(w.Nodes, w.Nodes)
		left, right := w.Nodes[:4], w.Nodes[4:]
		left[0].Publish("t", 10)
		w.Run(time.Second)
		w.Partition(left)
		w.Run(2 * time.Second)
		left[0].Publish("t", 10)
		w.Run(2 * time.Minute)
		if w.Report.Gaps > 0 {
			t.Fatalf("seed %d: %d gaps during the partition", seed, w.Report.Gaps)
		}
		w.Heal(left)
		// The halves probe each other at random times. Only then can a node learn what it has missed.
		met := waitFor(t, w, 30*time.Second, func() string {
			if !w.SeesUp(right[0], left[0]) {
				return "the halves have not met"
			}
			return ""
		})
		t.Logf("seed %d: met after %v, and reported %v later", seed, met, waitFor(t, w, 6*time.Second, func() string {
			if w.Report.Gaps < len(right) {
				return fmt.Sprintf("%d of %d nodes have reported a gap", w.Report.Gaps, len(right))
			}
			return ""
		}))
		w.Run(time.Minute)
		if w.Report.Gaps != len(right) {
			t.Errorf("seed %d: %d gaps on %d nodes", seed, w.Report.Gaps, len(right))
		}
	})
}

// discover gives nodes the addresses of others as the result of discovery.
func discover(nodes, others []*Node) {
	var addrs []string
	for _, n := range others {
		addrs = append(addrs, n.Addr())
	}
	for _, n := range nodes {
		n.Contacts(addrs...)
	}
}

// TestNoMemberIsDownOnItsOwnSideWhenAPartitionEnds: each side has reported the other one as down, and these
// reports cross when the sides meet. They come with the exchange of records, and after a short partition also as
// repeated broadcasts.
func TestNoMemberIsDownOnItsOwnSideWhenAPartitionEnds(t *testing.T) {
	quick.SkipHeavy(t)
	for _, tt := range []struct {
		nodes, cutOff int
		cut           time.Duration
	}{
		{3, 1, time.Minute},
		{4, 2, 7 * time.Second},
		{8, 4, 20 * time.Second},
		{8, 4, time.Minute},
		{30, 10, 25 * time.Second},
		{30, 10, time.Minute},
	} {
		t.Run(fmt.Sprintf("%d of %d for %v", tt.cutOff, tt.nodes, tt.cut), func(t *testing.T) {
			forSeeds(t, 3, func(t *testing.T, seed uint64) {
				w := startSettled(t, seed, tt.nodes)
				discover(w.Nodes, w.Nodes)
				left := w.Nodes[:tt.cutOff]
				w.Partition(left)
				w.Run(tt.cut)
				w.Heal(left)
				w.SetBehavior(Behavior{Slow: 1}) // so calls are open when their targets return
				var calls []*Call
				waitFor(t, w, time.Minute, func() string {
					mustBeUpAmong(t, w, left)
					mustBeUpAmong(t, w, w.Nodes[tt.cutOff:])
					if calls == nil || w.Now()-calls[len(calls)-1].began >= 200*time.Millisecond {
						calls = append(calls, w.Nodes[tt.nodes-1].Ask(protocol.Selector{}, time.Second, 16, 0))
					}
					return w.Settled()
				})
				w.Run(2 * time.Second)
				for _, call := range calls {
					for _, n := range w.Nodes[tt.cutOff:] {
						if v := call.Targets[n.ID]; v.Verdict != protocol.Replied && v.Verdict != protocol.TimedOut {
							t.Fatalf("seed %d: the result of %v is %v: %s", seed, n, v.Verdict, v.Reason)
						}
					}
				}
			})
		})
	}
}

// mustBeUpAmong fails the test if one of the nodes has another one as down.
func mustBeUpAmong(t *testing.T, w *World, nodes []*Node) {
	t.Helper()
	for _, n := range nodes {
		for _, other := range nodes {
			if m := n.core.Member(other.ID); m.Status == protocol.StatusDown {
				t.Fatalf("seed %d: at %v, %v has %v as down: %s", w.cfg.Seed, w.Now(), n, other, m.Why)
			}
		}
	}
}
