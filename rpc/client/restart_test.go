package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// untilRefusals is a time after SIGTERM at which a sidecar has announced its return, and refuses writes.
const untilRefusals = restart.Notice + 100*time.Millisecond

// restarting runs a test with an application at a node that will stop, and another node.
func restarting(t *testing.T, test func(t *testing.T, c *nodetest.Cluster, app *nodetest.App)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 2})
		test(t, c, c.Node(1).Connect(client.Options{}))
	})
}

// leadUntil begins a role whose work runs a function after its context has ended.
func leadUntil(t *testing.T, c *nodetest.Cluster, app *nodetest.App, last func(ctx context.Context)) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	leading := make(chan struct{})
	c.Go(func() {
		_ = app.Lead(ctx, "role", func(work context.Context) error { // it returns the end of ctx
			defer cancel()
			close(leading)
			<-work.Done()
			last(context.WithoutCancel(work))
			return nil
		})
	})
	<-leading
}

func wantRefusal(t *testing.T, within time.Duration, operation func() error) {
	t.Helper()
	began := time.Now()
	refusal, ok := errors.AsType[*client.Error](operation())
	if !ok || refusal.Code != "SHUTTING_DOWN" || time.Since(began) > within {
		t.Errorf("got %v after %v, want SHUTTING_DOWN within %v", refusal, time.Since(began), within)
	}
}

func TestAnOrderlyRestartFailsNoOperationAndKeepsTheOrder(t *testing.T) {
	restarting(t, func(t *testing.T, c *nodetest.Cluster, app *nodetest.App) {
		ctx := t.Context()
		var mu sync.Mutex
		var casts []string
		c.Node(2).Connect(client.Options{Handlers: 1}).Serve("job",
			func(_ context.Context, r *client.Request) (client.Payload, error) {
				mu.Lock()
				defer mu.Unlock()
				casts = append(casts, r.Payload.String())
				return client.Payload{}, nil
			})
		leadUntil(t, c, app, func(context.Context) { <-time.After(time.Second) })
		const count = 300
		var sum atomic.Int64
		var want []string
		var loops sync.WaitGroup
		for name, operation := range map[string]func(text string) error{
			"add": func(string) error {
				n, err := app.Bucket("visits").Add(ctx, "today", 1)
				sum.Store(n)
				return err
			},
			"call": func(string) error {
				_, err := app.Call(ctx, "node-2", "starling.ping", client.Payload{})
				return err
			},
			"publish": func(text string) error {
				_, err := app.Publish(ctx, "t", client.Text(text), client.ConfirmNode())
				return err
			},
			"cast": func(text string) error {
				want = append(want, text)
				return app.Cast(ctx, "node-2", "job", client.Text(text), client.NoWait())
			},
		} {
			loops.Go(func() {
				for i := range count {
					if err := operation(strconv.Itoa(i)); err != nil {
						t.Errorf("%s %d: %v", name, i, err)
						return
					}
					<-time.After(7 * time.Millisecond)
				}
			})
		}
		c.Sleep(100 * time.Millisecond)
		c.Node(1).Stop()
		c.Node(1).Start()
		loops.Wait()
		succeeds(t, app.Flush(ctx))
		c.Await("each operation has run once", 10*time.Second, func() error {
			mu.Lock()
			defer mu.Unlock()
			if sum.Load() != count || !slices.Equal(casts, want) {
				return fmt.Errorf("the sum is %d, and the casts are %v", sum.Load(), casts)
			}
			return nil
		})
	})
}

func TestHandlersAndLeadersDoNotWaitForTheNextSidecar(t *testing.T) {
	restarting(t, func(t *testing.T, c *nodetest.Cluster, app *nodetest.App) {
		put := func(ctx context.Context) error { return app.Bucket("b").Put(ctx, "k", client.Text("v")) }
		var ended atomic.Int32
		last := func(ctx context.Context) {
			<-time.After(400 * time.Millisecond) // the write of the test waits by then
			wantRefusal(t, 100*time.Millisecond, func() error { return put(ctx) })
			ended.Add(1)
		}
		leadUntil(t, c, app, last)
		app.Serve("job", func(ctx context.Context, _ *client.Request) (client.Payload, error) {
			<-time.After(restart.Notice)
			last(ctx)
			return client.Payload{}, nil
		})
		succeeds(t, app.Cast(t.Context(), "node-1", "job", client.Payload{}))
		c.Sleep(100 * time.Millisecond)
		other := make(chan error, 1)
		c.Go(func() {
			<-time.After(untilRefusals)
			other <- put(t.Context())
		})
		c.Node(1).Stop()
		c.Node(1).Start()
		succeeds(t, <-other)
		if ended.Load() != 2 {
			t.Errorf("%d of the handler and the leader have ended", ended.Load())
		}
	})
}

