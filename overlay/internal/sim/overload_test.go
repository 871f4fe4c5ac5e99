package sim

import (
	"flag"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/internal/overload"
	"github.com/starlingmesh/starling/overlay/protocol"
)

var (
	massNodes = flag.Int("mass", 60, "number of nodes that start together on too few cores")
	massCores = flag.Float64("cores", 0.6, "number of cores that these nodes share")
)

// startOverloaded starts nodes 20 ms apart on shared cores.
func startOverloaded(seed uint64) *World {
	w := New(LAN(seed))
	cpu := &CPU{Cores: *massCores}
	var contacts []string
	for range *massNodes {
		n := w.StartOn(w.AddHost(""))
		n.RunOn(cpu)
		if len(contacts) < 3 {
			contacts = append(contacts, n.Addr())
		}
		n.Contacts(contacts...)
		w.Run(20 * time.Millisecond)
	}
	return w
}

// TestAnOverloadedClusterSettlesByItself: the cores carry the formed cluster, but not its start and the work of false
// suspicions together.
func TestAnOverloadedClusterSettlesByItself(t *testing.T) {
	quick.SkipHeavy(t)
	forSeeds(t, 2, func(t *testing.T, seed uint64) {
		w := startOverloaded(seed)
		took := waitFor(t, w, 90*time.Second, func() string {
			w.Run(time.Second) // the check takes long
			return w.OneCluster(w.Nodes)
		})
		downs := 0
		for _, n := range w.Nodes {
			downs += int(n.core.Self().Incarnation - n.core.Self().Started)
		}
		t.Logf("seed %d: one cluster after %v; running members were declared down %d times", seed, took, downs)
		if downs > 5 { // the seeds 1 to 10 have 0 to 3
			t.Errorf("seed %d: running members were declared down %d times", seed, downs)
		}
	})
}

func TestAnOverloadedClusterStillNoticesADeadMember(t *testing.T) {
	for _, tt := range []struct {
		name   string
		fail   func(*World, *Node)
		within time.Duration
	}{
		{"killed", (*World).Crash, 10 * time.Second},
		{"without power", (*World).PowerOff, time.Minute},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := startSettled(t, 1, 12)
			for _, n := range w.Nodes {
				w.Slow(n, 40*time.Millisecond)
			}
			w.Run(20 * time.Second)
			tt.fail(w, w.Nodes[5])
			t.Log(waitFor(t, w, tt.within, func() string { return allSee(w, w.Nodes[5], false) }))
		})
	}
}

// TestAnOutageDoesNotFeedItself: the cores carry the cluster and its calls, but not a second copy of each late message.
func TestAnOutageDoesNotFeedItself(t *testing.T) {
	quick.SkipHeavy(t)
	forSeeds(t, 2, func(t *testing.T, seed uint64) {
		w := startSettled(t, seed, 60)
		callFor := func(seconds int) (calls []*Call) {
			for i := range 3 * seconds {
				calls = append(calls, w.Nodes[i%2].Ask(protocol.Selector{}, 5*time.Second, 32, 0))
				w.Run(time.Second / 3)
			}
			return calls
		}
		callFor(5)
		cpu := &CPU{Cores: 0.8, nodes: w.Nodes}
		for _, n := range w.Nodes {
			n.cpu = cpu
		}
		w.Partition(w.Nodes[40:])
		callFor(30)
		w.Heal(w.Nodes[40:])
		callFor(60)
		calls := callFor(3)
		w.Run(5 * time.Second)
		mustBeValid(t, w)
		for _, call := range calls {
			if got := call.Verdicts(); got["replied"] != len(w.Nodes) {
				t.Fatalf("seed %d: a minute after the partition, a call has the results %v", seed, got)
			}
		}
	})
}

// TestAllMembersAreCalledSoonAfterAnOverload: a strained node pauses its tests of new members, and calls few of them
// meanwhile. With long timeouts, this pause is longer than the strain.
func TestAllMembersAreCalledSoonAfterAnOverload(t *testing.T) {
	quick.SkipHeavy(t)
	forSeeds(t, 3, func(t *testing.T, seed uint64) {
		cfg := LAN(seed)
		cfg.Core.Directory.SlowDown(10)
		cfg.Core.DialTimeout, cfg.Core.Views.DialTimeout = 10*time.Second, 10*time.Second
		cfg.Core.Views.RequestTimeout = 5 * time.Second
		w := New(cfg)
		cpu := &CPU{Cores: 0.06}
		for range 50 {
			n := w.StartOn(w.AddHost(""))
			n.RunOn(cpu)
			n.Contacts(w.Nodes[0].Addr())
			w.Run(500 * time.Millisecond)
		}
		w.Run(30 * time.Second)
		if w.OneCluster(w.Nodes) == "" {
			t.Fatalf("seed %d: the cores were enough", seed)
		}
		for _, n := range w.Nodes {
			n.cpu = nil
			w.Pause(n) // discards the work that it had planned at the old speed
			w.Resume(n)
		}
		t.Log(waitFor(t, w, 2*overload.StrainFor, func() string {
			w.Run(time.Second) // the check takes long
			return w.OneCluster(w.Nodes)
		}))
	})
}
