package localcluster_test

import (
	"context"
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

func patient(_ string, s *localcluster.Settings) { s.ExtraYAML = clustertest.SlowDetection }

func TestWhoStopsGracefullyHasLeftAndIsNotSuspected(t *testing.T) {
	w := clustertest.Start(t, localcluster.Options{Nodes: 5, Change: patient})
	leaver := w.Node(4)
	others := w.Except(leaver)
	news := w.WatchMembers(others...)
	began := time.Now()
	leaver.Stop()
	w.LogDuration("the farewell of one without calls", began, time.Second)
	w.AwaitEvent(news, "left", leaver.Name, time.Second)
	a := w.Multicall(others[0])
	if a.Summary.Asked != 4 || a.Summary.Replied != 4 {
		t.Errorf("asked %d, replied %d: %+v", a.Summary.Asked, a.Summary.Replied, a.Verdicts)
	}
	w.WantEvents(news, "suspect", "", 0)
	w.WantEvents(news, "down", "", 0)
	w.WantEvents(news, "left", "", 1)
}

// A call that a node is handling must finish before the node stops.
func TestAGracefulStopFailsNoAcceptedCall(t *testing.T) {
	w := clustertest.Start(t, localcluster.Options{Nodes: 3, NoApps: true, Change: func(_ string, s *localcluster.Settings) {
		s.ExtraYAML = "shutdown_timeout: 10m\n"
	}})
	caller, leaver := w.Node(1), w.Node(2)
	begun, end := make(chan struct{}), make(chan struct{})
	w.Serve(leaver, "test.hold", func(context.Context, *client.Request) (client.Payload, error) {
		close(begun)
		<-end
		return client.Text("done"), nil
	})
	got := make(chan string, 1)
	w.Await("the caller knows the handler", time.Second, func() error {
		list, err := caller.Client().Members(t.Context(), client.Serving("test.hold"))
		if err == nil && len(list) != 1 {
			err = fmt.Errorf("%d members serve it", len(list))
		}
		return err
	})
	go func() {
		v, err := caller.Client().Call(t.Context(), leaver.Name, "test.hold", client.Text(""), client.Timeout(clustertest.HangTimeout))
		got <- fmt.Sprintf("%v %+v", err, v)
	}()
	<-begun
	stopped := make(chan struct{})
	go func() { leaver.Stop(); close(stopped) }()
	w.Await("the node takes no more calls", time.Second, func() error {
		v, err := caller.Client().Call(t.Context(), leaver.Name, localcluster.EchoMethod, client.Text(""))
		if err == nil && v.Verdict != client.Rejected {
			err = fmt.Errorf("a new call got %s", v.Verdict)
		}
		return err
	})
	close(end)
	if text := <-got; !strings.Contains(text, "Verdict:replied") {
		t.Errorf("the accepted call did not finish: %s", text)
	}
	<-stopped
}

func TestARestartUnderTheSameNameCountsAtOnce(t *testing.T) {
	w := clustertest.Start(t, localcluster.Options{Nodes: 5, Change: patient})
	again := w.Node(2)
	others := w.Except(again)
	before := idOf(w, others[0], again.Name)
	news := w.WatchMembers(others...)
	again.Kill()
	began := time.Now()
	if err := w.Restart(w.WaitContext(2*time.Second), again); err != nil {
		t.Fatal(err)
	}
	w.AwaitEvent(news, "up", again.Name, 2*time.Second)
	if err := w.AwaitAll(w.WaitContext(2*time.Second), 5); err != nil {
		t.Fatal(err)
	}
	w.LogDuration("restarted, known by all and served again", began, 2*time.Second)
	if now := idOf(w, others[0], again.Name); now == before {
		t.Errorf("the node ID is still %s, want the ID of a new process", now)
	}
	w.WantVerdicts(w.Multicall(others[0]), nil)
	for _, b := range others {
		w.WantEvents(news, "down", b.Name, 0)
	}
}

// idOf returns the node ID that a node knows for a name. Just after a restart it can know two for a moment: the previous process is suspect
// until enough nodes have confirmed that it is down.
func idOf(w *clustertest.Cluster, b *localcluster.Node, name string) (id string) {
	w.Await(b.Name+" knows one process under the name "+name, 2*time.Second, func() error {
		list, err := b.Client().Members(w.WaitContext(2 * time.Second))
		if err != nil {
			return err
		}
		var ids []string
		for _, m := range list {
			if m.Name == name {
				ids = append(ids, m.NodeID)
			}
		}
		if len(ids) != 1 {
			return fmt.Errorf("it knows the node IDs %v", ids)
		}
		id = ids[0]
		return nil
	})
	return id
}

func TestASecondLivingProcessUnderOneNameIsRefusedInWords(t *testing.T) {
	w := clustertest.Start(t, localcluster.Options{Nodes: 4, Change: patient})
	first := w.Node(2)
	id := idOf(w, w.Node(1), first.Name)
	news := w.WatchMembers(w.Except(first)...)
	said, code := w.Run("agent", "-c", copyConfig(t, first, "node-2", "node-2"))
	t.Logf("the second process ended with exit code %d: %s", code, lastLine(said))
	if code == 0 || !strings.Contains(said, "node-2") || !strings.Contains(lastLine(said), "name") {
		t.Errorf("the second process ended with exit code %d, want an error about the name:\n%s", code, said)
	}
	for _, b := range w.Nodes() {
		if now := idOf(w, b, first.Name); now != id {
			t.Errorf("%s knows node-2 under the ID %s, want %s", b.Name, now, id)
		}
	}
	w.WantVerdicts(w.Multicall(w.Node(1)), nil)
	w.WantEvents(news, "down", "", 0)
}

// copyConfig writes a copy of a node's configuration with other sockets and one replacement, and returns its path.
func copyConfig(t *testing.T, b *localcluster.Node, before, after string) string {
	t.Helper()
	text, err := os.ReadFile(b.ConfigFile())
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(text), before) {
		t.Fatalf("there is no %q in\n%s", before, text)
	}
	dir := tempDir(t)
	changed := strings.ReplaceAll(string(text), b.Socket(), filepath.Join(dir, "sock"))
	changed = strings.ReplaceAll(changed, b.AdminSocket(), filepath.Join(dir, "admin"))
	changed = strings.Replace(changed, before, after, 1)
	file := filepath.Join(dir, "yaml")
	if err := os.WriteFile(file, []byte(changed), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func lastLine(text string) string {
	text = strings.TrimSpace(text)
	return text[strings.LastIndex(text, "\n")+1:]
}
