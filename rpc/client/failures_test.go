package client_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/node/health"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// loggingApp is an application that keeps its warnings and errors.
type loggingApp struct {
	*nodetest.App

	mu  sync.Mutex
	log strings.Builder
}

func (a *loggingApp) Write(line []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.log.Write(line)
}

func (a *loggingApp) wantLogged(t *testing.T, text string, times int) {
	t.Helper()
	a.mu.Lock()
	defer a.mu.Unlock()
	if strings.Count(a.log.String(), text) != times {
		t.Errorf("want %q %d times in the log:\n%s", text, times, &a.log)
	}
}

func withLog(t *testing.T, test func(t *testing.T, c *nodetest.Cluster, app *loggingApp)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 2})
		app := &loggingApp{}
		log := slog.New(slog.NewTextHandler(app, &slog.HandlerOptions{Level: slog.LevelWarn}))
		app.App = c.Node(1).Connect(client.Options{Log: log})
		test(t, c, app)
	})
}

func TestFailuresOfOneWayHandlersAreLoggedAtALimitedRateAndAllCounted(t *testing.T) {
	withLog(t, func(t *testing.T, c *nodetest.Cluster, app *loggingApp) {
		ctx := t.Context()
		app.Serve("fail", func(context.Context, *client.Request) (client.Payload, error) {
			return client.Payload{}, errors.New("disk is full")
		})
		app.Serve("panic", func(context.Context, *client.Request) (client.Payload, error) { panic("cache is nil") })
		app.Serve("large", func(context.Context, *client.Request) (client.Payload, error) {
			return client.Bytes(make([]byte, 5<<20)), nil
		})

		for range 100 {
			_, err := app.Abcast(ctx, "fail", client.Payload{}, client.NoWait())
			succeeds(t, err)
		}
		c.Sleep(time.Second)
		succeeds(t, app.Cast(ctx, "node-1", "panic", client.Payload{}))
		succeeds(t, app.Cast(ctx, "node-1", "large", client.Payload{}))
		c.Sleep(10 * time.Second)

		app.wantLogged(t, "disk is full", 10)
		app.wantLogged(t, "omitted=90", 1)
		app.wantLogged(t, "cache is nil", 1)
		const replied = `starling_rpc_app_verdict_total{verdict="replied"}`
		before, exists := c.Node(1).Metrics()[replied]
		stats, _, err := client.MulticallJSON[health.Stats](ctx, app.Client, health.StatsMethod, nil)
		succeeds(t, err)
		if got := stats[0].Value; got.Served != 102 || got.Errors != 101 {
			t.Errorf("top has %d requests and %d errors, want 102 and 101", got.Served, got.Errors)
		}
		if after := c.Node(1).Metrics()[replied]; !exists || after != before {
			t.Errorf("a built-in method changed %s from %v to %v", replied, before, after)
		}
	})
}

func TestAfterTheCallerGaveUpOnlyARealFailureIsLogged(t *testing.T) {
	withLog(t, func(t *testing.T, c *nodetest.Cluster, app *loggingApp) {
		app.Serve("m", func(ctx context.Context, r *client.Request) (client.Payload, error) {
			<-ctx.Done()
			if r.Payload.String() == "fail" {
				return client.Payload{}, errors.New("rollback failed")
			}
			return client.Payload{}, fmt.Errorf("query: %w", ctx.Err())
		})

		for _, text := range []string{"fail", "stop"} {
			_, err := app.Call(t.Context(), "node-1", "m", client.Text(text))
			succeeds(t, err)
		}
		almost, cancel := context.WithTimeout(t.Context(), time.Second)
		time.AfterFunc(990*time.Millisecond, cancel)
		_, _ = app.Call(almost, "node-1", "m", client.Text("fail"))
		c.Sleep(time.Second)

		app.wantLogged(t, "rollback failed", 2)
		app.wantLogged(t, "query", 0)
	})
}

