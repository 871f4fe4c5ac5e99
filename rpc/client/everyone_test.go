package client_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// serveInWorkers starts three workers at a node that serve the method m, and returns the number of their runs.
func serveInWorkers(t *testing.T, n *nodetest.Node, o client.HandlerOptions) *atomic.Int32 {
	t.Helper()
	runs := new(atomic.Int32)
	count := func(context.Context, any) (int, error) {
		runs.Add(1)
		return 1, nil
	}
	for range 3 {
		succeeds(t, n.Connect(client.Options{}).HandleWith(t.Context(), "m", o, client.JSONHandler(count)))
	}
	return runs
}

func TestTheHandlerAndTheCallerChooseTheWorkers(t *testing.T) {
	job := client.HandlerOptions{OneApplication: true}
	declared := client.HandlerOptions{AllApplications: true}
	for name, test := range map[string]struct {
		handler       client.HandlerOptions
		call          []client.CallOption
		runs, results int
	}{
		"no option":               {runs: 3, results: 3},
		"a job":                   {handler: job, runs: 1, results: 1},
		"a call for one":          {call: []client.CallOption{client.OneApplication()}, runs: 1, results: 1},
		"a call for all of a job": {handler: job, call: []client.CallOption{client.AllApplications()}, runs: 3, results: 3},
		"a handler for all":       {handler: declared, runs: 3, results: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.Start(t, nodetest.Options{Nodes: 1})
				runs := serveInWorkers(t, c.Node(1), test.handler)
				caller := c.Node(1).Client()

				results, err := caller.Multicall(t.Context(), "m", client.Payload{}, test.call...)
				succeeds(t, err)
				_, err = caller.Abcast(t.Context(), "m", client.Payload{}, test.call...)
				succeeds(t, err)
				c.Sleep(time.Second)

				if len(results.Verdicts) != test.results || int(runs.Load()) != 2*test.runs {
					t.Errorf("got %d results and %d runs, want %d and %d for each of two requests",
						len(results.Verdicts), runs.Load(), test.results, test.runs)
				}
			})
		})
	}
}

func TestAHandlerCannotBeForOneAndForAll(t *testing.T) {
	c := (&successors{}).dial(t.Context(), t, false)

	err := c.HandleWith(t.Context(), "m", client.HandlerOptions{OneApplication: true, AllApplications: true}, echo)

	if !hasCode(err, "BAD_REQUEST") {
		t.Errorf("got %v, want BAD_REQUEST", err)
	}
}

func TestAHandlerGetsTheRecoveryThatItNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 2})
		runs := serveInWorkers(t, c.Node(2), client.HandlerOptions{Recover: "m"})
		c.Sleep(time.Minute)
		c.Node(2).Kill()
		_, err := c.Node(1).Client().Multicall(t.Context(), "m", client.Payload{})
		succeeds(t, err)
		runs.Store(0)

		c.Node(2).Start()
		c.Sleep(time.Minute)

		if runs.Load() < 3 {
			t.Errorf("the recovery ran %d times, want it in each of 3 workers", runs.Load())
		}
	})
}

func TestExpectAndMinRepliesCountNodes(t *testing.T) {
	for name, option := range map[string]func(int) client.CallOption{
		"Expect": client.Expect, "MinReplies": client.MinReplies,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.Start(t, nodetest.Options{Nodes: 1})
				serveInWorkers(t, c.Node(1), client.HandlerOptions{})
				call := func(nodes int) *client.Results {
					r, err := c.Node(1).Client().Multicall(t.Context(), "m", client.Payload{},
						client.AllApplications(), option(nodes))
					succeeds(t, err)
					return r
				}

				succeeds(t, call(1).Err())
				r := call(3)

				const want = "3 of 3 replied, expected 3 nodes but got 1"
				if r.Outcome != client.OutcomeUnknown || r.Complete() || fmt.Sprint(r.Err()) != want {
					t.Errorf("got the outcome %s and %v, want an incomplete result and %s", r.Outcome, r.Err(), want)
				}
			})
		})
	}
}

func TestATotalFailsWithTheWorkerThatItLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 1})
		serveInWorkers(t, c.Node(1), client.HandlerOptions{})
		fail := func(context.Context, any) (int, error) { return 0, errors.New("the disk is full") }
		c.Node(1).Connect(client.Options{}).Serve("m", client.JSONHandler(fail))

		replies, results, err := client.MulticallJSON[int](t.Context(), c.Node(1).Client().Client, "m", nil)

		want := fmt.Sprintf("3 of 4 replied; node-1 (worker %d): app_error", os.Getpid())
		if !strings.HasPrefix(fmt.Sprint(err), want) || len(replies) != 3 || len(results.Verdicts) != 4 {
			t.Errorf("got %v, %+v and %v, want 3 replies, 4 results and %s", replies, results, err, want)
		}
	})
}

// The first attempt finds no handler, and the workers start before the timeout.
func TestARetryReachesTheWorkersThatTheFirstAttemptWasFor(t *testing.T) {
	for name, test := range map[string]struct {
		option client.CallOption
		want   int
	}{
		"no option":  {client.Expect(1), 3},
		"Sample":     {client.Sample(1), 1},
		"MinReplies": {client.MinReplies(1), 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.Start(t, nodetest.Options{Nodes: 1})
				c.Sleep(2 * time.Minute) // a new sidecar would hold the first attempt
				ended := make(chan *client.Results, 1)
				c.Go(func() {
					r, _ := c.Node(1).Client().Multicall(t.Context(), "m", client.Payload{},
						test.option, client.RetryIfNotExecuted(), client.Timeout(time.Minute))
					ended <- r
				})
				c.Sleep(20 * time.Second)

				runs := serveInWorkers(t, c.Node(1), client.HandlerOptions{})
				r := <-ended

				if r == nil || r.Err() != nil || r.Summary.Asked != test.want || int(runs.Load()) != test.want {
					t.Errorf("got %+v after %d runs, want %d runs with a result for each", r, runs.Load(), test.want)
				}
			})
		})
	}
}
