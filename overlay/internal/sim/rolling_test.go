package sim

import (
	"flag"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

var rollingNodes = flag.Int("rolling", 24, "nodes in TestARollingUpdateSendsChangesAndFewComparisons")

// A rolling update replaces all nodes, eight in each second. docs/contributing/benchmarks.md has the figures.
func TestARollingUpdateSendsChangesAndFewComparisons(t *testing.T) {
	quick.SkipHeavy(t)
	const replaceEvery, overlap = time.Second / 8, 2 * time.Second
	n, cfg := *rollingNodes, LAN(1)
	cfg.Signed = true
	w := New(cfg)
	contacts := func() (addrs []string) {
		running := w.Running()
		for _, i := range w.rng.Perm(len(running))[:min(3, len(running))] {
			addrs = append(addrs, running[i].Addr())
		}
		return addrs
	}
	w.OnContactsWanted(func(node *Node) { node.Contacts(contacts()...) })
	bytes := map[string]int{}
	startNode := func() {
		w.Start(contacts()...).Tap = func(m protocol.Message) { bytes[wire.Type(m)] += len(wire.Append(nil, m)) }
		w.Run(replaceEvery)
	}
	for range n {
		startNode()
	}
	waitFor(t, w, time.Minute, w.Settled)
	clear(bytes)
	for _, old := range w.Running() {
		w.After(overlap, func() { w.Leave(old) })
		startNode()
	}
	w.Run(2 * overlap)
	total := 0
	for _, kind := range slices.Sorted(maps.Keys(bytes)) {
		t.Logf("%-16s %7.1f kB for each node", kind, float64(bytes[kind])/float64(n)/1e3)
		total += bytes[kind]
	}
	t.Logf("%-16s %7.1f kB for each node", "all", float64(total)/float64(n)/1e3)
	// Each new link can begin with a comparison, and a node that joins or leaves changes several links.
	const comparisonsMax = 30
	size := len(wire.Append(nil, protocol.SyncHashes{Buckets: make([]uint64, protocol.Buckets)}))
	if each := bytes["sync_hashes"] / size / n; each > comparisonsMax {
		t.Errorf("%d comparisons of lists for each replaced node, want at most %d", each, comparisonsMax)
	}
	waitFor(t, w, time.Minute, w.Settled)
}
