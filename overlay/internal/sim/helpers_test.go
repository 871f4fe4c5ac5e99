package sim

import (
	"flag"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/internal/testing/race"
)

// For TestSwarm, which is in another package because it uses package faults.
var (
	SeedFlag       = flag.Uint64("seed", 0, "simulate only this seed")
	AttackAll      = attackAll
	IgnoredReasons = ignoredReasons
	HasRace        = race.Enabled
)

// start returns a simulation in which n nodes start at once with the first nodes as contacts.
func start(t *testing.T, seed uint64, n, contacts int) *World {
	t.Helper()
	cfg := LAN(seed)
	if *SeedFlag != 0 {
		cfg.Log = func(line string) { t.Log(line) }
	}
	w := New(cfg)
	for range n {
		w.Start()
	}
	var addrs []string
	for _, node := range w.Nodes[:contacts] {
		addrs = append(addrs, node.Addr())
	}
	for _, node := range w.Nodes {
		node.Contacts(addrs...)
	}
	return w
}

// startSettled returns a simulation of n nodes that are one cluster since 5 s. Of 200 simulations with 8 nodes, a few need
// more than 10 s for the last links.
func startSettled(t *testing.T, seed uint64, n int) *World {
	t.Helper()
	w := start(t, seed, n, 3)
	waitFor(t, w, 20*time.Second, w.Settled)
	w.Run(5 * time.Second)
	mustBeValid(t, w)
	return w
}

// mustBeValid fails the test if an invariant was violated.
func mustBeValid(t *testing.T, w *World) {
	t.Helper()
	if w.Failed() != "" {
		t.Fatalf("seed %d: %s", w.cfg.Seed, w.Failed())
	}
}

// forSeeds runs a test with the seeds 1 to n, or with the seed of the flag.
func forSeeds(t *testing.T, n uint64, test func(t *testing.T, seed uint64)) {
	t.Helper()
	if *SeedFlag != 0 {
		test(t, *SeedFlag)
		return
	}
	for seed := uint64(1); seed <= quick.Seeds(n); seed++ {
		test(t, seed)
	}
}

// waitFor simulates until problem returns an empty string. It fails the test if that takes longer than the limit, and returns
// the time that it took.
func waitFor(t *testing.T, w *World, limit time.Duration, problem func() string) time.Duration {
	t.Helper()
	took, done := w.Until(limit, func() bool { return problem() == "" })
	mustBeValid(t, w)
	if !done {
		t.Fatalf("seed %d: after %v: %s", w.cfg.Seed, took, problem())
	}
	return took
}

// waitForEnd waits until a call has ended.
func waitForEnd(t *testing.T, w *World, limit time.Duration, call *Call) time.Duration {
	t.Helper()
	return waitFor(t, w, limit, func() string {
		if !call.Done {
			return "the call has not ended"
		}
		return ""
	})
}

// allSee returns a running node that does not see n as up or down, as text.
func allSee(w *World, n *Node, up bool) string {
	for _, o := range w.Running() {
		if o != n && w.SeesUp(o, n) != up {
			return o.String() + " has the wrong state of " + n.String()
		}
	}
	return ""
}
