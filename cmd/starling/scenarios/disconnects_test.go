package scenarios

import (
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

const disconnectNote = "the last application for cache.clear disconnected at 2000-01-01T"

// connectCache connects an application that serves cache.clear.
func connectCache(n *nodetest.Node) *nodetest.App {
	app := n.Connect(client.Options{})
	app.Serve("cache.clear", nodetest.Echo)
	return app
}

// wantDisconnect checks whether `check` on a node, and `top` on the first one, note the disconnect.
func (w world) wantDisconnect(n *nodetest.Node, when string, want bool) {
	w.t.Helper()
	w.Sleep(2 * spread)
	for command, at := range map[string]*nodetest.Node{"check": n, "top": w.Node(1)} {
		said, _ := w.run(at, command) // in virtual time, the check of the clock fails
		if strings.Contains(said, "fail  applications") {
			w.t.Errorf("%s: the note is a failure:\n%s", when, said)
		}
		if strings.Contains(said, disconnectNote) != want {
			w.t.Errorf("%s: want the note in %s: %t, got:\n%s", when, command, want, said)
		}
	}
}

func TestCheckAndTopNoteAMethodWhoseLastApplicationHasCrashed(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 2}, func(t *testing.T, w world) {
		n := w.Node(2)
		first, second := connectCache(n), connectCache(n)

		first.Kill()
		w.wantDisconnect(n, "one of two workers has crashed", false)
		second.Kill()
		w.wantDisconnect(n, "both have crashed", true)
		said := w.must(w.Node(1), "top -o json") // scripts alert on its problems
		if strings.Count(said, disconnectNote) != 1 || !strings.Contains(said, `"disconnected"`) {
			t.Errorf("want the note only in the field disconnected, got:\n%s", said)
		}
		third := connectCache(n)
		w.wantDisconnect(n, "a new worker serves", false)

		third.Kill()
		w.Sleep(time.Hour - time.Minute)
		w.wantDisconnect(n, "within the hour", true)
		w.Sleep(time.Minute)
		w.wantDisconnect(n, "after the hour", false)
	})
}

func TestAnOrderlyExitOfAnApplicationIsNoDisconnect(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 2}, func(t *testing.T, w world) {
		n := w.Node(2)
		app := connectCache(n)
		check(t, app.Drain(t.Context()))
		app.Kill()
		w.wantDisconnect(n, "the application has unregistered", false)

		app = connectCache(n)
		w.must(n, "drain")
		app.Kill()
		w.Sleep(spread)
		w.must(n, "drain --undo")
		w.wantDisconnect(n, "the node was drained", false)
	})
}
