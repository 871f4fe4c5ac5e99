package scenarios

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// These tests stop a sidecar while it has work, and calls with a recovery are open.

func TestWorkForWhichAStopWaitsCanStillPurge(t *testing.T) {
	quick.SkipHeavy(t)
	for _, command := range []string{"cast", "call node-1 job", "abcast --topic news --confirm handler"} {
		withCaches(t, func(t *testing.T, c *caches) {
			n := c.Node(1)
			app := n.Connect(client.Options{})
			job := func(ctx context.Context) {
				<-time.After(2 * time.Second)
				c.purge()
				if _, err := app.Multicall(ctx, "purge", client.Text("")); err != nil {
					t.Errorf("%s: %v", command, err)
				}
			}
			app.Serve("job", func(ctx context.Context, _ *client.Request) (client.Payload, error) {
				job(ctx)
				return client.Text(""), nil
			})
			c.Go(func() {
				for event, err := range app.Subscribe(c.Context(), "news") {
					if err == nil && event.Gap == 0 {
						job(t.Context())
					}
				}
			})
			c.Sleep(spread)
			if command == "cast" { // scenarios lack that command
				check(t, c.Node(2).Client().Cast(t.Context(), n.Name, "job", client.Text("")))
			} else {
				c.Go(func() { c.run(c.Node(2), command) })
			}
			c.Sleep(100 * time.Millisecond)
			n.Stop()
			n.Start()
			c.Sleep(time.Minute)
			c.want("PURGE", "2 2 2")
			c.want("BAN", "0 0 0")
		})
	}
}

func TestASlowCallThatSucceedsWhileItsCallerStopsCausesNoRecovery(t *testing.T) {
	const config = `forward: [{method: clear, url: "http://127.0.0.1:8080/", recover: clear}]` + "\n" + hasGateway
	inCluster(t, nodetest.Options{Nodes: 2, Config: config}, func(t *testing.T, w world) {
		var requests atomic.Int32
		for _, n := range w.Nodes() {
			n.ServeHTTP(8080, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
				requests.Add(1)
				<-time.After(3 * time.Second)
			}))
		}
		w.Go(func() { w.send(w.Node(1), "POST /all/clear", "", "") })
		w.Sleep(100 * time.Millisecond)
		w.Node(1).Stop()
		w.Node(1).Start()
		w.Sleep(time.Minute)
		if n := requests.Load(); n != 2 {
			t.Errorf("two instances got %d requests", n)
		}
	})
}

func TestAStopWaitsOnlyOnceForACallThatHangs(t *testing.T) {
	quick.SkipHeavy(t)
	withCaches(t, func(t *testing.T, c *caches) {
		c.hosts["node-1"].Pause()
		c.Go(func() { c.run(c.Node(1), "multicall purge --timeout 1m") })
		c.Sleep(100 * time.Millisecond)
		began := time.Now()
		c.Node(1).Stop()
		if took := time.Since(began); took > 8*time.Second {
			t.Errorf("the stop took %v", took)
		}
		c.hosts["node-1"].Resume()
	})
}

func TestAHandlerThatOutlastsTheStopCausesNoRecovery(t *testing.T) {
	quick.SkipHeavy(t)
	withCaches(t, func(t *testing.T, c *caches) {
		n := c.Node(1)
		c.Delay(n, c.Node(3), 100*time.Millisecond)
		c.Go(func() { c.run(c.Node(2), "call node-1 "+nodetest.SleepMethod+" 1m --timeout 1m") })
		c.Sleep(spread)
		c.Go(func() {
			<-time.After(5250 * time.Millisecond) // just before the sidecar gives up its handler
			c.purge()
		})
		n.Stop()
		n.Start()
		c.Sleep(time.Minute)
		c.want("PURGE", "1 1 1")
		c.want("BAN", "0 0 0")
	})
}

func TestTwoSidecarsThatStopDoNotWaitForEachOther(t *testing.T) {
	quick.SkipHeavy(t)
	withCaches(t, func(t *testing.T, c *caches) {
		stopping := c.Except(c.Node(3))
		for _, n := range stopping {
			c.Go(func() { c.run(c.Node(3), "call "+n.Name+" "+nodetest.SleepMethod+" 3s") })
		}
		c.Sleep(100 * time.Millisecond)
		for _, n := range stopping {
			n.Terminate()
		}
		c.Sleep(time.Second)
		began := time.Now()
		c.purge()
		if took := time.Since(began); took > spread {
			t.Errorf("a purge has waited %v", took)
		}
		for _, n := range stopping {
			check(t, n.Wait())
			n.Start()
		}
		c.Sleep(time.Minute)
		c.want("BAN", "0 1 0")
	})
}
