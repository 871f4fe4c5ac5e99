package scenarios

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
)

const week = 7 * 24 * time.Hour

// seedOnly is the discovery of a cluster in which node-1 knows no other node.
const seedOnly = "discovery: {sources: [{kind: static, complete: false, contacts: [10.0.0.1:7827]}]}"

func savingInGroup(n *nodetest.Node) string {
	return fmt.Sprintf("state: {folder: %q, groups: [shop]}", stateFolder(n))
}

// fill writes entries that wantFilled expects, and some that it does not. It needs at least two nodes.
func (w world) fill() {
	w.t.Helper()
	w.must(w.Node(1), "state put flags beta on")
	w.must(w.Node(1), "state put flags dark on")
	w.must(w.Node(1), "state put carts@shop ada milk")
	w.must(w.Node(1), "state add visits all 3")
	w.must(w.Node(2), "state add visits all 4")
	w.awaitList(w.Nodes(), spread, "visits", "all 7$")
}

func (w world) wantFilled(nodes ...*nodetest.Node) {
	w.t.Helper()
	w.awaitList(nodes, 30*time.Second, "flags", `^KEY NODE VALUE dark (\S+ )?on$`)
	w.awaitList(nodes, 30*time.Second, "carts@shop", "milk$")
	w.awaitList(nodes, 30*time.Second, "visits", "all 7$")
}

func (w world) stopAll(nodes ...*nodetest.Node) {
	w.t.Helper()
	for _, n := range nodes {
		n.Terminate()
	}
	for _, n := range nodes {
		check(w.t, n.Wait())
		_ = n.Client().Close() // it would try to reconnect for all the days that follow
	}
}

// runFor lets days pass for some nodes. They run for a minute on each one, which is cheaper than all the time.
func (w world) runFor(days int, nodes ...*nodetest.Node) {
	w.t.Helper()
	for range days {
		w.stopAll(nodes...)
		w.Sleep(24 * time.Hour)
		for _, n := range nodes {
			n.Start()
		}
		w.Sleep(time.Minute)
	}
}

// node-3 stops first, so only the others know of the deletion.
func TestAClusterStartsWithItsEntriesAfterAWeekInAnyOrder(t *testing.T) {
	for name, config := range map[string]string{"list": "", "seed": seedOnly} {
		for _, order := range [][]int{{1, 2, 3}, {1, 3, 2}, {2, 1, 3}, {2, 3, 1}, {3, 1, 2}, {3, 2, 1}} {
			t.Run(fmt.Sprint(name, order), func(t *testing.T) {
				options := nodetest.Options{Nodes: 3, NoApps: true, Config: config, ConfigOf: savingInGroup}
				inCluster(t, options, func(t *testing.T, w world) {
					w.fill()
					w.stopAll(w.Node(3))
					w.must(w.Node(1), "state delete flags beta")
					w.stopAll(w.Node(1), w.Node(2))
					w.Sleep(week)
					for _, number := range order {
						w.Node(number).Start()
						w.Sleep(time.Minute)
					}
					w.wantFilled(w.Nodes()...)
					for _, n := range w.Nodes() {
						if left, _ := filepath.Glob(filepath.Join(stateFolder(n), "entries.*")); len(left) > 0 {
							t.Errorf("%s still has %v", n.Name, left)
						}
					}
				})
			})
		}
	}
}

func TestALoneNodeHasItsOldEntriesInItsFirstRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startAll(t, nodetest.Options{Nodes: 1, NoApps: true, ConfigOf: savingInGroup})
		n := w.Node(1)
		w.must(n, "state put flags dark on")
		w.stopAll(n)
		w.Sleep(week)
		n.Start()
		began := time.Now()
		wantWords(t, "the value", w.must(n, "state get flags dark"), "on")
		if waited := time.Since(began); waited > time.Second {
			t.Errorf("the read has waited %v", waited)
		}
	})
}

// The node without a file starts first, gives up, and returns with the others after another week.
func TestNodesWithoutEntriesDoNotKeepAClusterFromResuming(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true, ConfigOf: func(n *nodetest.Node) string {
		if n.Name == "node-2" {
			return "state: {groups: [shop]}"
		}
		return savingInGroup(n)
	}}, func(t *testing.T, w world) {
		w.fill()
		w.must(w.Node(1), "state delete flags beta")
		w.stopAll(w.Nodes()...)
		check(t, os.RemoveAll(stateFolder(w.Node(3))))
		w.Sleep(week)
		w.Node(3).Start()
		w.Sleep(time.Minute)
		w.stopAll(w.Node(3))
		w.Sleep(week)
		w.Node(2).Start()
		w.Node(3).Start()
		w.Sleep(time.Minute)
		w.Node(1).Start()
		w.wantFilled(w.Nodes()...)
	})
}

// withStaleNode runs a test in which one node has been stopped while the others deleted a key and forgot that.
func withStaleNode(t *testing.T, config string, number int, test func(w world, stale *nodetest.Node)) {
	t.Helper()
	options := nodetest.Options{Nodes: 3, NoApps: true, Config: config, ConfigOf: savingInGroup}
	inCluster(t, options, func(t *testing.T, w world) {
		stale := w.Node(number)
		w.fill()
		w.stopAll(stale)
		w.must(w.Except(stale)[0], "state delete flags beta")
		w.runFor(5, w.Except(stale)...)
		test(w, stale)
		w.Sleep(time.Minute)
		w.wantFilled(w.Nodes()...)
		w.awaitFinding(stale, time.Minute, "entries could return", "starling state restore")
	})
}

func TestALateNodeRevivesNothing(t *testing.T) {
	withStaleNode(t, "", 3, func(_ world, stale *nodetest.Node) { stale.Start() })
}

func TestALateNodeThatIsCutOffKeepsItsFileWaiting(t *testing.T) {
	withStaleNode(t, "", 3, func(w world, stale *nodetest.Node) {
		w.Partition(stale)
		stale.Start()
		w.Sleep(5 * time.Minute)
		stale.Restart()
		w.awaitFinding(stale, 5*time.Minute, "waits until this node reaches another one")
		w.Heal()
	})
}

func TestALateSeedGivesItsClusterTimeToFindIt(t *testing.T) {
	withStaleNode(t, seedOnly, 1, func(w world, stale *nodetest.Node) {
		check(t, os.Remove(stale.MembersFile())) // it would dial them
		w.stopAll(w.Except(stale)...)
		stale.Start()
		w.Sleep(5 * time.Second)
		for _, n := range w.Except(stale) {
			n.Start()
		}
	})
}

func TestAStaleNodeRevivesNothingAlthoughItStartsFirst(t *testing.T) {
	withStaleNode(t, "", 3, func(w world, _ *nodetest.Node) {
		w.stopAll(w.Node(1), w.Node(2))
		w.Sleep(week)
		for _, n := range slices.Backward(w.Nodes()) {
			n.Start()
			w.Sleep(time.Minute)
		}
	})
}
