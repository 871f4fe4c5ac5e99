package scenarios

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
)

// seedsOf returns a configuration whose static list has the first nodes of a cluster.
func seedsOf(count int) string {
	var contacts []string
	for i := range count {
		contacts = append(contacts, strconv.Quote(fmt.Sprintf("10.0.0.%d:7827", i+1)))
	}
	return "discovery: {sources: [{kind: static, contacts: [" + strings.Join(contacts, ", ") + "]}]}"
}

func withSeeds(t *testing.T, nodes, seeds int, test func(t *testing.T, w world)) {
	t.Helper()
	inCluster(t, nodetest.Options{Nodes: nodes, NoApps: true, Config: seedsOf(seeds)}, func(t *testing.T, w world) {
		w.Sleep(45 * time.Second)
		test(t, w)
	})
}

// restartTogether kills the nodes, and then starts them.
func restartTogether(nodes ...*nodetest.Node) {
	for _, n := range nodes {
		n.Kill()
	}
	for _, n := range nodes {
		n.Start()
	}
}

// wantNoMajorityFor expects that the nodes have no majority at any time of a period.
func (w world) wantNoMajorityFor(d time.Duration, nodes ...*nodetest.Node) {
	w.t.Helper()
	for range d / (5 * time.Second) {
		w.Sleep(5 * time.Second)
		w.wantMajority(false, nodes...)
	}
}

func TestRestartsGiveTheSmallerSideNoMajority(t *testing.T) {
	quick.SkipHeavy(t)
	for name, restart := range map[string]func(w world, small []*nodetest.Node){
		"killed": func(_ world, small []*nodetest.Node) { restartTogether(small...) },
		"stopped": func(_ world, small []*nodetest.Node) {
			small[0].Stop()
			small[1].Stop()
			restartTogether(small...)
		},
		"again and again": func(w world, small []*nodetest.Node) {
			restartTogether(small...)
			for _, n := range small {
				w.wantNoMajorityFor(70*time.Second, small...)
				n.Restart()
			}
		},
		"one has lost its file": func(w world, small []*nodetest.Node) {
			small[0].Kill()
			check(w.t, os.Remove(small[0].MembersFile()))
			restartTogether(small...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSeeds(t, 5, 3, func(_ *testing.T, w world) {
				small, large := w.Nodes()[:2], w.Nodes()[2:]
				w.Partition(small...)
				w.Sleep(20 * time.Second)
				restart(w, small)
				w.wantNoMajorityFor(90*time.Second, small...)
				w.wantMajority(true, large...)
				w.Heal()
				w.awaitComplete(2 * time.Minute)
				w.Sleep(time.Second)
				w.wantMajority(true, w.Nodes()...)
			})
		})
	}
}

func TestNewNodesGiveARestartedSeedNoMajority(t *testing.T) {
	quick.SkipHeavy(t)
	withSeeds(t, 3, 1, func(t *testing.T, w world) {
		seed, large := w.Node(1), w.Nodes()[1:]
		small := []*nodetest.Node{seed, w.Add("new-1"), w.Add("new-2"), w.Add("new-3")}
		w.Partition(small...)
		restartTogether(small...)
		w.wantNoMajorityFor(90*time.Second, small...)
		w.wantMajority(true, large...)
		wantWords(t, "status of the seed", w.must(seed, "status"), "1 of the 3 members", "node-2 node-3")
		wantWords(t, "status of a new node", w.must(small[1], "status"), "node-1 has the newest saved members")
	})
}

// Sources with health checks list only the nodes of their own side. Other sources may be on the other side.
func TestARestartedMinorityDoesNotTrustDiscovery(t *testing.T) {
	quick.SkipHeavy(t)
	for _, answers := range []bool{true, false} {
		inListedCluster(t, 5, func(_ *testing.T, w world) {
			small := w.Nodes()[:2]
			w.Partition(small...)
			listEachOther(small...)
			if !answers {
				small[0].WriteFile("nodes", "{")
			}
			restartTogether(small...)
			w.wantNoMajorityFor(90*time.Second, small...)
		})
	}
}

func TestASourceThatHasNeverAnsweredIsNoEvidence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := world{nodetest.New(t, nodetest.Options{Nodes: 2, NoApps: true, ConfigOf: func(n *nodetest.Node) string {
			return fmt.Sprintf("discovery: {sources: [{kind: file, path: '%s/nodes'}, {kind: static, contacts: ['10.0.0.1:7827']}]}", n.Dir())
		}}), t}
		for _, n := range w.Nodes() {
			n.WriteFile("nodes", "{")
			n.Start()
		}
		w.wantNoMajorityFor(90*time.Second, w.Nodes()...)
		wantWords(t, "status", w.must(w.Node(1), "status"), "no answer from the discovery source file")
		listEachOther(w.Nodes()...)
		w.Sleep(time.Minute)
		w.wantMajority(true, w.Nodes()...)
	})
}

