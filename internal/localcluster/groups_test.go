package localcluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/localcluster"
	"github.com/starlingmesh/starling/internal/localcluster/clustertest"
	"github.com/starlingmesh/starling/rpc/client"
)

func TestOnlyTheNodesOfAStateGroupHaveItsBuckets(t *testing.T) {
	dir, groups := t.TempDir(), map[string]string{"node-1": "shop", "node-2": "shop"}
	w := clustertest.Start(t, localcluster.Options{Nodes: 3, NoApps: true, Change: func(name string, s *localcluster.Settings) {
		s.ExtraYAML = fmt.Sprintf("state: {folder: %q, groups: [%s]}\n", filepath.Join(dir, name), groups[name])
	}})
	await := func(node int, command string, wantCode int, want string) {
		t.Helper()
		w.Await(command, 30*time.Second, func() error {
			said, code := w.Run(append(strings.Fields(command), "--socket", w.Node(node).Socket())...)
			if code != wantCode || !strings.Contains(said, want) {
				return fmt.Errorf("exit code %d: %s", code, said)
			}
			return nil
		})
	}
	start := func(node int, group string) {
		t.Helper()
		groups[w.Node(node).Name] = group
		if err := w.Restart(w.WaitContext(30*time.Second), w.Node(node)); err != nil {
			t.Fatal(err)
		}
	}
	await(1, "state put carts@shop ada milk", 0, "")
	await(1, "state put online@shop ada web --policy owned --keep 10m", 0, "")
	await(2, "state get carts@shop ada", 0, "milk")
	await(2, "state get online@shop ada", 0, "web")
	await(2, "state get carts ada", 1, `bucket "carts" has no key "ada"`)
	for _, command := range []string{"get carts@shop ada", "put carts@shop ada tea", "add visits@shop today", "delete carts@shop ada", "watch carts@shop", "conflicts carts@shop"} {
		await(3, "state "+command, 1, "only on the nodes of the state group shop: node-1, node-2")
	}
	await(1, "state list carts@shpo", 1, "no running node is in this group")
	awaitFinding(w, w.Node(1), "state group shop", "2 nodes")
	_, err := client.Dial(t.Context(), client.Options{Socket: w.Node(3).Socket(), Tags: map[string]string{"starling.state.shop": "true"}})
	if err == nil || !strings.Contains(err.Error(), "reserved") {
		t.Errorf("an application has put its node into a group: %v", err)
	}

	// The saved entries survive a stop of the whole group.
	w.Node(2).Stop()
	w.Node(1).Stop()
	start(1, "shop")
	await(1, "state get carts@shop ada", 0, "milk")

	// They also survive a mistake in the configuration.
	w.Node(1).Stop()
	start(1, "shpo")
	kept := filepath.Join(dir, "node-1", "entries@shop")
	await(1, "state restore "+kept, 1, "bucket carts@shop was not restored")
	w.Node(1).Stop()
	start(1, "shop")
	await(1, "state get carts@shop ada", 0, "milk")

	// A node that joins the group copies them.
	w.Node(3).Stop()
	start(3, "shop")
	await(3, "state get carts@shop ada", 0, "milk")

	w.Node(1).Stop()
	if _, err := os.Stat(kept); err == nil {
		t.Errorf("%s still exists after the node has saved all entries", kept)
	}
}