func TestAWriteUnderALockThatWorkNeedsDelaysTheStopOnlyBriefly(t *testing.T) {
	// Each kind of work begins before the stop, and calls work.
	type begin func(t *testing.T, c *nodetest.Cluster, app *nodetest.App, work func())
	serve := func(app *nodetest.App, work func()) {
		app.Serve("job", func(context.Context, *client.Request) (client.Payload, error) {
			work()
			return client.Payload{}, nil
		})
	}
	for name, test := range map[string]struct {
		within time.Duration
		begin  begin
	}{
		"call": {time.Second, func(t *testing.T, c *nodetest.Cluster, app *nodetest.App, work func()) {
			serve(app, work)
			c.Go(func() {
				_, err := app.Call(t.Context(), "node-1", "job", client.Payload{})
				succeeds(t, err)
			})
		}},
		"cast": {time.Second, func(t *testing.T, _ *nodetest.Cluster, app *nodetest.App, work func()) {
			serve(app, work)
			succeeds(t, app.Cast(t.Context(), "node-1", "job", client.Payload{}))
		}},
		"subscription": {time.Second, func(t *testing.T, c *nodetest.Cluster, app *nodetest.App, work func()) {
			c.Go(func() {
				for range app.Subscribe(t.Context(), "t") {
					work()
				}
			})
			c.Sleep(time.Second)
			c.Go(func() {
				_, err := app.Publish(t.Context(), "t", client.Payload{}, client.ConfirmHandler())
				succeeds(t, err)
			})
		}},
		"leader": {2 * time.Second, func(t *testing.T, c *nodetest.Cluster, app *nodetest.App, work func()) {
			leadUntil(t, c, app, func(context.Context) { work() })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			restarting(t, func(t *testing.T, c *nodetest.Cluster, app *nodetest.App) {
				unlocked := make(chan struct{})
				test.begin(t, c, c.Node(1).Connect(client.Options{}), func() { <-unlocked })
				c.Sleep(100 * time.Millisecond)
				c.Node(1).Terminate()
				c.Sleep(untilRefusals)
				wantRefusal(t, test.within, func() error {
					defer close(unlocked)
					return app.Bucket("b").Put(t.Context(), "k", client.Text("v"))
				})
				succeeds(t, c.Node(1).Wait())
			})
		})
	}
}

func TestASlowHandlerFailsOnlyTheWritesOfARestart(t *testing.T) {
	restarting(t, func(t *testing.T, c *nodetest.Cluster, app *nodetest.App) {
		ctx := t.Context()
		locked := make(chan struct{}, 1) // a lock of the sender, which the handler needs too
		app.Serve("job", func(context.Context, *client.Request) (client.Payload, error) {
			<-time.After(time.Second)
			locked <- struct{}{}
			<-locked
			return client.Payload{}, nil
		})
		succeeds(t, app.Cast(ctx, "node-1", "job", client.Payload{}))
		var loops sync.WaitGroup
		loops.Go(func() {
			for i := range 100 {
				locked <- struct{}{}
				if _, err := app.Publish(ctx, "t", client.Payload{}); err != nil {
					t.Errorf("message %d: %v", i, err)
				}
				if _, err := app.Call(ctx, "node-2", "starling.ping", client.Payload{}); err != nil {
					t.Errorf("call %d: %v", i, err)
				}
				<-locked
				<-time.After(30 * time.Millisecond)
			}
		})
		c.Sleep(100 * time.Millisecond)
		began := time.Now()
		c.Node(1).Terminate()
		c.Sleep(untilRefusals)
		for range 2 { // before and after the stall
			wantRefusal(t, 500*time.Millisecond, func() error { return app.Bucket("b").Put(ctx, "k", client.Text("v")) })
		}
		succeeds(t, c.Node(1).Wait())
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("the stop took %v, although the handler needs a second", took)
		}
		c.Node(1).Start()
		loops.Wait()
	})
}

