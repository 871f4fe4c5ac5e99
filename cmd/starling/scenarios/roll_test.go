package scenarios

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/rpc/roll"
)

// withSeed returns nodes whose only seed is node-1, and which have state folders.
func withSeed(nodes int, more *string) nodetest.Options {
	return nodetest.Options{Nodes: nodes, ConfigOf: func(n *nodetest.Node) string {
		const seeds = "discovery: {sources: [{kind: static, complete: false, contacts: [10.0.0.1:7827]}]}\n"
		return fmt.Sprintf("%sstate: {folder: %q}\n%s", seeds, filepath.Dir(rollFileOf(n)), *more)
	}}
}

func rollFileOf(n *nodetest.Node) string { return filepath.Join(n.Dir(), "state", "roll") }

// crashAll kills all sidecars, and starts some of them after their machines have lost all files in /run.
func (w world) crashAll(back ...*nodetest.Node) {
	w.Sleep(spread)
	for _, n := range w.Nodes() {
		if n.Running() {
			n.Kill()
		}
	}
	w.Sleep(time.Hour)
	for _, n := range back {
		volatile, err := filepath.Glob(n.Socket() + ".*")
		check(w.t, err)
		for _, file := range volatile {
			check(w.t, os.RemoveAll(file))
		}
		n.Start()
	}
	w.Sleep(10 * time.Second)
}

func TestTheRollOutlastsACrashOfAllSidecarsIfOneFolderDoes(t *testing.T) {
	inCluster(t, withSeed(4, new(string)), func(t *testing.T, w world) {
		w.Sleep(spread)
		w.Node(1).Kill()
		check(t, os.Remove(rollFileOf(w.Node(1))))
		w.crashAll(w.Node(1), w.Node(2), w.Node(3))
		w.wantRun("multicall demo.echo", false, "no answer from node-4", "starling forget node-4")

		wantWords(t, "forget", w.must(w.Node(1), "forget node-4"), "node-4")
		w.expectOutcome(w.Node(3), "all", "after it was forgotten on another node")

		w.crashAll(w.Node(1), w.Node(2), w.Node(3))
		w.expectOutcome(w.Node(1), "all", "after another crash")
	})
}

func TestAnOldFolderDoesNotBringBackAnInstanceThatHasEnded(t *testing.T) {
	inCluster(t, withSeed(3, new(string)), func(_ *testing.T, w world) {
		w.Sleep(spread)
		w.Node(2).Kill()
		w.Node(3).App().Kill()
		w.Sleep(spread)
		w.Node(3).Stop()

		w.crashAll(w.Node(1), w.Node(2))

		w.expectOutcome(w.Node(2), "all", "with the older file")
	})
}

func TestACopiedFolderDoesNotBringTheRollOfAnotherCluster(t *testing.T) {
	for name, c := range map[string]struct{ config, outcome string }{
		"the same cluster": {"", "unknown"},
		"another name":     {"cluster: staging", "all"},
		"another key":      {"security: {key: " + keys.New().Reveal() + "}", "all"},
	} {
		t.Run(name, func(t *testing.T) {
			var config string
			inCluster(t, withSeed(2, &config), func(_ *testing.T, w world) {
				config = c.config
				w.crashAll(w.Node(1))
				w.expectOutcome(w.Node(1), c.outcome, "alone")
			})
		})
	}
}

func TestTheRollOutlastsAChangeOfTheKey(t *testing.T) {
	keyOf := map[string]string{"a": keys.New().Reveal(), "b": keys.New().Reveal()}
	config := "security: {key: " + keyOf["a"] + "}"
	inCluster(t, withSeed(2, &config), func(_ *testing.T, w world) {
		for _, step := range []string{"key: $a, accept_key: $b", "key: $b, accept_key: $a", "key: $b"} {
			config = "security: {" + os.Expand(step, func(name string) string { return keyOf[name] }) + "}"
			for _, n := range w.Nodes() {
				n.Reconfigure()
			}
			w.Sleep(reloadShows + spread)
		}

		w.crashAll(w.Node(1))

		w.expectOutcome(w.Node(1), "unknown", "without node-2")
	})
}

func TestASidecarDoesNotTakeAnotherOneInItsFolderForItsPredecessor(t *testing.T) {
	inCluster(t, withSeed(2, new(string)), func(t *testing.T, w world) {
		w.Sleep(spread)
		w.Node(1).Kill()
		w.Node(2).Kill()
		check(t, os.Rename(w.Node(2).Socket()+".served", w.Node(1).Socket()+".served"))

		w.Node(1).Start()
		w.Sleep(10 * time.Second)

		w.expectOutcome(w.Node(1), "unknown", "without node-2")
	})
}

func TestANewNodeWithACopyOfTheFolderOfAnAbsentOneDoesNotRetireIt(t *testing.T) {
	inCluster(t, withSeed(2, new(string)), func(t *testing.T, w world) {
		w.Sleep(spread)
		w.crashAll(w.Node(1))
		added := w.Add("added")
		check(t, os.CopyFS(filepath.Dir(rollFileOf(added)), os.DirFS(filepath.Dir(rollFileOf(w.Node(2))))))
		check(t, os.Link(w.Node(2).Socket()+".served", added.Socket()+".served"))

		added.Start()
		w.Sleep(10 * time.Second)

		w.expectOutcome(w.Node(1), "unknown", "without node-2")
		w.expectOutcome(added, "unknown", "without node-2")
	})
}

