package gossip

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/internal/testing/freeport"
	"github.com/starlingmesh/starling/tests/clustertest"
	"github.com/starlingmesh/starling/tests/e2e/netns"
)

func TestMain(m *testing.M) {
	if _, err := exec.LookPath("serf"); err != nil {
		if err := netns.Install("serf"); err != nil {
			fmt.Fprintln(os.Stderr, "cannot install the Debian package serf:", err)
			os.Exit(1)
		}
	}
	clustertest.Main(m)
}

const (
	join    = 10 * time.Second
	failure = 6 * time.Second // until a killed node is down
)

// gossipNodes contains the gossip ports of the nodes. The first node is the only contact of the others.
type gossipNodes struct {
	t     *testing.T
	dir   string
	ports []int
	more  string // further options of the source
}

func newNodes(t *testing.T, nodes int, more string) *gossipNodes {
	t.Helper()
	n := &gossipNodes{t: t, dir: t.TempDir(), more: more}
	for range nodes {
		n.ports = append(n.ports, freeport.Reserve(t))
	}
	return n
}

func (n *gossipNodes) contact() string { return fmt.Sprintf("127.0.0.1:%d", n.ports[0]) }

func (n *gossipNodes) options() localcluster.Options {
	return localcluster.Options{Nodes: len(n.ports), Change: func(name string, s *localcluster.Settings) {
		var i int
		if _, err := fmt.Sscanf(name, "node-%d", &i); err != nil {
			n.t.Errorf("%s: %v", name, err)
		}
		s.Sources = fmt.Sprintf("[{kind: gossip, profile: local, bind: '127.0.0.1:%d', join: ['%s'], rejoin_every: 1s, snapshot_file: '%s'%s}]",
			n.ports[i-1], n.contact(), filepath.Join(n.dir, name), n.more)
		s.ExtraYAML = clustertest.HTTP
	}}
}

func counter(w *clustertest.Cluster, b *localcluster.Node, what string) float64 {
	return w.Metrics(b)[fmt.Sprintf(`starling_discovery_strategy_total{source="gossip",what=%q}`, what)]
}

func candidates(w *clustertest.Cluster, b *localcluster.Node) float64 {
	return w.Metrics(b)[`starling_discovery_candidates{source="gossip"}`]
}

func TestNodesFindEachOtherWithoutTheirContactAfterARestart(t *testing.T) {
	t.Parallel()
	n := newNodes(t, 5, "")
	began := time.Now()
	w := clustertest.Start(t, n.options())
	w.LogDuration("five are one cluster", began, join)
	w.Await("and are linked", join, func() error { return w.OneComponent(4) })
	contact, victim := w.Node(1), w.Node(3)
	w.Await("each has the others from the gossip, and a snapshot", join, func() error {
		for _, b := range w.Nodes() {
			if got := candidates(w, b); got != 5 { // with itself
				return fmt.Errorf("%s has %v", b.Name, got)
			}
			if text, err := os.ReadFile(filepath.Join(n.dir, b.Name)); bytes.Count(text, []byte("127.0.0.1:")) != 4 {
				return fmt.Errorf("%s: %w %s", b.Name, err, text)
			}
		}
		return nil
	})

	victim.Kill()
	contact.Kill()
	w.Await("the others know two down", failure, func() error { return w.Complete(3, victim, contact) })

	if err := w.Restart(w.WaitContext(join), victim); err != nil {
		t.Fatal(err)
	}
	w.Await("a new process finds them by its snapshot, without the contact", join, func() error { return w.Complete(4, contact) })

	if err := w.Restart(w.WaitContext(join), contact); err != nil {
		t.Fatal(err)
	}
	w.Await("the contact is back under a new ID", join, func() error { return w.Complete(5) })
	w.Await("and is linked", join, func() error { return w.OneComponent(4) })
}