func TestAHeldMessageFailsWhenTheStopStalls(t *testing.T) {
	isolated(t, func(t *testing.T, s *script) {
		result := s.publish(t.Context(), "1")
		failure := &starlingv1.Failure{Reason: "SHUTTING_DOWN", NotBegun: true}
		done := &starlingv1.CallDone{Id: s.want("t 1")[0], Result: &starlingv1.CallDone_Failure{Failure: failure}}
		s.send(&starlingv1.ServerFrame{Frame: &starlingv1.ServerFrame_Done{Done: done}})
		s.want()
		if len(result) > 0 {
			t.Fatalf("the message was not held: %v", <-result)
		}
		s.send(&starlingv1.ServerFrame{Frame: &starlingv1.ServerFrame_Stalled{Stalled: &starlingv1.Stalled{}}})
		s.end("SHUTTING_DOWN", s.want("t 1"))
		wantRefusal(t, 0, func() error { return <-result })
	})
}

func TestTheWriteOfALeaderThatHasLostItsContextNeverReachesTheNextSidecar(t *testing.T) {
	restarting(t, func(t *testing.T, c *nodetest.Cluster, app *nodetest.App) {
		ended := make(chan struct{})
		leadUntil(t, c, app, func(context.Context) {
			defer close(ended)
			wantRefusal(t, 10*time.Second, func() error {
				return app.Bucket("b").Put(t.Context(), "k", client.Text("old"), client.Timeout(time.Minute))
			})
		})
		c.Node(1).Stop()
		c.Node(1).Start()
		<-ended
	})
}

func TestAWriteWaitsForTheNextSidecarOnlyWhileThatIsUseful(t *testing.T) {
	for name, end := range map[string]func(t *testing.T, c *nodetest.Cluster, app *nodetest.App) time.Duration{
		"timeout": func(*testing.T, *nodetest.Cluster, *nodetest.App) time.Duration { return time.Second },
		"drain": func(t *testing.T, c *nodetest.Cluster, app *nodetest.App) time.Duration {
			c.Go(func() {
				<-time.After(untilRefusals + 200*time.Millisecond)
				succeeds(t, app.Drain(t.Context()))
			})
			return time.Minute
		},
	} {
		t.Run(name, func(t *testing.T) {
			restarting(t, func(t *testing.T, c *nodetest.Cluster, app *nodetest.App) {
				leadUntil(t, c, app, func(context.Context) { <-time.After(3 * time.Second) })
				timeout := end(t, c, app)
				c.Node(1).Terminate()
				c.Sleep(untilRefusals)
				wantRefusal(t, 1100*time.Millisecond, func() error {
					return app.Bucket("b").Put(t.Context(), "k", client.Text("v"), client.Timeout(timeout))
				})
				succeeds(t, c.Node(1).Wait())
			})
		})
	}
}

// The application makes calls while it has no sidecar. They select its own node by what it has registered.
func TestWhatHasWaitedForTheSidecarReachesTheApplicationItself(t *testing.T) {
	restarting(t, func(t *testing.T, c *nodetest.Cluster, app *nodetest.App) {
		ctx := t.Context()
		app.Serve("m", echo)
		succeeds(t, app.JoinGroup(ctx, "g"))
		_, err := app.Listen(ctx, "t")
		succeeds(t, err)
		for n := range 20 {
			succeeds(t, app.Bucket("online").Hold(ctx, strconv.Itoa(n), client.Payload{}))
		}
		reaches := func(results *client.Results, err error) {
			if err != nil || results.Summary.Replied != 1 {
				t.Errorf("got %+v and %v, want the reply of node-1", results, err)
			}
		}

		c.Node(1).Stop()
		c.Sleep(time.Second)
		var calls sync.WaitGroup
		calls.Go(func() { reaches(app.Multicall(ctx, "m", client.Payload{})) })
		calls.Go(func() { reaches(app.Multicall(ctx, "m", client.Payload{}, client.InGroup("g"))) })
		calls.Go(func() { reaches(app.Abcast(ctx, "m", client.Payload{}, client.ConfirmHandler())) })
		calls.Go(func() { reaches(app.Publish(ctx, "t", client.Payload{}, client.ConfirmNode())) })
		c.Node(1).Start()

		calls.Wait()
	})
}