func TestAnAppErrorIsLoggedOnlyAfterTheDeadline(t *testing.T) {
	withLog(t, func(t *testing.T, c *nodetest.Cluster, app *loggingApp) {
		app.Serve("m", func(ctx context.Context, r *client.Request) (client.Payload, error) {
			<-ctx.Done()
			<-time.After(time.Second)
			return client.Payload{}, &client.AppError{Code: r.Payload.String()}
		})
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)

		_, _ = app.Call(ctx, "node-1", "m", client.Text("unwanted"))
		_, _ = app.Call(t.Context(), "node-1", "m", client.Text("overdue"))
		c.Sleep(2 * time.Second)

		app.wantLogged(t, "unwanted", 0)
		app.wantLogged(t, "overdue", 1)
	})
}

func TestTheLosersOfALookupLogNothing(t *testing.T) {
	withLog(t, func(t *testing.T, c *nodetest.Cluster, app *loggingApp) {
		app.Serve("find", func(ctx context.Context, _ *client.Request) (client.Payload, error) {
			<-ctx.Done()
			return client.Payload{}, errors.New("no rows")
		})
		winner := c.Node(2).Connect(client.Options{})
		winner.Serve("find", func(context.Context, *client.Request) (client.Payload, error) {
			<-time.After(time.Second)
			return client.Text("found"), nil
		})

		_, err := winner.Multicall(t.Context(), "find", client.Payload{}, client.MinReplies(1))
		succeeds(t, err)
		c.Sleep(10 * time.Second)

		app.wantLogged(t, "\n", 0)
	})
}

// exitError imitates exec.ExitError.
type exitError int

func (e exitError) Error() string { return fmt.Sprint("exit status ", int(e)) }
func (e exitError) ExitCode() int { return int(e) }

func TestARestartLogsOnlyTheRealFailuresOfLeaders(t *testing.T) {
	withLog(t, func(t *testing.T, c *nodetest.Cluster, app *loggingApp) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for role, err := range map[string]error{
			"killed":  exitError(-1),
			"refused": &client.Error{Code: "SHUTTING_DOWN"},
			"broken":  exitError(1),
		} {
			c.Go(func() {
				_ = app.Lead(ctx, role, func(ctx context.Context) error {
					<-ctx.Done()
					return err
				})
			})
		}
		c.Sleep(10 * time.Second)

		c.Node(1).Restart()
		c.Sleep(time.Second) // the leaders end in other goroutines

		app.wantLogged(t, "role=broken", 1)
		app.wantLogged(t, "role=", 1)
	})
}

func TestCloseLogsTheMessagesThatItDrops(t *testing.T) {
	withLog(t, func(t *testing.T, c *nodetest.Cluster, app *loggingApp) {
		ctx := t.Context()
		succeeds(t, app.HandleOrdered(ctx, "m", func(ctx context.Context, _ *client.Request) (client.Payload, error) {
			<-ctx.Done()
			<-time.After(time.Second)
			return client.Payload{}, ctx.Err()
		}))
		_, err := app.Listen(ctx, "t")
		succeeds(t, err)
		for range 5 {
			succeeds(t, app.Cast(ctx, "node-1", "m", client.Payload{}))
			_, err := app.Publish(ctx, "t", client.Payload{})
			succeeds(t, err)
		}
		c.Sleep(100 * time.Millisecond)

		succeeds(t, app.Close())

		app.wantLogged(t, `begun" messages=4`, 1)
		app.wantLogged(t, `messages" messages=5`, 1)
		app.wantLogged(t, "\n", 2)
	})
}

