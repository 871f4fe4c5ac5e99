package localcluster_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/localcluster"
	"github.com/starlingmesh/starling/internal/localcluster/clustertest"
	"github.com/starlingmesh/starling/overlay/keys"
)

func seeds(addrs ...string) string {
	return `[{kind: static, refresh: 1s, contacts: ["` + strings.Join(addrs, `", "`) + `"]}]`
}

// closedPort returns an address at which nothing listens.
func closedPort(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}

func TestANodeThatIsAloneSaysWhy(t *testing.T) {
	web := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(web.Close)
	closed := closedPort(t)
	w := startAll(t, localcluster.Options{Nodes: 3, NoApps: true, Change: func(name string, s *localcluster.Settings) {
		s.Security, s.ExtraYAML = "{key: "+keys.New().Reveal()+"}", clustertest.HTTP
		switch name {
		case "node-1": // its file contains the other nodes, but all nodes have different keys
		case "node-2":
			s.Sources = seeds(web.Listener.Addr().String())
		case "node-3":
			s.Sources = seeds(closed)
		}
	}})
	for i, want := range []string{
		"it has another security.key, cluster or certificate authority", "it does not respond like a Starling node", "no process listens there",
	} {
		b := w.Node(i + 1)
		w.Await(b.Name+" says why it is alone", 10*time.Second, func() error {
			said, code := w.Run("check", "--socket", b.Socket())
			if code != 6 || !strings.Contains(said, want) {
				return fmt.Errorf("exit code %d, want 6 and %q: %s", code, want, said)
			}
			return nil
		})
		if m := w.Metrics(b); m["starling_joined"] != 0 {
			t.Errorf("the metric starling_joined of %s is not 0", b.Name)
		}
	}
}

// A balancer forwards connections: the first one to the first target, the others to the next ones in turn.
type balancer struct {
	net.Listener
	targets atomic.Pointer[[]string]
	next    atomic.Int64
}

func newBalancer(t *testing.T) *balancer {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b := &balancer{Listener: l}
	var open sync.WaitGroup
	t.Cleanup(open.Wait)
	t.Cleanup(func() { _ = l.Close() })
	open.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			open.Go(func() { b.forward(c) })
		}
	})
	return b
}

func (b *balancer) forward(c net.Conn) {
	defer c.Close()
	targets := b.targets.Load()
	if targets == nil {
		return
	}
	to, err := net.Dial("tcp", (*targets)[int(b.next.Add(1)-1)%len(*targets)])
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(to, c)
		_ = to.Close()
	}()
	_, _ = io.Copy(c, to)
}

func TestNodesFindEachOtherThroughAVirtualIPThatLeadsBackFirst(t *testing.T) {
	virtual := map[string]*balancer{"node-1": newBalancer(t), "node-2": newBalancer(t)}
	w := startAll(t, localcluster.Options{Nodes: 2, NoApps: true, Change: func(name string, s *localcluster.Settings) {
		s.Sources = seeds(virtual[name].Addr().String())
	}})
	one, two := w.Node(1).Address(), w.Node(2).Address()
	virtual["node-1"].targets.Store(&[]string{one, one, two})
	virtual["node-2"].targets.Store(&[]string{two, two, one})
	w.Await("both know both", 30*time.Second, func() error {
		for _, b := range w.Nodes() {
			if list, err := b.Client().Members(t.Context()); err != nil || len(list) != 2 {
				return fmt.Errorf("%s knows %d members: %w", b.Name, len(list), err)
			}
		}
		return nil
	})
	if n := virtual["node-1"].next.Load() + virtual["node-2"].next.Load(); n < 3 {
		t.Errorf("%d connections through the virtual IPs: the first connection of each node did not lead to the node itself", n)
	}
}

func TestARestartedNodeIsNeitherDownNorAgainstTheMajority(t *testing.T) {
	w := clustertest.Start(t, localcluster.Options{Nodes: 2, NoApps: true, Change: func(_ string, s *localcluster.Settings) { s.ExtraYAML = clustertest.HTTP }})
	first, second := w.Node(1), w.Node(2)
	for range 3 {
		second.Kill()
		if err := w.Restart(w.WaitContext(10*time.Second), second); err != nil {
			t.Fatal(err)
		}
		w.Await("both know both", 10*time.Second, func() error { return w.Complete(2) })
	}
	w.Await("nobody counts as down", 10*time.Second, func() error {
		m := w.Metrics(first)
		if down, alive := m[`starling_members{status="down"}`], m[`starling_members{status="alive"}`]; down != 0 || alive != 2 {
			return fmt.Errorf("%v alive, %v down", alive, down)
		}
		return nil
	})
	if said, _ := w.Run("status", "--socket", first.Socket()); !strings.Contains(said, "majority      yes") {
		t.Errorf("no majority after restarts: %s", said)
	}
}
