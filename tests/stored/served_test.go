package stored

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/extras/recovery"
	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/client"
)

// startServed starts node-1 with a served file.
func startServed(t *testing.T, s sample, config string) (*nodetest.Cluster, *nodetest.Node) {
	t.Helper()
	c := newCluster(t, 2, config)
	s.copyTo(c.Node(1), "served")
	c.Node(1).Start()
	return c, c.Node(1)
}

// The application of the saved methods is reconnecting, and not starting.
func knowsItsMethods(t *testing.T, s sample) {
	_, n := startServed(t, s, "")
	wantSavedMethods(t, n)
}

func wantSavedMethods(t *testing.T, n *nodetest.Node) {
	t.Helper()
	for _, method := range []string{"flush", "purge"} {
		result, err := n.Client().Call(t.Context(), n.Name, method, client.Payload{})
		if result == nil {
			t.Fatal(err)
		}
		if strings.Contains(result.Reason, protocol.WordsNoMethodYet) {
			t.Errorf("%s has the reason %q, but the file has this method", method, result.Reason)
		}
	}
}

// The node knows only from the file that node-2 serves the method, because node-2 restarts too.
func waitsForTheServingMember(t *testing.T, s sample) {
	c, n := startServed(t, s, "")
	n.Connect(client.Options{}).Serve("purge", nodetest.Echo)
	done := make(chan *client.Results, 1)
	c.Go(func() {
		results, err := n.Client().Multicall(t.Context(), "purge", client.Payload{}, client.Require("serving"))
		if err != nil {
			t.Error(err)
		}
		done <- results
	})

	c.Sleep(restart.Start)
	c.Node(2).Start()
	c.Node(2).Connect(client.Options{}).Serve("purge", nodetest.Echo)

	if results := <-done; results == nil || results.Summary.Replied != 2 {
		t.Errorf("got %+v, want the replies of both nodes", results)
	}
}

// The node passes the ID in the file on to its own successor, until an application has served.
func knowsItsPredecessor(t *testing.T, s sample) {
	const predecessor = "91f7d3c8a6989f3dbf9efcf14bcb96fe"
	c, n := startServed(t, s, "")
	wantSavedMethods(t, n)

	c.Sleep(time.Second)
	n.Stop()
	text, err := os.ReadFile(n.Socket() + ".served")
	check(t, err)
	if string(text) == s.read("served") {
		t.Fatal("the node has not written the file again")
	}
	wantPart(t, "the next file", string(text), `"node":"`+predecessor+`"`)
}

// The writer has seen the port 8000 open, and the end of its application. So only that port excuses the instance.
func trustsThePort(t *testing.T, s sample) {
	for port, want := range map[string]bool{"8000": true, "9000": false} {
		c, n := startServed(t, s, "application: {port: "+port+"}")
		c.Sleep(restart.Arrival)
		results, err := n.Client().Multicall(t.Context(), "purge", client.Payload{}, client.Require("serving"))
		check(t, err)
		if v := results.Verdicts[0]; strings.HasPrefix(v.Reason, "the application's port is closed") != want {
			t.Errorf("with the port %s, got %+v, want an excuse by the port: %t", port, v, want)
		}
	}
}

// The application in the file has not returned when the node stops again, so the node passes it on to its successor.
func awaitsTheApplication(t *testing.T, s sample) {
	c, n := startServed(t, s, "")

	c.Sleep(time.Second)
	n.Stop()
	text, err := os.ReadFile(n.Socket() + ".served")
	check(t, err)
	if string(text) == s.read("served") {
		t.Fatal("the node has not written the file again")
	}
	wantPart(t, "the next file", string(text), `{"pid":6825,"started_at":1799144722144}`)
}

// node-2 has not returned when the node stops again, so the node passes on all that it has read about it.
func passesOnTheAddresses(t *testing.T, s sample) {
	c, n := startServed(t, s, "")
	n.Connect(client.Options{}).Serve("purge", nodetest.Echo)

	c.Sleep(time.Second)
	n.Stop()
	wantPart(t, "the roll", readRoll(t, n), `"addresses":["10.0.0.2:7827"]`)
	wantPart(t, "the roll", readRoll(t, n), `"groups":["carts"]`)
}

// The worker for purge has not returned, so only the file can have made the node announce its recovery.
func knowsTheNamedRecovery(t *testing.T, s sample) {
	c, n := startServed(t, s, "")
	n.Connect(client.Options{}).Serve("flush", nodetest.Echo)

	c.Sleep(time.Second)
	n.Stop()
	wantPart(t, "the roll", readRoll(t, n), recovery.GroupOf("purge", "flush"))
}

func readRoll(t *testing.T, n *nodetest.Node) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(n.Dir(), "roll"))
	check(t, err)
	return string(text)
}