func TestAFullRollReachesANewNodeWhateverTheLengthOfItsNames(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, withSeed(1, new(string)), func(t *testing.T, w world) {
		first := w.Node(1)
		first.Stop()
		var file map[string]any
		text, err := os.ReadFile(rollFileOf(first))
		check(t, errors.Join(err, json.Unmarshal(text, &file)))
		ends := make([]roll.Line, roll.LinesMax)
		for n := range ends {
			name := fmt.Sprintf("%0*d", protocol.MaxName, n)
			ends[n] = roll.Line{ID: peer.ID{1}, Name: name, Started: 1, Since: time.Now(), HasEnded: true}
		}
		file["lines"] = ends
		text, err = json.Marshal(file)
		check(t, errors.Join(err, os.WriteFile(rollFileOf(first), text, 0o600)))
		first.Start()
		w.Sleep(time.Minute + time.Second)

		added := w.Add("added")
		added.Start()
		w.Sleep(10 * time.Second)

		added.Kill()
		text, err = os.ReadFile(rollFileOf(added))
		check(t, err)
		changes, _ := os.ReadFile(rollFileOf(added) + ".changes")
		if got := strings.Count(string(text)+string(changes), `"ended":true`); got != roll.LinesMax {
			t.Errorf("the new node has %d ends, want %d", got, roll.LinesMax)
		}
	})
}

func TestASidecarThatRestartsBehindAFirewallDoesNotReportItsPeersAsStopped(t *testing.T) {
	const contacts = "discovery: {sources: [{kind: static, contacts: [10.0.0.1, 10.0.0.2]}]}"
	inCluster(t, nodetest.Options{Nodes: 2, Config: contacts}, func(t *testing.T, w world) {
		w.Sleep(spread)
		w.Node(2).Stop()
		w.Partition(w.Node(2))

		w.Node(2).Start()
		w.Sleep(2 * time.Minute)

		if v := w.Node(2).Multicall().Verdicts[0]; v.Verdict != client.Unreachable || strings.Contains(v.Reason, "stopped") {
			t.Errorf("node-1, which runs, has the result %+v", v)
		}
	})
}

func TestADamagedRollIsReportedAndReplaced(t *testing.T) {
	inCluster(t, withSeed(2, new(string)), func(t *testing.T, w world) {
		n := w.Node(2)
		w.Sleep(spread)
		n.Kill()
		check(t, os.WriteFile(rollFileOf(n), []byte(`{"format": 1, "lines": [`), 0o600))

		n.Start()
		w.Sleep(10 * time.Second)

		wantWords(t, "the log", n.Log(), "cannot read the roll of instances")
		saved, err := os.ReadFile(rollFileOf(n))
		check(t, err)
		if !strings.Contains(string(saved), `"name":"node-1"`) {
			t.Errorf("the new file lacks node-1: %s", saved)
		}
	})
}

func TestARollThatCannotBeSavedIsReportedAndSavedLater(t *testing.T) {
	inCluster(t, withSeed(1, new(string)), func(t *testing.T, w world) {
		n := w.Node(1)
		w.Sleep(spread)
		check(t, os.Remove(rollFileOf(n)))
		check(t, os.MkdirAll(filepath.Join(rollFileOf(n), "in the way"), 0o700))
		w.Add("node-2").Start()
		w.Sleep(time.Minute)
		if got := strings.Count(n.Log(), "cannot save the roll of instances"); got != 1 {
			t.Errorf("the log has %d warnings, want 1", got)
		}

		check(t, os.RemoveAll(rollFileOf(n)))
		w.Sleep(time.Minute)

		w.crashAll(n)
		w.expectOutcome(n, "unknown", "without node-2")
	})
}

func TestASidecarRemovesTheRollThatAKillHasLeftIncomplete(t *testing.T) {
	inCluster(t, withSeed(1, new(string)), func(t *testing.T, w world) {
		n := w.Node(1)
		part := rollFileOf(n) + ".123.tmp"
		w.Sleep(spread)
		check(t, os.WriteFile(part, nil, 0o600))
		check(t, os.Chtimes(part, time.Now(), time.Now()))

		w.crashAll(n)

		if _, err := os.Stat(part); err == nil {
			t.Errorf("%s still exists", part)
		}
	})
}

func TestANodeThatHasMetNoOtherNamesItsSilentSeeds(t *testing.T) {
	inCluster(t, withSeed(1, new(string)), func(t *testing.T, w world) {
		w.expectOutcome(w.Node(1), "all", "as the only seed")

		n := w.Add("node-2")
		w.Partition(n)
		n.Start()
		w.Sleep(5 * time.Minute)
		said, _ := w.run(n, "multicall demo.echo")
		wantWords(t, "the call", oneLine(said), "incomplete", "10.0.0.1:7827")

		w.Heal()
		w.Sleep(2 * time.Minute)
		w.expectOutcome(n, "all", "after it has joined")
	})
}
