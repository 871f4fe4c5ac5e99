package nodetest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/node/nodetest/observed"
	"github.com/starlingmesh/starling/rpc/client"
)

// Members returns the members that the node lists. It ends the test if the node does not respond.
func (n *Node) Members() []client.Member {
	n.c.t.Helper()
	list, err := n.Client().Members(n.c.t.Context())
	n.c.must(err)
	return list
}

// Complete returns an error unless each node, without the excepted ones, lists exactly this number of members. All of them must be
// alive, be the current process of their node, and serve EchoMethod if the cluster has applications.
func (c *Cluster) Complete(members int, except ...*Node) error {
	current := map[string]bool{}
	for _, n := range c.Nodes() {
		current[n.ID()] = true
	}
	for _, n := range c.Except(except...) {
		list, err := n.Client().Members(c.t.Context())
		if err != nil {
			return fmt.Errorf("%s: %w", n.Name, err)
		}
		for _, m := range list {
			if m.Status != "alive" || !current[m.NodeID] || !c.options.NoApps && !slices.Contains(m.Handlers, EchoMethod) {
				return fmt.Errorf("%s lists %s as %s with the methods %v (current process: %t)", n.Name, m.Name, m.Status, m.Handlers, current[m.NodeID])
			}
		}
		if len(list) != members {
			return fmt.Errorf("%s lists %d members, want %d", n.Name, len(list), members)
		}
	}
	return nil
}

// allJoined returns an error unless each node has the members and the entries.
func (c *Cluster) allJoined() error {
	for _, n := range c.Nodes() {
		if s, err := n.Client().Status(c.t.Context()); err != nil {
			return err
		} else if s.GetPhase() != "joined" {
			return fmt.Errorf("%s is %s", n.Name, s.GetPhase())
		}
	}
	return nil
}

// allLinked returns an error unless each node has a link with each member.
func (c *Cluster) allLinked() error {
	for _, n := range c.Nodes() {
		for _, m := range n.Members() {
			if !m.Self && !m.Linked {
				return fmt.Errorf("%s has no link with %s", n.Name, m.Name)
			}
		}
	}
	return nil
}

// Multicall calls EchoMethod on all nodes. An error ends the test; failures of nodes are in the results.
func (n *Node) Multicall(opts ...client.CallOption) *client.Results {
	n.c.t.Helper()
	r, err := n.Client().Multicall(n.c.t.Context(), EchoMethod, client.Text("hello"), opts...)
	if err != nil {
		n.c.t.Fatalf("multicall from %s: %v", n.Name, err)
	}
	return r
}

// Verdicts returns the results by node name. It fails the test unless there is exactly one for each name in the cluster.
func (c *Cluster) Verdicts(r *client.Results) map[string]client.NodeVerdict {
	c.t.Helper()
	return observed.Verdicts(c.t, r.Verdicts, namesOf(c.Nodes()))
}

// WantVerdicts expects one of the given verdicts from some nodes, and a reply from all others.
func (c *Cluster) WantVerdicts(r *client.Results, from []*Node, one ...client.Verdict) {
	c.t.Helper()
	observed.WantVerdicts(c.t, r.Verdicts, namesOf(c.Nodes()), namesOf(from), one...)
}

func namesOf(nodes []*Node) (names []string) {
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return names
}

// A Watch has the changes of members that some nodes have reported since the call of Cluster.Watch.
type Watch struct {
	c     *Cluster
	nodes []*Node

	mu      sync.Mutex // guards changes
	changes map[*Node][]client.MemberChange
}

// Watch follows the members as the given nodes see them, until the test ends.
func (c *Cluster) Watch(nodes ...*Node) *Watch {
	w := &Watch{c: c, nodes: nodes, changes: map[*Node][]client.MemberChange{}}
	for _, n := range nodes {
		changes := n.Client().Watch(c.t.Context())
		c.running.Go(func() {
			for change, err := range changes {
				if err != nil {
					return
				}
				w.mu.Lock()
				w.changes[n] = append(w.changes[n], change)
				w.mu.Unlock()
			}
		})
	}
	synctest.Wait() // each watch begins with the present members
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.changes)
	return w
}

// count returns how often a node has reported an event about a member, or about all members if member is empty.
func (w *Watch) count(n *Node, event, member string) (count int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, change := range w.changes[n] {
		if change.Event == event && (member == "" || change.Member.Name == member) {
			count++
		}
	}
	return count
}

// Await waits until all nodes have reported an event, such as "down", about a member. After limit, it ends the test.
func (w *Watch) Await(event, member string, limit time.Duration) {
	w.c.t.Helper()
	w.c.Await(fmt.Sprintf("%d nodes report %s for %s", len(w.nodes), event, member), limit, func() error {
		for _, n := range w.nodes {
			if w.count(n, event, member) == 0 {
				return fmt.Errorf("%s has not reported it", n.Name)
			}
		}
		return nil
	})
}

// Want expects that each node has reported an event a number of times, about a member or about all members if member is empty.
func (w *Watch) Want(event, member string, want int) {
	w.c.t.Helper()
	synctest.Wait()
	for _, n := range w.nodes {
		if got := w.count(n, event, member); got != want {
			w.c.t.Errorf("%s has reported %s for %q %d times, want %d", n.Name, event, member, got, want)
		}
	}
}

// Probe requests a path of http.listen, such as /readyz, from the latest process. It returns the status and the body.
func (n *Node) Probe(path string) (status int, body string) {
	response := httptest.NewRecorder()
	n.latest().Probes().ServeHTTP(response, httptest.NewRequestWithContext(n.c.t.Context(), http.MethodGet, path, nil))
	return response.Code, response.Body.String()
}

// Metrics reads /metrics. It returns the values by name and labels, such as starling_members{status="alive"}.
func (n *Node) Metrics() map[string]float64 {
	n.c.t.Helper()
	status, body := n.Probe("/metrics")
	if status != http.StatusOK {
		n.c.t.Fatalf("%s: /metrics has the status %d: %s", n.Name, status, body)
	}
	return observed.Metrics(n.c.t, body)
}
