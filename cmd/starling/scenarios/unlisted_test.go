package scenarios

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/internal/base/life"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// These tests have platforms that list an instance only when it is healthy.

func TestALoneNodeIsNotTheClusterWhileTheListIsEmpty(t *testing.T) {
	quick.SkipHeavy(t)
	for _, expect := range []string{"1", "2"} {
		synctest.Test(t, func(t *testing.T) {
			config := func(n *nodetest.Node) string {
				return "discovery: {sources: [{kind: file, format: list, path: '" + n.Dir() + "/peers'}]}\n" +
					"bootstrap: {expect: " + expect + "}"
			}
			w := world{nodetest.New(t, nodetest.Options{Nodes: 2, ConfigOf: config}), t}
			each(w.Nodes(), func(n *nodetest.Node) { listInFile(n) })
			w.StartAll()
			w.Sleep(10 * time.Minute)
			w.wantMajority(false, w.Nodes()...)
			if said, code := w.run(w.Node(1), "multicall "+nodetest.EchoMethod); code != term.Partial {
				t.Errorf("expect %s: exit code %d: %s", expect, code, said)
			}
			each(w.Nodes(), func(n *nodetest.Node) { listInFile(n, shopList[:2]...) })
			w.awaitComplete(time.Minute)
			w.Sleep(hangIsDown)
			w.wantMajority(true, w.Nodes()...)
			w.must(w.Node(1), "multicall "+nodetest.EchoMethod)
		})
	}
}

func TestOnlyATaskThatHasNeverServedAndIsNotListedIsExcused(t *testing.T) {
	quick.SkipHeavy(t)
	lacksIt := func(n *nodetest.Node) string { return listInFile(n, shopList[:2]...) }
	for name, c := range map[string]struct {
		config    func(*nodetest.Node) string
		hasServed bool
		isExcused bool
	}{
		"starting":    {config: lacksIt, isExcused: true},
		"has served":  {config: lacksIt, hasServed: true},
		"listed":      {config: func(n *nodetest.Node) string { return listInFile(n, shopList[:3]...) }},
		"static list": {},
	} {
		inCluster(t, nodetest.Options{Nodes: 3, ConfigOf: c.config}, func(t *testing.T, w world) {
			handler := func(context.Context, *client.Request) (client.Payload, error) { return client.Text(""), nil }
			w.Node(1).App().Serve("clear", handler)
			w.Node(2).App().Serve("clear", handler)
			if c.hasServed {
				app := w.Node(3).Connect(client.Options{})
				app.Serve("clear", handler)
				app.Kill()
			}
			w.Sleep(spread)
			if said, code := w.run(w.Node(1), "multicall clear --require serving"); (code == 0) != c.isExcused {
				t.Errorf("%s: exit code %d: %s", name, code, said)
			}
			if said, code := w.run(w.Node(1), "multicall clear"); code == 0 {
				t.Errorf("%s: the default excuses it: %s", name, said)
			}
		})
	}
}

func TestATaskIsExcusedFromTheMomentAtWhichItJoins(t *testing.T) {
	quick.SkipHeavy(t)
	config := func(n *nodetest.Node) string { return listInFile(n, shopList[:2]...) }
	inCluster(t, nodetest.Options{Nodes: 2, ConfigOf: config}, func(t *testing.T, w world) {
		each(w.Nodes(), func(n *nodetest.Node) { n.App().Serve("clear", nodetest.Echo) })
		w.Sleep(spread)
		w.Add("node-3").Start()
		for range 200 {
			w.must(w.Node(1), "multicall clear --require serving")
			w.Sleep(5 * time.Millisecond)
		}
	})
}