func TestCloseLogsWhatACanceledSubscriptionHasLeft(t *testing.T) {
	for name, test := range map[string]struct {
		reads, lines                int
		cancels, breaks, subscribes bool
	}{
		"canceled":             {reads: 3, cancels: true, lines: 1},
		"canceled, and breaks": {reads: 3, cancels: true, breaks: true, lines: 1},
		"nothing left":         {reads: 50, cancels: true},
		"has enough":           {reads: 3, breaks: true},
		"program goes on":      {reads: 3, cancels: true, subscribes: true},
	} {
		t.Run(name, func(t *testing.T) {
			withLog(t, func(t *testing.T, c *nodetest.Cluster, app *loggingApp) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				events, err := app.Listen(ctx, "t")
				succeeds(t, err)
				for range 50 {
					_, err := app.Publish(ctx, "t", client.Payload{}, client.NoWait())
					succeeds(t, err)
				}
				c.Sleep(100 * time.Millisecond)

				read := 0
				events(func(client.Event, error) bool {
					read++
					if read == test.reads && test.cancels {
						cancel()
					}
					return read < test.reads || !test.breaks
				})
				if test.subscribes {
					_, err = app.Listen(t.Context(), "t")
					succeeds(t, err)
				}
				succeeds(t, app.Close())

				app.wantLogged(t, "messages=47", test.lines)
				app.wantLogged(t, "\n", test.lines)
			})
		})
	}
}

func TestAConfirmationNeedsOneLoopThatHasProcessedTheMessage(t *testing.T) {
	for loops, want := range map[string]bool{
		"break": true, "panic": false, "unread": false, "break unread": true, "panic break": true,
	} {
		withLog(t, func(t *testing.T, c *nodetest.Cluster, app *loggingApp) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			for loop := range strings.FieldsSeq(loops) {
				events, err := app.Listen(ctx, "t")
				succeeds(t, err)
				if loop == "unread" {
					continue
				}
				c.Go(func() {
					defer func() { _ = recover() }()
					for range events {
						if loop == "break" {
							break
						}
						panic(loop)
					}
				})
			}

			results, err := app.Publish(t.Context(), "t", client.Payload{}, client.ConfirmHandler(), client.To("node-1"))

			succeeds(t, err)
			if (results.Err() == nil) != want {
				t.Errorf("%s: got %v, want a confirmation: %t", loops, results.Err(), want)
			}
		})
	}
}

func TestKeysAndNamesThatAreNotUTF8AreRefused(t *testing.T) {
	withLog(t, func(t *testing.T, _ *nodetest.Cluster, app *loggingApp) {
		const bad = "M\xfcller"
		ctx, bucket, none := t.Context(), app.Bucket("b"), client.Payload{}
		errorOf := func(_ any, err error) error { return err }

		for request, err := range map[string]error{
			"Put":                   bucket.Put(ctx, bad, none),
			"Hold":                  bucket.Hold(ctx, bad, none),
			"OptionalHold":          bucket.OptionalHold(ctx, bad, none),
			"Add":                   errorOf(bucket.Add(ctx, bad, 1)),
			"Delete":                bucket.Delete(ctx, bad),
			"Prefix":                errorOf(bucket.Entries(ctx, client.Prefix(bad))),
			"Bucket":                app.Bucket(bad).Put(ctx, "k", none),
			"Mirror":                errorOf(app.Bucket(bad).Mirror(ctx)),
			"Conflicts":             errorOf(app.Conflicts(ctx, bad)),
			"Lead":                  app.Lead(ctx, bad, func(context.Context) error { return nil }),
			"metadata of Call":      errorOf(app.Call(ctx, "a", "m", none, client.Metadata(bad, "v"))),
			"metadata of Multicall": errorOf(app.Multicall(ctx, "m", none, client.Metadata("k", bad))),
			"metadata with NoWait":  errorOf(app.Publish(ctx, "t", none, client.Metadata("k", bad), client.NoWait())),
		} {
			refusal, ok := errors.AsType[*client.Error](err)
			if !ok || refusal.Code != "BAD_REQUEST" || !strings.Contains(refusal.Message, "UTF-8") {
				t.Errorf("%s: got %v, want BAD_REQUEST because of UTF-8", request, err)
			}
		}
		if entries, err := bucket.Entries(ctx); err != nil || len(entries) > 0 {
			t.Errorf("got %v, %v, want an empty bucket", entries, err)
		}
	})
}
