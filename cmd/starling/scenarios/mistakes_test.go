package scenarios

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/instances"
)

// failure matches a failed check with the lines below it.
var failure = regexp.MustCompile(`(?m)^fail .*\n(      .*\n)*`)

// failures returns the causes that `starling check` reports, without that of the virtual clock.
func (w world) failures(n *nodetest.Node) []string {
	said, _ := w.run(n, "check")
	isClock := func(text string) bool { return strings.Contains(text, "the clocks agree") }
	return slices.DeleteFunc(failure.FindAllString(said, -1), isClock)
}

// wantOneCause checks the first line and the hint of the only failure, and returns all its lines.
func (w world) wantOneCause(n *nodetest.Node, first, hint string) string {
	w.t.Helper()
	found := w.failures(n)
	if len(found) != 1 {
		w.t.Fatalf("%s reports %d causes, want one:\n%s", n.Name, len(found), strings.Join(found, ""))
	}
	lines := strings.Split(found[0], "\n")
	wantWords(w.t, n.Name+": the first line", lines[0], first)
	wantWords(w.t, n.Name+": the hint", lines[1], "hint: ", hint)
	return found[0]
}

func wantNoWords(t *testing.T, text string, words ...string) {
	t.Helper()
	for _, word := range words {
		if strings.Contains(text, word) {
			t.Errorf("%q is in: %s", word, text)
		}
	}
}

// allListed returns a cluster with a complete list, in which one node can have another key.
func allListed(nodes int, stranger string) nodetest.Options {
	var contacts []string
	for n := range nodes {
		contacts = append(contacts, fmt.Sprintf("'10.0.0.%d:7827'", n+1))
	}
	config := "discovery: {sources: [{kind: static, complete: true, contacts: [" + strings.Join(contacts, ", ") + "]}]}"
	return nodetest.Options{Nodes: nodes, Config: config, ConfigOf: only(stranger, otherKey())}
}

func TestAWrongKeyIsOneCauseOnBothSides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startAll(t, allListed(3, "node-3"))
		w.Sleep(30 * time.Second)
		const cause, fix = "another security.key", "use the same security.key and cluster"

		inside := w.wantOneCause(w.Node(1), cause, "on this node and on "+w.Node(3).Address())
		outside := w.wantOneCause(w.Node(3), cause, fix)
		call, _ := w.run(w.Node(1), "multicall demo.echo")

		wantWords(t, "the consequences", outside, "also: this node has no majority", "also: ping: 1 of 3 replied")
		wantWords(t, "the call", call, cause, fix)
		wantNoWords(t, inside+outside+call, "start its sidecar")
		said, _ := w.run(w.Node(3), "check -o json")
		wantWords(t, "JSON", oneLine(said), `"check": "joined"`, `"cause": "key"`, `"what": "every sidecar replies`)
	})
}

func TestAFirewallInOneDirectionIsOneCauseThatNamesTheDirection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := world{nodetest.New(t, nodetest.Options{Nodes: 3}), t}
		walled := w.Node(3)
		for _, n := range w.Except(walled) {
			w.Refuse(n, walled)
		}
		w.StartAll()

		w.awaitFinding(walled, 2*time.Minute, "cannot connect to this node")

		w.wantOneCause(walled, "a firewall, or else a wrong `advertise`", " to "+walled.Address())
		for _, n := range w.Except(walled) {
			if len(w.failures(n)) > 0 { // a node does not dial one that has connected to it
				w.wantOneCause(n, "cannot connect to node-3", "from this node to "+walled.Address())
			}
		}
	})
}

func TestAFirewallInBothDirectionsIsOneCauseAndNoMissingSidecar(t *testing.T) {
	inCluster(t, allListed(3, ""), func(t *testing.T, w world) {
		w.Node(1).Multicall()
		w.Partition(w.Node(3))

		for _, wait := range []time.Duration{45 * time.Second, 2 * time.Minute} {
			w.Sleep(wait)
			said := w.wantOneCause(w.Node(1), "node-3 is down", "open the firewalls between this node and node-3")
			said += w.wantOneCause(w.Node(3), "2 members are down", "this node cannot distinguish the two")
			call, _ := w.run(w.Node(1), "multicall demo.echo")
			wantWords(t, "the call", call, "open the firewalls")
			wantNoWords(t, said+call, "no sidecar", "start its sidecar", "--why")
		}
	})
}

