package scenarios

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/internal/cli"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// stateFolder returns the directory in which a node saves its state.
func stateFolder(n *nodetest.Node) string { return filepath.Join(n.Dir(), "state") }

func TestOnlyTheNodesOfAStateGroupHaveItsBuckets(t *testing.T) {
	quick.SkipHeavy(t)
	groups := map[string]string{"node-1": "shop", "node-2": "shop"}
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true, ConfigOf: func(n *nodetest.Node) string {
		return fmt.Sprintf("state: {folder: %q, groups: [%s]}", stateFolder(n), groups[n.Name])
	}}, func(t *testing.T, w world) {
		await := func(node int, command string, code int, words ...string) {
			t.Helper()
			w.awaitOutput(w.Node(node), 5*time.Second, "state "+command, code, words...)
		}
		restart := func(node int, group string) {
			t.Helper()
			w.Node(node).Stop()
			groups[w.Node(node).Name] = group
			w.Node(node).Start()
		}
		await(1, "put carts@shop ada milk", 0)
		await(1, "put online@shop ada web --policy owned --keep 10m", 0)
		await(2, "get carts@shop ada", 0, "milk")
		await(2, "get online@shop ada", 0, "web")
		await(2, "get carts ada", 1, `bucket "carts" has no key "ada"`)
		for _, command := range []string{"get carts@shop ada", "put carts@shop ada tea", "add visits@shop today", "delete carts@shop ada", "watch carts@shop", "conflicts carts@shop"} {
			await(3, command, 1, "only on the nodes of the state group shop: node-1, node-2")
		}
		await(1, "list carts@shpo", 1, "no running node is in this group")
		w.awaitFinding(w.Node(1), 2*time.Second, "state group shop", "2 nodes")
		_, err := client.Dial(w.Context(), client.Options{Socket: w.Node(3).Socket(), Tags: map[string]string{"starling.state.shop": "true"}})
		wantWords(t, "an application puts its node into a group", fmt.Sprint(err), "reserved")

		// The saved entries survive a stop of the whole group.
		w.Node(2).Stop()
		restart(1, "shop")
		await(1, "get carts@shop ada", 0, "milk")

		// They also survive a mistake in the configuration.
		restart(1, "shpo")
		kept := filepath.Join(stateFolder(w.Node(1)), "entries@shop")
		await(1, "restore "+kept, 1, "bucket carts@shop was not restored")
		restart(1, "shop")
		await(1, "get carts@shop ada", 0, "milk")

		// A node that joins the group copies them.
		restart(3, "shop")
		await(3, "get carts@shop ada", 0, "milk")
	})
}

// awaitList waits until the list of a bucket, in one line, matches a regular expression on all of the nodes.
func (w world) awaitList(nodes []*nodetest.Node, limit time.Duration, bucket, want string) {
	w.t.Helper()
	w.Await(fmt.Sprintf("the list of %s matches %q", bucket, want), limit, func() error {
		for _, n := range nodes {
			if said, _ := w.run(n, "state list "+bucket); !regexp.MustCompile(want).MatchString(oneLine(said)) {
				return fmt.Errorf("%s shows %s", n.Name, said)
			}
		}
		return nil
	})
}

// All nodes stop. One has saved the entries, one could not, and one has crashed.
func TestSettingsAndCountersSurviveWhenAllNodesStop(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true, ConfigOf: func(n *nodetest.Node) string {
		if n.Name == "node-2" {
			return "state: {folder: /dev/null/state}" // no directory
		}
		return fmt.Sprintf("state: {folder: %q}", stateFolder(n))
	}}, func(t *testing.T, w world) {
		first := w.Node(1)
		w.must(first, "state put flags dark-mode on --policy lww")
		w.must(first, "state put online ada web --policy owned")
		w.must(first, "state put flags sale on --keep 1h")
		w.must(first, "state add visits today 2")
		w.awaitFinding(w.Node(2), 30*time.Second, "fail  settings and counters can be saved", "not a directory", "hint: free space")

		w.Node(3).Kill()
		w.Node(2).Stop()
		first.Stop()
		w.StartAll()
		w.awaitList(w.Nodes(), 5*time.Second, "flags", `^KEY NODE EXPIRES VALUE dark-mode never on sale 2\S+Z on$`)
		w.awaitList(w.Nodes(), spread, "visits", "^KEY NODE VALUE today 2$")
		w.awaitList(w.Nodes(), spread, "online", "^KEY NODE VALUE$")

		backup, err := os.ReadFile(filepath.Join(stateFolder(first), "entries"))
		check(t, err)
		copied := first.WriteFile("backup", string(backup))
		w.must(first, "state delete flags dark-mode")
		if said := w.must(first, "state restore "+copied); !strings.HasPrefix(said, "restored 1 of 3 keys, saved on ") {
			t.Error(said)
		}
		w.awaitList(w.Nodes(), spread, "flags", "dark-mode .*on sale")
	})
}

