package directory

import (
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// eachSeed runs a test with several seeds.
func eachSeed(t *testing.T, test func(t *testing.T, seed uint64)) {
	t.Helper()
	for seed := range quick.Seeds(2) {
		test(t, seed)
	}
}

func TestAllNodesKnowEachOtherWithin3s(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		cl := newCluster(t, seed, 64, regular(seed, 64, 5), nil)
		t.Logf("seed %d: all nodes know each other after %v", seed, cl.settle(3*time.Second))
		cl.checkSums()
		cl.run(2 * time.Second)
		clear(cl.sent)
		cl.run(20 * time.Second)
		total := 0
		for _, n := range cl.sent {
			total += n
		}
		perNode := float64(total) / 64 / 20
		t.Logf("seed %d: %.1f messages per second and node: %v", seed, perNode, cl.sent)
		if perNode > 15 {
			t.Errorf("each node sends %.1f messages per second, want at most 15", perNode)
		}
		for _, n := range cl.nodes {
			for _, c := range n.changes {
				if c.Kind != protocol.ChangeUp && c.Kind != protocol.ChangeUpdated {
					t.Fatalf("node %d reported %v of %s", n.i, c.Kind, c.Member.Entry.Name)
				}
			}
		}
	})
}

func TestAKilledNodeIsDownOnAllNodesWithin1500ms(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		cl := settledCluster(t, seed)
		victim := cl.nodes[seed]
		cl.kill(victim)
		took := cl.runUntil(1500*time.Millisecond, func() bool { return cl.allSee(victim, protocol.StatusDown) })
		t.Logf("seed %d: %v", seed, took)
		cl.run(5 * time.Second)
		for _, n := range cl.nodes {
			if n != victim && (n.reports(victim.id, protocol.ChangeDown) != 1 || n.d.living != 63) {
				t.Fatalf("node %d reported the member down %d times, and knows %d living members", n.i, n.reports(victim.id, protocol.ChangeDown), n.d.living)
			}
		}
		cl.checkSums()
	})
}

func TestAStoppedNodeIsDownOnAllNodesWithin6s(t *testing.T) {
	for _, size := range []int{2, 3, 4, 6, 16, 64} {
		eachSeed(t, func(t *testing.T, seed uint64) {
			edges := mesh(size)
			if size > 6 {
				edges = regular(seed, size, 5)
			}
			cl := newCluster(t, seed, size, edges, nil)
			cl.settle(5 * time.Second)
			cl.run(3*time.Second + time.Duration(cl.rng.Int64N(int64(time.Second))))
			if size > crowdMin {
				cl.run(joinFor)
			}
			victim := cl.nodes[seed%uint64(size)]
			cl.stop(victim)
			took := cl.runUntil(6*time.Second, func() bool { return cl.allSee(victim, protocol.StatusDown) })
			t.Logf("%d nodes, seed %d: %v", size, seed, took)
		})
	}
}

func TestTheLastNodeNoticesEachCrashWithin1500ms(t *testing.T) {
	for _, size := range []int{3, 4, 5} {
		cl := newCluster(t, 1, size, mesh(size), nil)
		cl.settle(5 * time.Second)
		for _, victim := range cl.nodes[1:] {
			cl.run(time.Second)
			cl.kill(victim)
			took := cl.runUntil(1500*time.Millisecond, func() bool { return cl.allSee(victim, protocol.StatusDown) })
			t.Logf("%d nodes, node %d: %v", size, victim.i, took)
		}
	}
}

// The earlier processes of a node do not delay the detection of the next failure.
func TestANodeThatWasRestartedIsDownAsFastAsBefore(t *testing.T) {
	for _, size := range []int{2, 3, 4} {
		cl := newCluster(t, 1, size, mesh(size), nil)
		cl.settle(5 * time.Second)
		victim := cl.nodes[size-1]
		for range 3 {
			cl.kill(victim)
			took := cl.runUntil(1500*time.Millisecond, func() bool { return cl.allSee(victim, protocol.StatusDown) })
			t.Logf("%d nodes, killed: %v", size, took)
			victim = cl.start(idOf(100+len(cl.nodes)), victim.d.Self().Name)
			for i := range size - 1 {
				cl.edges = append(cl.edges, [2]int{i, victim.i})
			}
			cl.settle(5 * time.Second)
			cl.run(time.Second)
		}
		cl.stop(victim)
		took := cl.runUntil(6*time.Second, func() bool { return cl.allSee(victim, protocol.StatusDown) })
		t.Logf("%d nodes, stopped: %v", size, took)
	}
}

