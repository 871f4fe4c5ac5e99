package clustertest

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/internal/testing/race"
	"github.com/starlingmesh/starling/node/nodetest/observed"
	"github.com/starlingmesh/starling/rpc/client"
)

// Multicall calls the echo method on all nodes. An error ends the test; failures of nodes are in the results.
func (w *Cluster) Multicall(b *localcluster.Node, opts ...client.CallOption) *client.Results {
	w.t.Helper()
	opts = append([]client.CallOption{client.Timeout(HangTimeout)}, opts...)
	a, err := b.Client().Multicall(w.t.Context(), localcluster.EchoMethod, client.Text("hello"), opts...)
	if err != nil {
		w.t.Fatalf("multicall from %s: %v", b.Name, err)
	}
	return a
}

// Meet makes sure that two nodes have received a message directly from each other. Otherwise a node that fails in its first 40 seconds
// looks like a member that never existed: calls omit it, and it does not count as down.
func (w *Cluster) Meet(b, other *localcluster.Node) {
	w.t.Helper()
	if a := w.Multicall(b, client.To(other.Name)); a.Summary.Replied != 1 {
		w.t.Fatalf("%s calls %s: %+v, want a reply", b.Name, other.Name, a.Verdicts)
	}
}

// WantVerdicts expects one of the given verdicts from some nodes, and replied or delivered from all others.
func (w *Cluster) WantVerdicts(a *client.Results, from []*localcluster.Node, one ...client.Verdict) {
	w.t.Helper()
	observed.WantVerdicts(w.t, a.Verdicts, namesOf(w.Nodes()), namesOf(from), one...)
}

func namesOf(nodes []*localcluster.Node) (names []string) {
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return names
}

// MemberEvents has the member events that a node has reported since the call of WatchMembers.
type MemberEvents struct {
	node *localcluster.Node

	mu     sync.Mutex // guards events
	events []client.MemberChange
}

// WatchMembers watches the members as the given nodes see them, until the test ends. It returns when every watch has its first
// snapshot.
func (w *Cluster) WatchMembers(nodes ...*localcluster.Node) []*MemberEvents {
	w.t.Helper()
	ctx, cancel := context.WithCancel(w.t.Context())
	var all []*MemberEvents
	var wg, first sync.WaitGroup
	for _, b := range nodes {
		n := &MemberEvents{node: b}
		all = append(all, n)
		first.Add(1)
		wg.Go(func() { n.listen(ctx, sync.OnceFunc(first.Done)) })
	}
	w.t.Cleanup(func() { cancel(); wg.Wait() })
	first.Wait()
	return all
}

func (n *MemberEvents) listen(ctx context.Context, begun func()) {
	defer begun() // also if the watch failed
	members, err := n.node.Client().Members(ctx)
	if err != nil {
		return
	}
	first := map[string]bool{} // the watch begins with these
	for _, m := range members {
		first[m.NodeID] = true
	}
	for change, err := range n.node.Client().Watch(ctx) {
		if err != nil {
			return
		}
		if change.Event == "up" && first[change.Member.NodeID] {
			if delete(first, change.Member.NodeID); len(first) == 0 {
				begun()
			}
			continue
		}
		n.mu.Lock()
		n.events = append(n.events, change)
		n.mu.Unlock()
	}
}

// Events returns the events about a member, or about all members if member is empty. An empty kind selects all kinds.
func (n *MemberEvents) Events(kind, member string) []client.MemberChange {
	n.mu.Lock()
	defer n.mu.Unlock()
	var list []client.MemberChange
	for _, e := range n.events {
		if (kind == "" || e.Event == kind) && (member == "" || e.Member.Name == member) {
			list = append(list, e)
		}
	}
	return list
}

// AwaitEvent waits until all watches have received an event about a member.
func (w *Cluster) AwaitEvent(all []*MemberEvents, kind, member string, bound time.Duration) time.Duration {
	w.t.Helper()
	return w.Await(fmt.Sprintf("%d sidecars know that %s is %s", len(all), member, kind), bound, func() error {
		var missing []string
		for _, n := range all {
			if len(n.Events(kind, member)) == 0 {
				missing = append(missing, n.node.Name)
			}
		}
		if len(missing) > 0 {
			return fmt.Errorf("%d sidecars do not know it: %s", len(missing), strings.Join(missing, " "))
		}
		return nil
	})
}

// WantEvents expects that each watch has received a number of events of a kind about a member, or about all if member
// is empty.
func (w *Cluster) WantEvents(all []*MemberEvents, kind, member string, want int) {
	w.t.Helper()
	for _, n := range all {
		if got := n.Events(kind, member); len(got) != want {
			w.t.Errorf("%s received %d events that a member (%s) is %s, want %d: %v", n.node.Name, len(got), member, kind, want, got)
		}
	}
}

// HTTP is a value for Settings.ExtraYAML. Nodes need it to serve their metrics.
const HTTP = "http: {listen: 127.0.0.1:0}\n"

var probesAddr = regexp.MustCompile(`msg="serving probes and metrics over HTTP" addr=(\S+)`)

// Metrics reads /metrics. It returns the values by name and labels, e.g. starling_members{status="alive"}.
func (w *Cluster) Metrics(b *localcluster.Node) map[string]float64 {
	w.t.Helper()
	var at [][][]byte
	find := func() error {
		log, err := os.ReadFile(b.LogFile())
		if at = probesAddr.FindAllSubmatch(log, -1); err == nil && at == nil {
			err = fmt.Errorf("it contains:\n%s", log)
		}
		return err
	}
	if find() != nil { // the socket of a new sidecar can respond before this line is written
		w.Await("the log of "+b.Name+" has the address of its metrics", time.Second, find)
	}
	r, err := http.NewRequestWithContext(w.t.Context(), http.MethodGet, "http://"+string(at[len(at)-1][1])+"/metrics", nil)
	if err != nil {
		w.t.Fatal(err)
	}
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		w.t.Fatalf("%s: %v", b.Name, err)
	}
	defer func() { _ = res.Body.Close() }()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		w.t.Fatalf("%s: %v", b.Name, err)
	}
	return observed.Metrics(w.t, string(text))
}

// Refused returns how many connections a node has rejected for a reason.
func (w *Cluster) Refused(b *localcluster.Node, reason string) int {
	w.t.Helper()
	return int(w.Metrics(b)[fmt.Sprintf("starling_overlay_refused_total{reason=%q}", reason)])
}

// Memory returns the memory that a sidecar has allocated (RssAnon of proc_pid_status(5)), in bytes. Pages of the program file are
// not included, because the kernel loads and removes them at any time. It returns 0 without /proc, and with -race, which needs
// many times as much memory.
func (w *Cluster) Memory(b *localcluster.Node) int {
	w.t.Helper()
	if race.Enabled {
		return 0
	}
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", b.PID()))
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) == 3 && f[0] == "RssAnon:" {
			kib, err := strconv.Atoi(f[1])
			if err != nil {
				w.t.Fatal(err)
			}
			return kib << 10
		}
	}
	w.t.Fatalf("%s: no RssAnon", b.Name)
	return 0
}