// Both sides of a partition write. Afterwards all nodes show the same entries, and report which keys both sides have changed. The
// entries outlive their writers.
func TestSharedEntriesOutliveTheirWritersAndShowConflicts(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true}, func(t *testing.T, w world) {
		alone, others := w.Node(1), w.Except(w.Node(1))
		w.must(alone, "state put flags dark-mode on --policy lww")
		w.must(alone, "state add visits today 2")
		w.awaitList(w.Nodes(), spread, "flags", "dark-mode node-1 on$")

		w.must(alone, "fault cut *")
		w.Await("both sides have noticed the partition", severalAreDown, func() error {
			for n, want := range map[*nodetest.Node]int{alone: 2, others[0]: 1, others[1]: 1} {
				if s, err := n.Client().Status(t.Context()); err != nil || int(s.GetDown()) != want {
					return fmt.Errorf("for %s, %d nodes are down (%w)", n.Name, s.GetDown(), err)
				}
			}
			return nil
		})
		w.must(alone, "state put flags dark-mode auto")
		w.must(alone, "state add visits today 3")
		w.Sleep(time.Second) // the later write wins
		w.must(others[0], "state put flags dark-mode off")
		w.must(others[1], "state add visits today 4")
		w.must(alone, "fault clear")
		w.awaitList(w.Nodes(), 30*time.Second, "visits", "today 9$")
		w.Await("all nodes report the conflict", 30*time.Second, func() error {
			return errors.Join(w.reportsConflict(alone, "node-2 node-3"), w.reportsConflict(others[0], "node-1"), w.reportsConflict(others[1], "node-1"))
		})

		for _, n := range w.Nodes() { // a rolling restart
			n.Restart()
			w.awaitList([]*nodetest.Node{n}, 5*time.Second, "flags", "off$")
		}
		others[0].Kill()
		left := w.Except(others[0])
		w.awaitList(left, spread, "flags", "off$")
		w.must(alone, "state delete flags dark-mode")
		w.awaitList(left, 5*time.Second, "flags", "KEY NODE VALUE$")
		w.awaitList(left, spread, "visits", "today 9$")
	})
}

// reportsConflict returns an error unless a node reports the conflict, the other side of the partition, and a failed check.
func (w world) reportsConflict(n *nodetest.Node, otherSide string) error {
	r, err := cli.Connect(n.Socket()).ListConflicts(w.Context(), &starlingv1.ListConflictsRequest{})
	if err != nil {
		return err
	}
	var saw []string
	for _, c := range r.GetConflicts() {
		saw = append(saw, fmt.Sprint(c.GetBucket(), "/", c.GetKey(), " ", c.GetBothSides()))
		for _, v := range c.GetValues() {
			saw = append(saw, fmt.Sprintf("%s=%s", v.GetNode(), v.GetValue().GetData()))
		}
	}
	saw = append(saw, r.GetPartition().GetNodes()...)
	if got, want := strings.Join(saw, " "), "flags/dark-mode true node-2=off node-1=auto "+otherSide; got != want {
		return fmt.Errorf("%s reports %q, want %q", n.Name, got, want)
	}
	said, _ := w.run(n, "check")
	return hasWords(said, "run `starling state conflicts --socket ")
}