func TestWithoutAListANodeSaysThatItCannotTellACutFromAStop(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		w.Node(1).Multicall()
		w.Partition(w.Node(3))

		for _, wait := range []time.Duration{30 * time.Second, 2 * time.Minute} {
			w.Sleep(wait)
			said := w.wantOneCause(w.Node(1), "cut off", "repair its network")
			said += w.wantOneCause(w.Node(3), "", "open the firewalls")
			for _, command := range []string{"multicall demo.echo", "topics"} {
				more, _ := w.run(w.Node(1), command)
				wantNoWords(t, said+more, "no sidecar")
			}
		}
	})
}

func TestAKilledNodeIsOneCauseInItsFirstMinute(t *testing.T) {
	inCluster(t, allListed(3, ""), func(t *testing.T, w world) {
		w.Node(1).Multicall()
		w.Node(3).Kill()
		w.Sleep(10 * time.Second)

		said := w.wantOneCause(w.Node(1), "node-3 is down", "start the sidecar of node-3")

		wantWords(t, "the consequences", said, "also: ping: 2 of 3 replied", "no process listens there")
		wantWords(t, "await", w.must(w.Node(1), "await 1"), "2 members are alive (waited for 1)")
	})
}

func TestTwoMistakesAreTwoCausesAndTheKeyComesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startAll(t, allListed(5, "node-5"))
		w.Sleep(30 * time.Second)
		w.Node(1).Multicall()
		w.Node(4).Kill()
		w.Sleep(10 * time.Second)

		found := w.failures(w.Node(1))

		if len(found) != 2 {
			t.Fatalf("want two causes, got:\n%s", strings.Join(found, ""))
		}
		wantWords(t, "the first", found[0], "hint: use the same security.key")
		wantWords(t, "the second", found[1], "hint: start the sidecar of node-4")
	})
}

func TestADrainFailsOnlyTheCheckOfItsOwnNode(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		w.must(w.Node(3), "drain")
		w.Sleep(2 * spread)

		w.wantOneCause(w.Node(3), "draining", "`starling drain --undo --socket "+w.Node(3).Socket())
		said, _ := w.run(w.Node(1), "check")

		wantWords(t, "the note", oneLine(said),
			"note the other members accept calls node-3: draining", "`starling drain --undo` on node-3")
		if found := w.failures(w.Node(1)); len(found) > 0 {
			t.Errorf("another node fails: %s", found)
		}
	})
}

func TestAReplacedContainerIsOneCauseWhoseHintRepairsIt(t *testing.T) {
	inCluster(t, withSeed(3, new(string)), func(t *testing.T, w world) {
		caller := w.Node(1)
		caller.Multicall()
		w.Node(3).App().Kill()
		w.Node(3).Kill()
		w.Add("successor").Start()

		w.Sleep(10 * time.Second)
		w.wantOneCause(caller, "node-3 is down", "run `starling forget node-3")
		w.Sleep(2 * time.Minute)
		w.wantOneCause(caller, "no answer from node-3 (stopped or cut off)", "run `starling forget node-3")
		w.must(caller, "forget node-3")

		if found := w.failures(caller); len(found) > 0 {
			t.Errorf("after the remedy: %s", found)
		}
	})
}

func TestMembersListsAllAbsentInstances(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, withSeed(instances.LeftOutMax+2, new(string)), func(t *testing.T, w world) {
		caller := w.Node(1)
		var names []string
		for _, n := range w.Except(caller) {
			n.Stop()
			names = append(names, n.Name)
		}
		slices.Sort(names)

		w.awaitFinding(caller, time.Minute, "and 1 more, which `starling members` lists")

		wantWords(t, "members", w.must(caller, "members"), "left out of calls: "+strings.Join(names, " "))
	})
}
