package stored

import (
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// The sidecar of node-2 was alive, that of node-4 had stopped before its application, node-3 had ended, and node-5 was
// forgotten.
func expectsTheInstancesOfTheRoll(t *testing.T, s sample) {
	c := newClusterWithKey(t)
	n := c.Node(1)
	s.copyTo(n, "roll")
	n.Start()
	n.Connect(client.Options{}).Serve("purge", nodetest.Echo)
	c.Sleep(restart.Arrival + time.Second)

	for what, want := range map[string]struct {
		targets client.CallOption
		leftOut string
	}{
		"all":       {client.Require("serving"), "node-2 node-4"},
		"the zone":  {client.InZone("east"), "node-2"},
		"the tag":   {client.Tagged("role", "web"), "node-2"},
		"the group": {client.InGroup("carts"), "node-2"},
	} {
		results, err := n.Client().Multicall(t.Context(), "purge", client.Payload{}, want.targets)
		check(t, err)
		if got := strings.Join(results.LeftOut, " "); got != want.leftOut {
			t.Errorf("a call to %s leaves out %q, want %q", what, got, want.leftOut)
		}
	}

	n.Stop()
	next := readRoll(t, n)
	if next == s.read("roll") {
		t.Fatal("the node has not written the file again")
	}
	wantPart(t, "the next file", next, `"since":"2027-01-08T18:18:13.196239104Z","ended":true}`)
	wantPart(t, "the next file", next, `"since":"2027-01-08T18:18:28.221759652Z","ended":true,"forgotten":true}`)
	wantPart(t, "the next file", next, `"since":"2027-01-08T18:18:28.65625667Z","left":true}`)
}

// The first file has the nodes 1 to 4. In the second, node-2 has ended, and node-5 was added.
func expectsTheChangesOfTheRoll(t *testing.T, s sample) {
	c := newClusterWithKey(t)
	n := c.Node(1)
	s.copyTo(n, "roll")
	s.copyTo(n, "roll.changes")
	n.Start()
	n.Connect(client.Options{}).Serve("purge", nodetest.Echo)
	c.Sleep(restart.Arrival + time.Second)

	results, err := n.Client().Multicall(t.Context(), "purge", client.Payload{})
	check(t, err)
	if got, want := strings.Join(results.LeftOut, " "), "node-3 node-4 node-5"; got != want {
		t.Errorf("a call leaves out %q, want %q", got, want)
	}

	n.Stop()
	wantPart(t, "the next file", readRoll(t, n), `"began":"2027-01-10T11:18:18.112801466Z"`)
}