func TestAResumedNodeReturnsAndAccusesNoMember(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		for _, pause := range []time.Duration{time.Second, 3 * time.Second, 10 * time.Second, 120 * time.Second} {
			cl := settledCluster(t, seed)
			victim := cl.nodes[seed]
			before := victim.d.Self().Incarnation
			cl.stop(victim)
			cl.run(pause)
			down := cl.wasDeclaredDown(victim)
			if want := pause > 6*time.Second; down != want {
				t.Fatalf("after %v down: %v, want %v", pause, down, want)
			}
			opinions := victim.d.counter
			cl.resume(victim)
			took := cl.settle(5 * time.Second)
			t.Logf("seed %d: stopped for %v, it returned after %v", seed, pause, took)
			cl.run(10 * time.Second)
			if victim.d.counter != opinions {
				t.Errorf("stopped for %v, it accused a member after it was resumed", pause)
			}
			want := before
			if down {
				want++
			}
			if got := victim.d.Self().Incarnation; got != want {
				t.Errorf("stopped for %v, it returned with incarnation + %d, want + %d", pause, got-before, want-before)
			}
			for _, n := range cl.nodes {
				if n != victim && cl.wasDeclaredDown(n) {
					t.Errorf("node %d was declared down", n.i)
				}
				downs := 0
				if down && n != victim {
					downs = 1
				}
				if n.reports(victim.id, protocol.ChangeDown) != downs || n.reports(victim.id, protocol.ChangeUp) != downs+1 {
					t.Errorf("node %d reported the member down %d times and up %d times", n.i, n.reports(victim.id, protocol.ChangeDown), n.reports(victim.id, protocol.ChangeUp))
				}
			}
			cl.checkSums()
		}
	})
}

func TestAllNodesHaveEqualDirectoriesAfterAPartition(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		cl := settledCluster(t, seed)
		left := func(n *node) bool { return n.i < 32 }
		cl.drop = func(a, b *node) bool { return left(a) != left(b) }
		took := cl.runUntil(30*time.Second, func() bool {
			for _, n := range cl.nodes {
				if n.d.living != 32 {
					return false
				}
			}
			return true
		})
		t.Logf("seed %d: each half is alone in its view after %v", seed, took)
		cl.run(60*time.Second - took)
		cl.drop = never
		t.Logf("seed %d: equal %v after the end of the partition", seed, cl.settle(5*time.Second))
		cl.checkSums()
	})
}

func TestOneBadLinkDeclaresNoMemberDown(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		for _, kind := range []string{"lost", "reset"} {
			cl := settledCluster(t, seed)
			bad := func(a, b *node) bool {
				e := cl.edges[seed]
				return (a.i == e[0] && b.i == e[1]) || (a.i == e[1] && b.i == e[0])
			}
			if kind == "lost" {
				cl.drop = bad
			} else {
				cl.refuse(bad)
			}
			cl.run(60 * time.Second)
			for _, n := range cl.nodes {
				if cl.wasDeclaredDown(n) {
					t.Errorf("messages are %s: node %d was declared down", kind, n.i)
				}
				if n.d.living != 64 {
					t.Errorf("messages are %s: node %d knows %d living members", kind, n.i, n.d.living)
				}
			}
		}
	})
}

func TestADisconnectedNodeDeclaresNoMemberDownForAMinute(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		cl := settledCluster(t, seed)
		alone := cl.nodes[seed]
		cl.drop = func(a, b *node) bool { return a == alone || b == alone }
		cl.runUntil(6*time.Second, func() bool { return cl.allSee(alone, protocol.StatusDown) })
		cl.run(55 * time.Second)
		if got := alone.d.living; got != 64 {
			t.Fatalf("disconnected for a minute, it knows %d living members, want 64", got)
		}
		cl.drop = never
		t.Logf("seed %d: it returned after %v", seed, cl.settle(5*time.Second))
		for _, n := range cl.nodes {
			if n != alone && cl.wasDeclaredDown(n) {
				t.Errorf("node %d was declared down", n.i)
			}
		}
		cl.checkSums()
	})
}

