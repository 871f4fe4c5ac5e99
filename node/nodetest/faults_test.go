package nodetest_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// If a part of a node waits with a mutex held, or outlives the node, this test hangs or panics.
func TestVirtualTimeAdvancesUnderLoadAndRandomFaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 4, ConfigOf: func(n *nodetest.Node) string {
			return fmt.Sprintf("state: {folder: %q}", n.Dir())
		}})
		for _, n := range c.Nodes() {
			c.Go(func() { load(t.Context(), n.Client()) })
		}
		random := rand.New(rand.NewPCG(1, 2))
		for range 12 {
			n, other := c.Node(1+random.IntN(4)), c.Node(1+random.IntN(4))
			faults := []func(){
				n.Kill, n.Stop, n.Pause, n.App().Pause,
				func() { c.Partition(n, other) },
				func() { c.Delay(n, other, time.Duration(random.IntN(2000))*time.Millisecond) },
			}
			for range 2 {
				faults[random.IntN(len(faults))]()
				c.Sleep(time.Duration(random.IntN(4000)) * time.Millisecond)
			}
			c.Heal()
			n.Resume()
			n.App().Resume()
			if !n.Running() {
				n.Start()
			}
		}
		c.Await("the cluster has recovered", 2*time.Minute, func() error { return c.Complete(4) })
	})
}

// load calls, publishes and writes until ctx ends. Errors are expected.
func load(ctx context.Context, app *nodetest.App) {
	random := rand.New(rand.NewPCG(1, 2))
	for ; ctx.Err() == nil; time.Sleep(500 * time.Millisecond) {
		payload := client.Bytes(make([]byte, 1<<random.IntN(18)))
		app.Multicall(ctx, nodetest.EchoMethod, payload, client.Timeout(time.Second))
		app.Publish(ctx, "news", payload)
		app.Bucket("counts").Add(ctx, "rounds", 1)
		app.Bucket("online").Hold(ctx, "app", client.Text("yes"))
	}
}
