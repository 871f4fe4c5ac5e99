package scenarios

import (
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/flow"
	"github.com/starlingmesh/starling/strategies/static"
)

// Each test in this file needs one connection between two parts of a node, whose own tests cannot see it.

// relayedSources are lists of seeds that also join a channel, as the source kubernetes does to share its watch.
type relayedSources struct {
	mu       sync.Mutex              // guards the rest
	send     map[string]func([]byte) // by the name of the node
	received []string
}

func (*relayedSources) Validate() error { return nil }

func (r *relayedSources) Source(self discovery.Sidecar) (discovery.Source, error) {
	send, _ := self.Relay.Join("pods", func(from string, data []byte) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.received = append(r.received, fmt.Sprintf("%s got %s from %s", self.Name, data, from))
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	r.send[self.Name] = send
	seeds := static.Default()
	seeds.Contacts = shopList[:3]
	return seeds.Source(self)
}

func TestTheMessageOfADiscoverySourceReachesTheSourcesOfAllOtherNodes(t *testing.T) {
	r := &relayedSources{send: map[string]func([]byte){}}
	sources := []config.Source{{Kind: "static", Options: r}}
	o := nodetest.Options{Nodes: 3, NoApps: true, Config: "discovery: {sources: []}", Sources: sources}
	inCluster(t, o, func(t *testing.T, w world) {
		r.send["node-1"]([]byte("a list"))
		w.Sleep(spread)

		r.mu.Lock()
		defer r.mu.Unlock()
		slices.Sort(r.received)
		from := " got a list from " + w.Node(1).ID()
		if want := []string{"node-2" + from, "node-3" + from}; !slices.Equal(r.received, want) {
			t.Errorf("got %q, want %q", r.received, want)
		}
	})
}

func TestCastsThatWaitForOneNodeDoNotDelayACastToAnother(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true}, func(t *testing.T, w world) {
		w.handle(w.Node(3), "m", 0)
		healthy := w.handle(w.Node(2), "m", 0)
		app := w.Node(1).Client()
		w.Node(3).Pause()
		for n := range flow.CallsMax + 10 { // the last ones must wait for node-3
			w.Go(func() { _ = app.Cast(w.Context(), "node-3", "m", numbered(n, 4)) }) // that node hangs
			w.Sleep(time.Millisecond)                                                 // or the casts share a call
		}

		w.Go(func() { _ = app.Cast(w.Context(), "node-2", "m", numbered(0, 4)) }) // its handler counts it

		w.Await("node-2 has its cast", flow.Patience/10, func() error { return healthy.has(1, false) })
	})
}

// No result of a plain abcast shows which instance has missed it, so the sender reports it to the recovery.
func TestAnInstanceThatWasAwayDuringAPlainAbcastIsRecovered(t *testing.T) {
	withCaches(t, func(_ *testing.T, c *caches) {
		c.Node(3).Stop()
		c.Sleep(10 * time.Second)

		c.must(c.Node(1), "abcast purge")
		c.Sleep(spread)
		c.Node(3).Start()
		c.Sleep(20 * time.Second)

		c.want("BAN", "0 0 1")
	})
}

// A recovery is retried until it has run. If its own recovery followed too, each miss could cause a chain of them.
func TestARecoveryThatFailsCausesNoRecoveryOfItsOwn(t *testing.T) {
	const routes = `forward:
  - {method: purge, url: "http://127.0.0.1:8080/", verbs: [PURGE], recover: flush}
  - {method: flush, url: "http://127.0.0.1:8080/", verbs: [BAN], recover: reset}
  - {method: reset, url: "http://127.0.0.1:8080/", verbs: [DELETE]}
`
	withCachesOf(t, func(*nodetest.Node) string { return routes }, func(t *testing.T, c *caches) {
		c.hosts["node-3"].Kill()
		c.run(c.Node(1), "multicall purge")
		c.Sleep(5 * time.Second)

		said, _ := c.run(c.Node(1), "check")
		c.start(c.Node(3))
		c.Sleep(20 * time.Second)

		wantWords(t, "check", said, "flush is pending")
		c.want("BAN", "0 0 1")
		c.want(http.MethodDelete, "0 0 0")
	})
}
