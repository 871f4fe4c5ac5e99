package scenarios

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// withLostInstance runs a test in which node-3 is down and still listed. Two seconds later, node-1 forgets it, and its
// list changes to list. Only node-1 serves the method count at first. Node-2 follows after the delay.
func withLostInstance(t *testing.T, list []string, delay time.Duration, test func(w world, runs []atomic.Int32)) {
	t.Helper()
	config := func(n *nodetest.Node) string { return listInFile(n, shopList[:3]...) }
	inCluster(t, nodetest.Options{Nodes: 3, ConfigOf: config}, func(_ *testing.T, w world) {
		runs := make([]atomic.Int32, 2)
		serve := func(i int) {
			w.Node(i+1).App().Serve("count", func(context.Context, *client.Request) (client.Payload, error) {
				runs[i].Add(1)
				return client.Payload{}, nil
			})
		}
		serve(0)
		w.Node(3).Kill()
		w.Sleep(crashIsDown)
		w.Go(func() {
			w.Sleep(delay)
			serve(1)
		})
		w.Go(func() {
			w.Sleep(2 * time.Second)
			w.must(w.Node(1), "forget node-3")
			w.Sleep(time.Second)
			listInFile(w.Node(1), list...)
			w.run(w.Node(1), "multicall "+nodetest.EchoMethod+" --timeout 1s") // a missing instance causes a query
		})
		test(w, runs)
	})
}

func TestARetryExcusesAnInstanceThatDiscoveryHasDropped(t *testing.T) {
	// With the short delay, the lost instance is the last one that the retry names.
	for _, delay := range []time.Duration{time.Second, 8 * time.Second} {
		withLostInstance(t, shopList[:2], delay, func(w world, runs []atomic.Int32) {
			began := time.Now()

			said := w.must(w.Node(1), retryingCall)

			wantWords(w.t, "the table", said, "node-3", "down", "2 of 3 replied, 1 does not count")
			wantOneRunEach(w.t, runs)
			if took := time.Since(began); took > 10*time.Second {
				w.t.Errorf("the command took %v, want an end before its timeout", took)
			}
		})
	}
}

func TestARetryOfTheLibraryExcusesAnInstanceThatDiscoveryHasDropped(t *testing.T) {
	withLostInstance(t, shopList[:2], 8*time.Second, func(w world, runs []atomic.Int32) {
		r, err := w.Node(1).Client().Multicall(w.Context(), "count", client.Payload{},
			client.RetryIfNotExecuted(), client.Require(client.RequireServing), client.Timeout(time.Minute))

		check(w.t, err)
		check(w.t, r.Err())
		wantOneRunEach(w.t, runs)
		if lost := w.Verdicts(r)["node-3"]; lost.Verdict != client.Down || !lost.Excused || lost.NodeID == "" {
			w.t.Errorf("node-3 has %+v, want its first result, excused", lost)
		}
	})
}

func TestARetryExcusesNoOtherForgottenInstance(t *testing.T) {
	for name, c := range map[string]struct {
		flags string
		list  []string
	}{
		"still listed":        {" --require serving", shopList[:3]},
		"named by the caller": {" --require serving --node node-1 --node node-3", shopList[:2]},
	} {
		withLostInstance(t, c.list, time.Second, func(w world, _ []atomic.Int32) {
			said, _ := w.run(w.Node(1), retryingCall+c.flags+" -o json")

			wantWords(w.t, fmt.Sprint("the results if it is ", name), said, `"down"`, `"some"`)
		})
	}
}

// After a joint restart, no member remembers a node that was down. Without a complete list, nothing has dropped it.
func TestARetryStillReachesAnInstanceThatOnlyARestartHasForgotten(t *testing.T) {
	const seeds = `discovery: {sources: [{kind: static, contacts: ["10.0.0.1:7827", "10.0.0.2:7827"]}]}`
	inCluster(t, nodetest.Options{Nodes: 3, Config: seeds}, func(t *testing.T, w world) {
		runs := countRuns(w)
		w.Sleep(spread)
		w.Node(3).Kill()
		w.Sleep(crashIsDown)
		said := make(chan string, 1)
		w.Go(func() {
			table, _ := w.run(w.Node(1), retryingCall+" --require serving")
			said <- table
		})
		w.Sleep(time.Second)

		for range 2 { // the second time, not even the members file has the name
			w.Node(1).Terminate()
			w.Node(2).Terminate()
			_ = w.Node(1).Wait() // it fails if no member is left to notify
			_ = w.Node(2).Wait()
			w.Node(1).Start()
			w.Node(2).Start()
			w.Sleep(8 * time.Second)
		}
		w.Node(3).Start()

		wantWords(t, "the table", <-said, "3 of 3 replied")
		wantOneRunEach(t, runs)
	})
}

// An attempt leaves out a sidecar that is forgotten while the attempt waits for its return. Discovery still lists it.
func TestARetryDoesNotExcuseAnInstanceThatAnAttemptLeavesOut(t *testing.T) {
	config := func(n *nodetest.Node) string { return listInFile(n, shopList[:3]...) }
	// Each function reports whether the call has succeeded.
	command := func(flags string) func(world) bool {
		return func(w world) bool {
			_, code := w.run(w.Node(1), retryingCall+flags)
			return code == 0
		}
	}
	for name, call := range map[string]func(world) bool{
		"command":     command(""),
		"named nodes": command(" --require all --node node-1 --node node-3"),
		"library": func(w world) bool {
			r, err := w.Node(1).Client().Multicall(w.Context(), "count", client.Payload{},
				client.RetryIfNotExecuted(), client.Timeout(20*time.Second))
			return err == nil && r.Err() == nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, nodetest.Options{Nodes: 3, ConfigOf: config}, func(t *testing.T, w world) {
				runs := countRuns(w)
				w.must(w.Node(3), "drain")
				succeeded := make(chan bool, 1)
				w.Go(func() { succeeded <- call(w) })

				w.Sleep(3300 * time.Millisecond) // between two attempts
				w.must(w.Node(3), "drain --undo")
				w.Node(3).Stop()
				w.Sleep(2500 * time.Millisecond)
				w.must(w.Node(1), "forget node-3")

				if <-succeeded && runs[2].Load() == 0 { // an attempt can reach node-3 while it stops
					t.Error("the call has succeeded without node-3")
				}
			})
		})
	}
}

// Some platforms list only healthy instances, so a replacement is a member for a while before it is listed.
func TestARetryExcusesADroppedInstanceAlthoughTheListLacksALivingMember(t *testing.T) {
	withLostInstance(t, shopList[:1], time.Second, func(w world, runs []atomic.Int32) {
		said := w.must(w.Node(1), retryingCall+" --require serving")

		wantWords(w.t, "the table", said, "2 of 3 replied, 1 does not count")
		wantOneRunEach(w.t, runs)
	})
}
