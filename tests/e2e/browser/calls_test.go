package browser

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/tests/clustertest"
)

func fail(context.Context, *client.Request) (client.Payload, error) {
	return client.Payload{}, errors.New("the disk is full")
}

// multicall calls a method from node-1. Failures of nodes are not errors.
func multicall(t *testing.T, w *clustertest.Cluster, method string, opts ...client.CallOption) *client.Results {
	t.Helper()
	results, err := w.Node(1).Client().Multicall(t.Context(), method, client.Payload{}, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return results
}

// rows returns an expression for the number of listed calls of a method.
func rows(method string) string {
	return fmt.Sprintf(`[...document.querySelectorAll('.method')].filter((m) => m.innerText === %q).length`, method)
}

func TestFailedCallsStayInView(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 1})
	for _, method := range []string{"rare", "frequent"} {
		w.Serve(w.Node(1), method, fail)
	}
	// repeat calls a method until a condition is true in the page.
	repeat := func(method, condition string) {
		t.Helper()
		w.Await(condition, patience, func() error {
			multicall(t, w, method)
			if b.eval(condition) != "true" {
				return errors.New("it is false")
			}
			return nil
		})
	}

	for range 3 {
		multicall(t, w, "rare")
	}
	b.wait(rows("rare") + " === 3")

	// The user opens a failure. Then calls of both kinds arrive, until the sidecar has dropped the opened one.
	multicall(t, w, "frequent")
	b.wait(rows("frequent") + " === 1")
	b.press(".call", "frequent")
	b.eval(`window.opened = document.activeElement`)
	repeat(localcluster.EchoMethod, rows(localcluster.EchoMethod)+" === 10")
	repeat("frequent", `/Show all 6\d calls/.test(document.querySelector('#all-calls').innerText)`)
	b.eval(`window.first = document.querySelector('.call')`)
	repeat("frequent", `!window.first.isConnected`)

	b.shows(".results", "the disk is full")
	if b.eval(`document.activeElement === window.opened`) != "true" {
		t.Error("the opened call has lost the keyboard focus")
	}
	if got := b.eval(rows("rare")); got != "3" {
		t.Errorf("the page lists %s of the 3 failures of the other method", got)
	}
	b.wait(`/not listed, of which [1-9][\d,]* failed/.test(document.querySelector('#skipped').innerText)`)
	b.picture("calls")
}

func TestACallThatLeavesOutAnInstanceIsNotASuccess(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 3})
	w.Meet(w.Node(1), w.Node(3))
	w.Node(3).Kill()
	b.shows("#problems", "has the outcome unknown") // after a minute
	b.shows("#headline", "The cluster has 1 problem")

	multicall(t, w, localcluster.EchoMethod)

	b.shows(".outcome", "outcome unknown: 2 replied")
	b.wait(`document.querySelector('.outcome .bad') !== null`)
	b.press(".call", "outcome unknown")
	b.shows(".results", "node-3")
	b.shows(".results", "starling forget")
	b.picture("left-out")

	mustRun(t, w, w.Node(1), "forget", "node-3")
	b.shows("#headline", "The cluster is healthy: 2 members")
}

func TestEachWorkerHasItsResult(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 1})
	for name, handler := range map[string]client.Handler{"good": clustertest.Echo, "broken": fail} {
		worker, err := client.Dial(t.Context(), client.Options{Socket: w.Node(1).Socket(), Application: name})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = worker.Close() }) // the test has its results
		if err := worker.Handle(t.Context(), "purge", handler); err != nil {
			t.Fatal(err)
		}
	}

	multicall(t, w, "purge", client.AllApplications())

	b.shows(".outcome", "1 app_error (node-1)")
	b.press(".call", "1 replied")
	b.shows(".results li:first-child", fmt.Sprintf("node-1 (broken, pid %d)", os.Getpid()))
	b.shows(".results li:first-child", "stage: finished")
	b.shows(".results li:last-child", "node-1 (good, pid")
	b.picture("workers")
}
