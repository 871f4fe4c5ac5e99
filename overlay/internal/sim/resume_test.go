package sim

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// threeDays stands for the time for which nodes remember deletions.
const threeDays = 72 * time.Second

// A savedFile is what a node has saved at its stop.
type savedFile struct {
	protocol.OldFile
	host   *Host
	origin protocol.Origin
}

// startSaving returns a new cluster whose nodes have the state group a, and forget after threeDays.
func startSaving(t *testing.T, seed uint64, nodes int) *World {
	t.Helper()
	cfg := LAN(seed)
	cfg.Core.State.Shared.RememberFor = threeDays
	cfg.Groups = func(int) []string { return []string{"a"} }
	w := New(cfg)
	for range nodes {
		startFrom(w, savedFile{host: w.AddHost("")})
	}
	waitFor(t, w, 20*time.Second, w.Settled)
	return w
}

func stopAndSave(w *World, n *Node) savedFile {
	n.give(protocol.CopyShared{})
	file := savedFile{host: n.host, origin: n.shared.copied.Origin, Saved: n.clock()}
	for _, e := range n.shared.copied.Entries {
		file.Entries = append(file.Entries, *e)
	}
	w.Crash(n)
	return file
}

// startFrom starts a node as package rpc/buckets does, with a file that is old or empty. It contacts the running nodes.
func startFrom(w *World, file savedFile) *Node {
	running := w.Running()
	n := w.StartOn(file.host)
	resume := protocol.Resume{Origin: protocol.Origin{Began: protocol.Milliseconds(n.clock())}}
	if len(file.Entries) > 0 {
		resume.Origin.Newest = protocol.Milliseconds(file.Saved)
		resume.Old = []protocol.OldFile{file.OldFile}
	}
	n.give(resume)
	if len(running) > 0 {
		n.Contacts(running[w.rng.IntN(len(running))].Addr())
	}
	return n
}

// sumsOf returns the keys that have a value on a node, with the sum of each counter.
func sumsOf(n *Node) map[string]int64 {
	shown := map[string]int64{}
	for key, e := range n.shared.entries {
		if len(e.Counts) > 0 || (len(e.Versions) > 0 && !e.Versions[0].Deleted) {
			shown[key], _ = protocol.SumOf(e.Counts)
		}
	}
	return shown
}

func allShow(w *World, promise string, want map[string]int64) func() string {
	return func() string {
		for _, n := range w.Running() {
			if got := sumsOf(n); !maps.Equal(got, want) {
				return fmt.Sprintf("%s: %v shows %v, want %v", promise, n, got, want)
			}
		}
		return ""
	}
}

// The nodes stop one after the other, at random times, and the rest delete a key and count after each stop. After a
// long stop, the last one starts together with any other, and the rest follow in any order, early or late.
func TestAClusterResumesWithWhatItsLastNodeHad(t *testing.T) {
	forSeeds(t, 20, func(t *testing.T, seed uint64) {
		const nodes = 5
		w, want := startSaving(t, seed, nodes), map[string]int64{}
		keyOf := func(i int) string { return KeyIn([]string{"", "a"}[i%2], fmt.Sprint("flag", i)) }
		for i := range nodes {
			w.Nodes[0].give(protocol.WriteShared{Key: keyOf(i), Value: "on"})
			want[keyOf(i)] = 0
		}
		var files []savedFile
		for i, n := range slices.Clone(w.Nodes) {
			n.give(protocol.WriteShared{Key: counter, Op: protocol.SharedAdd, Add: 1 << i})
			want[counter] += 1 << i
			if i > 0 {
				n.give(protocol.WriteShared{Key: keyOf(i), Op: protocol.SharedDelete})
				delete(want, keyOf(i))
			}
			waitFor(t, w, time.Minute, allShow(w, "R6", want))
			w.Run(w.between(0, threeDays*5/4))
			files = append(files, stopAndSave(w, n))
		}
		w.Run(w.between(threeDays+time.Second, 3*threeDays))

		slices.Reverse(files)
		w.rng.Shuffle(nodes-1, func(i, j int) { files[i+1], files[j+1] = files[j+1], files[i+1] })
		w.rng.Shuffle(2, func(i, j int) { files[i], files[j] = files[j], files[i] })
		for i, file := range files {
			startFrom(w, file)
			if i > 0 {
				waitFor(t, w, 20*time.Second, w.Settled)
				waitFor(t, w, 20*time.Second, allShow(w, "R17", want))
			}
			w.Run(w.between(0, threeDays/2))
		}
		w.Run(3 * threeDays)
		waitFor(t, w, time.Second, allShow(w, "R17", want))
		for _, n := range w.Running() {
			if got := len(stopAndSave(w, n).Entries); got != len(want) {
				t.Errorf("seed %d: %v has %d entries, want %d after it has forgotten the deletions", seed, n, got, len(want))
			}
		}
	})
}

// The cluster has no entries any more, so it has no digest to send. The late node meets only new nodes, which had
// formed a cluster of their own before they met the running one.
func TestAClusterWithoutEntriesRefusesAStaleFile(t *testing.T) {
	w := startSaving(t, 1, 3)
	w.Nodes[0].give(protocol.WriteShared{Key: "flag", Value: "on"})
	w.Run(time.Second)
	file := stopAndSave(w, w.Nodes[0])
	w.Nodes[1].give(protocol.WriteShared{Key: "flag", Op: protocol.SharedDelete})
	w.Run(2 * threeDays)

	fresh := []*Node{w.Start(), w.Start()}
	for _, n := range fresh {
		n.give(protocol.Resume{Origin: protocol.Origin{Began: protocol.Milliseconds(n.clock())}})
	}
	fresh[1].Contacts(fresh[0].Addr())
	w.Run(5 * time.Second)
	discover(w.Running(), w.Running())
	waitFor(t, w, time.Minute, w.Settled)
	w.Crash(w.Nodes[1])
	w.Crash(w.Nodes[2])
	startFrom(w, file)
	waitFor(t, w, time.Minute, w.Settled)
	w.Run(10 * time.Second)
	waitFor(t, w, time.Second, allShow(w, "R17", map[string]int64{}))
}

func TestANodeThatLeavesDoesNotMakeItsClusterLookOld(t *testing.T) {
	w := startSaving(t, 1, 3)
	w.Nodes[0].WriteShared(protocol.SharedPut)
	w.Leave(w.Nodes[0])
	w.Run(5 * time.Second)
	if origin := stopAndSave(w, w.Nodes[1]).origin; origin.Began == 0 {
		t.Error("R17: the cluster counts as one that has always run")
	}
}

func TestANodeForgetsAlthoughItsClockWasAheadAtItsStart(t *testing.T) {
	cfg := LAN(1)
	cfg.Core.State.Shared.RememberFor = threeDays
	w := New(cfg)
	n := w.Start()
	n.give(protocol.Resume{Origin: protocol.Origin{Began: protocol.Milliseconds(n.clock().AddDate(1, 0, 0))}})
	n.WriteShared(protocol.SharedDelete)
	w.Run(2 * threeDays)
	if left := stopAndSave(w, n).Entries; len(left) > 0 {
		t.Errorf("R16: the node still has %+v", left)
	}
}
