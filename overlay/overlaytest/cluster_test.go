package overlaytest

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/internal/testing/poll"
	"github.com/starlingmesh/starling/overlay"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

const clusterName = "victims"

// eventually is the maximum time that a test waits for an event.
const eventually = 2 * time.Minute

// node is a normal node that replies to every call.
type node struct {
	*overlay.Overlay
	name  string
	ended chan struct{}
	err   error // the reason of its end; valid when ended is closed

	mu      sync.Mutex // guards the rest
	ref     uint64     // of the last call
	replied map[uint64]int
	done    map[uint64]chan struct{}
	news    map[peer.ID]int // received messages of the topic "news", by their origin
	missed  map[peer.ID]uint64
	entries map[peer.ID]string // values of the key "entry" by their owner
}

// Handle handles an output of the node.
func (n *node) Handle(out protocol.Output) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch out := out.(type) {
	case protocol.Dispatch:
		n.Submit(protocol.LocalResult{ID: out.ID, Result: protocol.Result{Outcome: protocol.Replied, Executed: protocol.ExecutedYes, Stage: protocol.StageFinished}})
	case protocol.CallVerdict:
		if out.Verdict == protocol.Replied && !out.Extra {
			n.replied[out.Ref]++
		}
	case protocol.CallDone:
		close(n.done[out.Ref])
	case protocol.Deliver:
		if out.Body.Method == "news" {
			n.news[out.ID.Origin]++
		}
	case protocol.StateChanged:
		for _, change := range out.Changes {
			n.entries[change.Owner] = change.Value
		}
	case protocol.Gap:
		n.missed[out.Origin] += out.Count
	default:
	}
}

// cluster is a few normal nodes. Hostile members have the same key.
type cluster struct {
	t     *testing.T
	key   keys.Key
	nodes []*node
	log   logs // of all nodes

	memory *memory.Budget // of the nodes that start next; nil: no limit
}

// logs is a buffer for log messages.
type logs struct {
	mu   sync.Mutex // guards text
	text strings.Builder
}

// Write appends a log message.
func (l *logs) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// count returns the number of lines with all parts.
func (l *logs) count(parts ...string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.text.String()) {
		if !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(line, part) }) {
			n++
		}
	}
	return n
}

func newCluster(t *testing.T, n int) *cluster {
	c := &cluster{t: t, key: keys.New()}
	for i := range n {
		var contacts []string
		if i > 0 {
			contacts = []string{c.nodes[0].Addr().String()}
		}
		c.start(fmt.Sprintf("node-%d", i+1), contacts...)
	}
	c.unharmed()
	return c
}

// await waits until a condition is true.
func (c *cluster) await(what string, isTrue func() bool) {
	c.t.Helper()
	if err := poll.Within(eventually, time.Millisecond, poll.True(isTrue)); err != nil {
		c.t.Fatalf("%s: %v", what, err)
	}
}

func (c *cluster) start(name string, contacts ...string) *node {
	c.t.Helper()
	cfg := overlay.Default()
	cfg.Cluster, cfg.Name, cfg.Listen = clusterName, name, "127.0.0.1:0"
	cfg.Memory = c.memory
	cfg.Limits.Link.WriteStall, cfg.Limits.Unacked = eventually, eventually // a slow machine must not end the link of a hostile member
	cfg.Core.Views.RequestTimeout = 15 * time.Second                        // nor close it before the first request has arrived
	var err error
	if cfg.Keys, err = keys.FromKeys(clusterName, c.key); err != nil {
		c.t.Fatal(err)
	}
	o, err := overlay.New(cfg, slog.New(slog.NewTextHandler(&c.log, nil)).With("node", name))
	if err != nil {
		c.t.Fatal(err)
	}
	n := &node{Overlay: o, name: name, ended: make(chan struct{}), replied: map[uint64]int{}, done: map[uint64]chan struct{}{}, news: map[peer.ID]int{}, missed: map[peer.ID]uint64{}, entries: map[peer.ID]string{}}
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		n.err = o.Run(ctx, n)
		close(n.ended)
	}()
	c.t.Cleanup(func() { cancel(); <-n.ended })
	var list []protocol.Contact
	for _, addr := range contacts {
		list = append(list, protocol.Contact{Addrs: []string{addr}})
	}
	o.Contacts(list)
	c.nodes = append(c.nodes, n)
	return n
}

// calls calls the selected nodes, and returns the number of replies. It does not wait for more than enough replies.
func (n *node) calls(selected protocol.Selector, enough int) int {
	done := make(chan struct{})
	n.mu.Lock()
	n.ref++
	ref := n.ref
	n.done[ref] = done
	n.mu.Unlock()
	n.Submit(protocol.StartCall{Ref: ref, Select: selected, Request: protocol.Request{Mode: protocol.ModeCall, Method: "m"}, Budget: 5 * time.Second, MinReplies: enough})
	select {
	case <-done:
	case <-n.ended:
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.replied[ref]
}

// heard returns how many messages of another node this one has received.
func (n *node) heard(from *node) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.news[from.Self().ID]
}

// unharmed waits until each node reaches all others. It fails the test if one has ended.
func (c *cluster) unharmed() {
	c.t.Helper()
	for _, n := range c.nodes {
		err := poll.Within(eventually, 5*time.Millisecond, func() error {
			got := n.calls(protocol.Selector{}, len(c.nodes))
			select {
			case <-n.ended:
				c.t.Fatalf("%s has ended: %v", n.name, n.err)
			default:
			}
			if got != len(c.nodes) {
				return fmt.Errorf("%s reaches %d of %d nodes", n.name, got, len(c.nodes))
			}
			return nil
		})
		if err != nil {
			c.t.Fatal(err)
		}
	}
}

// member returns a hostile member with a connection to a node. If it joins, the node also accepts its broadcasts and calls.
func (c *cluster) member(to *node, joins bool) *Peer {
	c.t.Helper()
	kind := protocol.LinkPool
	if joins {
		kind = protocol.LinkOverlay
	}
	p, err := Dial(to.Addr().String(), c.identity("mallory"), kind)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(p.Close)
	if joins {
		if err := p.Join(); err != nil {
			c.t.Fatal(err)
		}
	}
	return p
}

// identity returns the identity of a hostile member that accepts connections.
func (c *cluster) identity(name string) Identity {
	return c.listen(name, func(protocol.Message) []protocol.Message { return nil })
}

func (c *cluster) listen(name string, respond func(protocol.Message) []protocol.Message) Identity {
	c.t.Helper()
	who, err := NewIdentity(clusterName, c.key, name)
	if err != nil {
		c.t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = l.Close() })
	who.Addrs = []string{l.Addr().String()}
	go Listen(l, who, respond)
	return who
}

func (n *node) HandleCalls(events []protocol.Output) {
	for _, event := range events {
		n.Handle(event)
	}
}
