package scenarios

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/rpc/client"
)

// wantNoFinding fails the test if `starling check` prints a text.
func (w world) wantNoFinding(n *nodetest.Node, text string) {
	w.t.Helper()
	w.Sleep(2 * time.Second) // findings are reused for a moment
	if said, _ := w.run(n, "check"); strings.Contains(said, text) {
		w.t.Errorf("%s reports %q:\n%s", n.Name, text, said)
	}
}

func TestCheckNotesEntriesThatNoNodeSaves(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 2, NoApps: true, ConfigOf: func(n *nodetest.Node) string {
		if n.Name == "node-2" {
			return fmt.Sprintf("state: {folder: %q}", stateFolder(n))
		}
		return "state: {groups: [shop]}"
	}}, func(t *testing.T, w world) {
		pod, saving := w.Node(1), w.Node(2)
		wantWords(t, "the status", w.must(pod, "status"), "this node saves nothing")
		w.must(pod, "state put online@shop ada web --policy owned")
		w.must(pod, "state put flags dark on")
		w.wantNoFinding(pod, "no node saves")

		w.must(pod, "state put carts@shop ada milk")
		w.awaitFinding(saving, spread, "no node saves the settings and counters of these state groups: shop")

		w.must(pod, "state delete carts@shop ada")
		saving.Stop()
		w.awaitFinding(pod, 2*time.Minute, "no node saves the settings and counters")
	})
}

func TestACopiedFolderDoesNotChangeAnotherEnvironment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		folder, identity := t.TempDir(), "name: laptop\nsecurity: {key: "+keys.New().Reveal()+"}"
		w := startAll(t, nodetest.Options{Nodes: 1, NoApps: true, ConfigOf: func(*nodetest.Node) string {
			return fmt.Sprintf("state: {folder: %q}\n%s", folder, identity)
		}})
		n := w.Node(1)
		w.must(n, "state put flags maintenance on")
		n.Stop()

		identity = ""
		n.Start()
		w.awaitFinding(n, spread, "the node laptop saved it with another key", "starling state restore "+folder)
		w.awaitOutput(n, spread, "state get flags maintenance", 1, "has no key")

		// The operator wants these entries after all.
		unused := filepath.Join(folder, "entries.unused")
		w.must(n, "state restore "+unused)
		w.wantNoFinding(n, "state restore")
		w.must(n, "state restore "+unused)
		n.Stop()
		n.Start()
		w.wantNoFinding(n, "state restore")

		// The next file with that name was not restored.
		n.Stop()
		check(t, os.Remove(unused))
		identity = "cluster: renamed"
		n.Start()
		w.awaitFinding(n, spread, "starling state restore "+unused)
	})
}

// The nodes have less memory than a sidecar with 128 MiB. Remembered counters would fill it within 15 minutes.
func TestARateLimitNeverFillsItsBucket(t *testing.T) {
	quick.SkipHeavy(t)
	options := nodetest.Options{Nodes: 2, NoApps: true, Budget: 32 << 20, ConfigOf: savingInGroup}
	inCluster(t, options, func(t *testing.T, w world) {
		for minute := range 20 {
			for user := range 500 {
				limits := w.Node(1 + user%2).Client().Bucket("limits")
				sum, err := limits.Add(t.Context(), fmt.Sprint(user, ":", minute), 1, client.Keep(2*time.Minute))
				if err != nil || sum != 1 {
					t.Fatalf("in minute %d, the sum is %d, %v", minute, sum, err)
				}
			}
			w.Sleep(time.Minute)
		}

		w.Node(1).Kill()
		w.Sleep(time.Second)
		began := time.Now()
		_, err := w.Node(1).Client().Bucket("limits").Add(t.Context(), "ada", 1, client.Timeout(100*time.Millisecond))
		if waited := time.Since(began); err == nil || waited > 100*time.Millisecond {
			t.Errorf("without a sidecar, an addition returns %v after %v", err, waited)
		}
	})
}