func TestADisconnectedNodeDeclaresAllOthersDownInTheEnd(t *testing.T) {
	cl := newCluster(t, 1, 8, mesh(8), nil)
	cl.settle(5 * time.Second)
	alone := cl.nodes[0]
	cl.drop = func(a, b *node) bool { return a == alone || b == alone }
	cl.run(60 * time.Second)
	if alone.d.living != 8 {
		t.Fatalf("it knows %d living members after a minute, want 8", alone.d.living)
	}
	took := cl.runUntil(180*time.Second, func() bool { return alone.d.living == 1 })
	t.Logf("alone in its view %v later", took)
	cl.drop = never
	cl.settle(10 * time.Second)
}

func TestAMemberThatGoesDownWithAllItsPeersIsDetected(t *testing.T) {
	eachSeed(t, func(t *testing.T, seed uint64) {
		cl := settledCluster(t, seed)
		victim := cl.nodes[seed]
		gone := []*node{victim}
		for _, c := range victim.list() {
			if c.kind == protocol.LinkOverlay {
				gone = append(gone, c.far(victim))
			}
		}
		for _, n := range gone {
			cl.kill(n)
		}
		took := cl.runUntil(10*time.Second, func() bool {
			for _, n := range gone {
				if !cl.allSee(n, protocol.StatusDown) {
					return false
				}
			}
			return true
		})
		t.Logf("seed %d: all %d are down on all nodes after %v", seed, len(gone), took)
		cl.run(5 * time.Second)
		cl.checkSums()
	})
}

func TestTheEndOfHalfOfAllNodesIsDetectedWithin15s(t *testing.T) {
	cl := settledCluster(t, 3)
	for _, n := range cl.nodes[:32] {
		cl.kill(n)
	}
	took := cl.runUntil(15*time.Second, func() bool {
		for _, n := range cl.nodes[32:] {
			if n.d.living != 32 {
				return false
			}
		}
		return true
	})
	t.Logf("32 of 64 nodes are down on all others after %v", took)
}

func TestAMemberThatHasLeftDoesNotReturn(t *testing.T) {
	cl := settledCluster(t, 5)
	leaver := cl.nodes[9]
	before := leaver.d.self.export()
	cl.leave(leaver)
	took := cl.runUntil(time.Second, func() bool { return cl.allSee(leaver, protocol.StatusLeft) })
	t.Logf("all nodes know it after %v", took)
	cl.run(20 * time.Second)
	for _, n := range cl.nodes {
		if n == leaver {
			continue
		}
		if n.reports(leaver.id, protocol.ChangeLeft) != 1 || n.reports(leaver.id, protocol.ChangeSuspect) != 0 || n.reports(leaver.id, protocol.ChangeDown) != 0 {
			t.Fatalf("node %d reported %+v", n.i, n.changes)
		}
		// A higher incarnation does not restore it.
		e := *before.Entry
		e.Incarnation, e.Version = e.Incarnation+1, 1
		cl.step(n, func(out *protocol.Out) {
			n.d.Delivered(cl.now, leaver.id, protocol.DirectoryBody{Records: []protocol.Record{{Entry: &e}}}, out)
		})
		if n.status(leaver) != protocol.StatusLeft {
			t.Fatalf("on node %d its status is %v", n.i, n.status(leaver))
		}
	}
}

func TestAPauseOfTwelveHoursEndsTheProcess(t *testing.T) {
	cl := newCluster(t, 1, 6, mesh(6), nil)
	cl.settle(5 * time.Second)
	cl.stop(cl.nodes[0])
	cl.run(time.Minute)
	var out protocol.Out
	cl.nodes[0].d.Wake(cl.now.Add(12*time.Hour), &out)
	if f, ok := out.List[0].(protocol.Fatal); !ok || len(out.List) != 1 || !strings.HasPrefix(f.Why, "paused for too long") {
		t.Fatalf("outputs %v, want Fatal", out.List)
	}
	if !cl.nodes[0].d.Deadline().IsZero() || len(cl.nodes[0].d.Roster().Members) != 1 {
		t.Fatal("the member list is not empty after Fatal")
	}
}