// No member remembers the earlier sidecars then.
func TestAnApplicationThatOutlastsAllSidecarsIsNotExcusedAsStarting(t *testing.T) {
	quick.SkipHeavy(t)
	for name, c := range map[string]struct {
		end       func(*nodetest.Node)
		isDrained bool
	}{
		"stopped": {end: (*nodetest.Node).Stop},
		"killed":  {end: (*nodetest.Node).Kill},
		"drained": {end: (*nodetest.Node).Stop, isDrained: true},
	} {
		inCluster(t, nodetest.Options{Nodes: 2}, func(t *testing.T, w world) {
			each(w.Nodes(), func(n *nodetest.Node) { n.App().Serve("clear", nodetest.Echo) })
			w.Sleep(spread)
			if c.isDrained {
				w.must(w.Node(2), "drain")
			}
			each(w.Nodes(), c.end)
			w.Node(2).App().Pause() // it is slow to reconnect
			defer w.Node(2).App().Resume()
			each(w.Nodes(), (*nodetest.Node).Start)
			w.Sleep(10 * time.Second)
			if said, code := w.run(w.Node(1), "multicall clear --require serving"); (code == 0) != c.isDrained {
				t.Errorf("%s: exit code %d: %s", name, code, said)
			}
		})
	}
}

func TestANodeThatNeverGotAListFailsCalls(t *testing.T) {
	for list, isUnanswered := range map[string]bool{"/.": true, "/peers, complete: false": false} {
		synctest.Test(t, func(t *testing.T) {
			config := func(n *nodetest.Node) string {
				n.WriteFile("peers", "10.0.0.1:7827 10.0.0.2:7827") // a directory, in contrast, cannot be read
				return "discovery: {sources: [{kind: file, format: list, path: " + n.Dir() + list + "}]}"
			}
			w := world{nodetest.New(t, nodetest.Options{Nodes: 2, ConfigOf: config}), t}
			n := w.Node(1)
			n.Start()
			w.Sleep(2 * time.Minute)
			const call = "multicall " + nodetest.EchoMethod
			const abcast = "abcast " + nodetest.EchoMethod
			for command, want := range map[string]int{
				call:                          term.Partial,
				call + " --min-replies 1":     term.OK,
				abcast:                        term.OK,
				abcast + " --confirm handler": term.Partial,
			} {
				if said, code := w.run(n, command); code != want {
					t.Errorf("%s: %s: exit code %d, want %d: %s", list, command, code, want, said)
				}
			}
			s := n.Multicall().Snapshot
			if !life.IsPartition(s.Incomplete) || (s.UnansweredSource == "file") != isUnanswered {
				t.Errorf("%s: %+v", list, s)
			}
		})
	}
}

func TestALoneNodeReportsAListThatWasNeverFound(t *testing.T) {
	const warning = "discovery lists no node"
	for _, c := range []struct {
		sources, more string
		code          int
	}{
		{sources: "{kind: file, format: list, path: DIR/typo}", code: term.Partial},
		{sources: "{kind: file, format: list, path: DIR/typo}", more: "bootstrap: {expect: 2}", code: term.Partial},
		{sources: "{kind: file, format: list, path: DIR/typo}, {kind: file, name: b, format: list, path: DIR/peers}"},
	} {
		synctest.Test(t, func(t *testing.T) {
			config := func(n *nodetest.Node) string {
				n.WriteFile("peers", n.Address())
				return "discovery: {sources: [" + strings.ReplaceAll(c.sources, "DIR", n.Dir()) + "]}\n" + c.more
			}
			w := world{nodetest.New(t, nodetest.Options{Nodes: 1, ConfigOf: config}), t}
			w.Node(1).Start()
			w.Sleep(2 * time.Minute)
			said, code := w.run(w.Node(1), "multicall --require serving "+nodetest.EchoMethod)
			if code != c.code || strings.Contains(oneLine(said), warning) != (c.code == term.Partial) {
				t.Errorf("%+v: exit code %d: %s", c, code, said)
			}
		})
	}
}

func TestTheStatisticsNameASourceWhileItFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := func(n *nodetest.Node) string {
			return "discovery: {sources: [{kind: file, format: list, path: " + n.Dir() + "/peers}]}"
		}
		w := world{nodetest.New(t, nodetest.Options{Nodes: 1, ConfigOf: config}), t}
		n := w.Node(1)
		n.Start()
		for _, fails := range []bool{true, false} {
			w.Sleep(2 * time.Minute)
			said := w.must(n, "multicall starling.stats --min-replies 1 -o json")
			if strings.Contains(said, "failing_sources") != fails {
				t.Errorf("the source fails: %v, but got %s", fails, said)
			}
			n.WriteFile("peers", n.Address())
		}
	})
}