func TestANodeThatLeavesIsWithdrawnAndAKilledOneIsNot(t *testing.T) {
	t.Parallel()
	n := newNodes(t, 4, "")
	w := clustertest.Start(t, n.options())
	killed, left := w.Node(3), w.Node(4)
	rest := []*localcluster.Node{w.Node(1), w.Node(2)}
	has := func(want float64) func() error {
		return func() error {
			for _, b := range rest {
				if got := candidates(w, b); got != want {
					return fmt.Errorf("%s has %v, want %v", b.Name, got, want)
				}
			}
			return nil
		}
	}
	w.Await("all are offered", join, has(4))
	left.Stop()
	w.Await("the node that left is withdrawn", join, has(3))
	killed.Kill()
	w.Await("the killed node is down", failure, func() error { return w.Complete(2, killed, left) })
	ticks := time.NewTicker(500 * time.Millisecond)
	defer ticks.Stop()
	for end := time.Now().Add(8 * time.Second); time.Now().Before(end); { // Serf detects the failure after about three seconds
		<-ticks.C
		if err := has(3)(); err != nil {
			t.Fatal(err)
		}
	}
}

// agent starts a Serf agent. It returns functions that run a command of serf, and that return the log.
func agent(t *testing.T, args ...string) (ask func(words ...string) string, log func() string) {
	t.Helper()
	rpc := fmt.Sprintf("127.0.0.1:%d", freeport.Reserve(t))
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	c := exec.Command("serf", append([]string{"agent", "-node=other", "-rpc-addr=" + rpc, "-profile=local",
		fmt.Sprintf("-bind=127.0.0.1:%d", freeport.Reserve(t)), "-log-level=debug"}, args...)...)
	c.Stdout, c.Stderr = file, file
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	log = func() string {
		text, err := os.ReadFile(file.Name())
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	t.Cleanup(func() {
		_ = c.Process.Kill()
		_ = c.Wait()
		_ = file.Close()
		if t.Failed() {
			text := log()
			t.Logf("the end of the agent's log:\n%s", text[max(0, len(text)-2000):])
		}
	})
	return func(words ...string) string {
		out, _ := exec.Command("serf", append(words, "-rpc-addr="+rpc)...).CombinedOutput() // it may not listen yet
		return string(out)
	}, log
}

func TestAnAgentWithoutTheLabelIsRejected(t *testing.T) {
	t.Parallel()
	n := newNodes(t, 2, "")
	w := clustertest.Start(t, n.options())
	serf, _ := agent(t, "-retry-join="+n.contact(), "-retry-interval=1s")
	w.Await("the agent is rejected because of its missing label", join, func() error {
		if got := counter(w, w.Node(1), "foreign_label"); got < 1 {
			return fmt.Errorf("the counter foreign_label is %v", got)
		}
		return nil
	})
	if got := serf("members"); !strings.Contains(got, "other") || strings.Contains(got, "node-") {
		t.Errorf("the Serf agent has the members\n%s", got)
	}
	if got := candidates(w, w.Node(1)); got != 2 {
		t.Errorf("the source has %v candidates, want 2", got)
	}
	if err := w.Complete(2); err != nil {
		t.Error(err)
	}
}

// With the label none and a common key, sidecars and Serf agents can use the same gossip network.
func TestAnAgentInTheSameGossipNetworkIsNotACandidate(t *testing.T) {
	t.Parallel()
	key := base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{7}, 32))
	keys := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(keys, []byte(key+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n := newNodes(t, 3, fmt.Sprintf(", label: none, keyring_file: '%s'", keys))
	w := clustertest.Start(t, n.options())
	serf, _ := agent(t, "-retry-join="+n.contact(), "-retry-interval=1s", "-encrypt="+key)
	w.Await("the agent knows the sidecars", join, func() error {
		if got := serf("members", "-status=alive"); strings.Count(got, "node-") != 3 || !strings.Contains(got, "starling=") {
			return fmt.Errorf("the Serf agent has the members\n%s", got)
		}
		return nil
	})
	said := ""
	w.Await("starling discover shows why the agent is skipped", join, func() error {
		out, code := w.Run("discover", "-c", w.Node(2).ConfigFile())
		if said = out; code != 0 || !strings.Contains(out, "other") || !strings.Contains(out, "not a Starling sidecar") || !strings.Contains(out, "3 addresses") {
			return fmt.Errorf("exit code %d: %s", code, out)
		}
		return nil
	})
	t.Log(said)
	for _, b := range w.Nodes() {
		if got := candidates(w, b); got != 3 {
			t.Errorf("%s: the source has %v candidates, want 3", b.Name, got)
		}
	}
	if err := w.Complete(3); err != nil {
		t.Error(err)
	}
}