func TestAStaticListIsALowerBound(t *testing.T) {
	quick.SkipHeavy(t)
	synctest.Test(t, func(t *testing.T) {
		w := world{nodetest.New(t, nodetest.Options{Nodes: 5, NoApps: true}), t}
		restartTogether(w.Nodes()[:2]...)
		w.wantNoMajorityFor(90*time.Second, w.Nodes()[:2]...)
		w.Node(3).Start()
		w.Sleep(5 * time.Second)
		w.wantMajority(true, w.Nodes()[:3]...)
	})
}

func TestAPartitionJustAfterTheStartLeavesOneMajority(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 15, NoApps: true}, func(_ *testing.T, w world) {
		small, large := w.Nodes()[:7], w.Nodes()[7:]
		w.Sleep(3 * time.Second)
		w.Partition(small...)
		w.Sleep(time.Minute)
		w.wantMajority(false, small...)
		w.wantMajority(true, large...)
	})
}

func TestMembersThatARestartedMajorityLeftBehindFormNoSecondOne(t *testing.T) {
	quick.SkipHeavy(t)
	for _, restarts := range []bool{false, true} {
		withSeeds(t, 5, 5, func(_ *testing.T, w world) {
			all := w.Nodes()
			w.Partition(all[3:]...)
			restartTogether(all[:3]...)
			w.Sleep(2 * time.Minute)
			w.wantMajority(true, all[:3]...)
			w.Heal()
			w.Partition(all[:2]...) // node-3 changes sides
			if restarts {
				all[2].Restart()
			}
			w.awaitOutput(all[2], 3*time.Minute, "members", 0, "node-4 ", "node-5 ", "\n3 members")
			w.Sleep(time.Minute)
			w.wantMajority(true, all[:2]...)
			w.wantMajority(false, all[2:]...)
		})
	}
}

func TestAClusterRegainsItsMajorityAfterRestarts(t *testing.T) {
	quick.SkipHeavy(t)
	for name, change := range map[string]func(w world) (running []*nodetest.Node){
		"all crash, and most return": func(w world) []*nodetest.Node {
			w.Node(4).Kill()
			w.Node(5).Kill()
			restartTogether(w.Nodes()[:3]...)
			return w.Nodes()[:3]
		},
		"scaled down, and then the last one crashes": func(w world) []*nodetest.Node {
			for _, n := range w.Nodes()[1:] {
				n.Stop()
			}
			listEachOther(w.Node(1))
			w.Sleep(time.Second)
			w.Node(1).Restart()
			return w.Nodes()[:1]
		},
		"scaled down, and then up with old files": func(w world) []*nodetest.Node {
			for _, n := range w.Nodes()[1:] {
				n.Stop()
			}
			w.Sleep(time.Second)
			listEachOther(w.Nodes()[:2]...)
			restartTogether(w.Nodes()[:2]...)
			return w.Nodes()[:2]
		},
		"all stop at once, and one returns": func(w world) []*nodetest.Node {
			for _, n := range w.Nodes() {
				n.Terminate()
			}
			for _, n := range w.Nodes() {
				check(w.t, n.Wait())
			}
			listEachOther(w.Node(1))
			w.Node(1).Start()
			return w.Nodes()[:1]
		},
		"all crash, and new nodes get their files": func(w world) (added []*nodetest.Node) {
			for _, n := range w.Nodes() {
				n.Kill()
			}
			for i, n := range w.Nodes() {
				added = append(added, w.Add(fmt.Sprint("new-", i)))
				check(w.t, os.Rename(n.MembersFile(), added[i].MembersFile()))
			}
			listEachOther(added...)
			restartTogether(added...)
			return added
		},
	} {
		t.Run(name, func(t *testing.T) {
			inListedCluster(t, 5, func(_ *testing.T, w world) {
				running := change(w)
				w.Sleep(5 * time.Second)
				w.wantMajority(true, running...)
			})
		})
	}
}

func TestAnOperatorForgetsTheMembersOfAnEarlierProcess(t *testing.T) {
	quick.SkipHeavy(t)
	withSeeds(t, 3, 3, func(t *testing.T, w world) {
		last := w.Node(1)
		w.Node(2).Kill()
		w.Node(3).Kill()
		last.Restart()
		w.wantNoMajorityFor(10*time.Second, last)
		if said, code := w.run(last, "forget node-2 node-3"); code == 0 || !strings.Contains(said, "no majority") {
			t.Errorf("forget without --force: exit code %d: %s", code, said)
		}
		wantWords(t, "forget", w.must(last, "forget --force node-2 node-3"), "forgot node-2", "forgot node-3")
		for range 2 {
			w.Sleep(time.Second)
			w.wantMajority(true, last)
			last.Restart()
		}
	})
}

func TestASingleNodeHasAMajorityAlsoWithABrokenFile(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 1, NoApps: true, Config: "discovery: {sources: []}"}, func(t *testing.T, w world) {
		n := w.Node(1)
		w.wantMajority(true, n)
		n.Restart()
		w.Sleep(100 * time.Millisecond)
		w.wantMajority(true, n)
		n.Kill()
		check(t, os.WriteFile(n.MembersFile(), []byte("{"), 0o600))
		n.Start()
		w.Sleep(100 * time.Millisecond)
		w.wantMajority(true, n)
		wantWords(t, "log", n.Log(), "cannot read the saved members")
	})
}

func TestADamagedMembersFileIsNotCalledUnwritable(t *testing.T) {
	quick.SkipHeavy(t)
	withSeeds(t, 5, 5, func(t *testing.T, w world) {
		for _, n := range w.Nodes() {
			n.Kill()
		}
		n := w.Node(1)
		check(t, os.WriteFile(n.MembersFile(), []byte("{"), 0o600))
		n.Start()
		w.Node(2).Start()
		w.Sleep(10 * time.Second)
		said, _ := w.run(n, "check")
		wantWords(t, "check", oneLine(said), "could not read its saved members")
		if strings.Contains(said, "cannot save") || strings.Contains(said, "writable directory") {
			t.Errorf("check blames the directory: %s", said)
		}

		for _, other := range w.Nodes()[2:] {
			other.Start()
		}
		w.Sleep(45 * time.Second)
		if said, _ := w.run(n, "check"); strings.Contains(oneLine(said), "saved members") {
			t.Errorf("check still reports the file, which the node has replaced: %s", said)
		}
	})
}

func TestCheckWarnsIfDiscoveryDoesNotListAllMembers(t *testing.T) {
	quick.SkipHeavy(t)
	for seeds, want := range map[int]bool{1: true, 3: false} {
		withSeeds(t, 3, seeds, func(t *testing.T, w world) {
			if said, _ := w.run(w.Node(1), "check"); strings.Contains(said, "does not list all 3 members") != want {
				t.Errorf("%d seeds: want a warning: %t: %s", seeds, want, said)
			}
		})
	}
}

func TestAClusterWithRetiredSeedsHasAMajorityAfterAFullRestart(t *testing.T) {
	quick.SkipHeavy(t)
	withSeeds(t, 4, 3, func(_ *testing.T, w world) {
		retired, rest := w.Nodes()[1:3], []*nodetest.Node{w.Node(1), w.Node(4)}
		for _, n := range retired {
			n.Stop()
		}
		w.Partition(retired...) // their machines are switched off
		w.Sleep(spread)
		restartTogether(rest...)
		w.Sleep(30 * time.Second)
		w.wantMajority(true, rest...)
	})
}

func TestOnlyAClosedPortShowsThatASeedIsRetired(t *testing.T) {
	quick.SkipHeavy(t)
	for isSilent, want := range map[bool]bool{false: true, true: false} {
		synctest.Test(t, func(t *testing.T) {
			w := world{nodetest.New(t, nodetest.Options{Nodes: 5, NoApps: true, Config: seedsOf(3)}), t}
			for _, n := range w.Nodes()[1:3] { // an address is silent until its machine has run
				n.Start()
				n.Kill()
			}
			if isSilent {
				w.Partition(w.Node(2))
			}
			running := w.Except(w.Node(2), w.Node(3))
			restartTogether(running...)
			w.Sleep(90 * time.Second)
			w.wantMajority(want, running...)
		})
	}
}

func TestMembersThatReturnWithTheirFilesUnderNewNamesCount(t *testing.T) {
	quick.SkipHeavy(t)
	for returning, want := range map[int]bool{3: true, 1: false} {
		synctest.Test(t, func(t *testing.T) {
			contacts := `"10.0.0.1:7827", "10.0.0.2:7827", "10.0.0.3:7827"`
			configOf := func(*nodetest.Node) string {
				return "discovery: {sources: [{kind: static, contacts: [" + contacts + "]}]}"
			}
			w := world{nodetest.Start(t, nodetest.Options{Nodes: 3, NoApps: true, ConfigOf: configOf}), t}
			w.Sleep(5 * time.Second)
			contacts = `"10.0.0.4:7827", "10.0.0.5:7827", "10.0.0.6:7827"`
			var created []*nodetest.Node
			for i, old := range w.Nodes() {
				old.Kill()
				created = append(created, w.Add("new-"+old.Name))
				if i < returning {
					check(t, os.Rename(old.MembersFile(), created[i].MembersFile()))
				}
			}
			restartTogether(created...)
			w.Sleep(30 * time.Second)
			w.wantMajority(want, created...)
		})
	}
}
