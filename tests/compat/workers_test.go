package compat

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/starlingmesh/starling/rpc/client"
)

// A sidecar before 0.8.0 gives a one-way request to only one of its applications.
func TestAConfirmedAbcastReachesAllWorkersOfAnOldSidecar(t *testing.T) {
	begin(t)
	const workers = 3
	receiver := old.start(t, "receiver", nil)
	for range workers {
		app := must(client.Dial(t.Context(), client.Options{Socket: receiver.socket()}))(t)
		defer app.Close()
		handle := func(context.Context, *client.Request) (client.Payload, error) { return client.Payload{}, nil }
		if err := app.Handle(t.Context(), "cache.delete", handle); err != nil {
			t.Fatal(err)
		}
	}
	sender := current.start(t, "sender", receiver.joining())
	eventually(t, func() error { return contains(sender.do(t, "members"), "cache.delete") })
	for _, confirm := range []string{"node", "handler"} {
		said := sender.do(t, "abcast cache.delete --node receiver --applications all --timeout 1m --confirm "+confirm)
		if strings.Count(said, " delivered ") != workers {
			t.Errorf("with --confirm %s, not each worker has a result: %s", confirm, said)
		}
	}
}

// Protocol version 8 has the attribute for that.
func TestAPlainAbcastReachesAllWorkersOfTheOtherVersion(t *testing.T) {
	inBothDirections(t, func(t *testing.T, from, to version) {
		if old.name == "0.7.0" {
			t.Skip("this release passes it to one worker")
		}
		receiver := to.start(t, "receiver", nil)
		var runs [3]atomic.Int32
		for n := range runs {
			app := must(client.Dial(t.Context(), client.Options{Socket: receiver.socket()}))(t)
			defer app.Close()
			check(t, app.Handle(t.Context(), "cache.delete", func(context.Context, *client.Request) (client.Payload, error) {
				runs[n].Add(1)
				return client.Payload{}, nil
			}))
		}
		sender := from.start(t, "sender", receiver.joining())
		sender.do(t, "await 1 --serving cache.delete --timeout 1m")
		sender.do(t, "abcast cache.delete --applications all")
		eventually(t, func() error { return contains(fmt.Sprint(runs[0].Load(), runs[1].Load(), runs[2].Load()), "1 1 1") })
	})
}

// The worker is older than each of its later sidecars, but it has missed no request.
func TestAnUpgradeAndARollbackFlushNoWorker(t *testing.T) {
	beginWithSharedRecoveries(t)
	s := old.start(t, "a", settings{"recover": settings{"purge": "flush"}})
	// With one handler at a time, a recovery would run before the next purge.
	app := must(client.Dial(t.Context(), client.Options{Socket: s.socket(), Handlers: 1}))(t)
	defer app.Close()
	var flushes atomic.Int32
	count := func(_ context.Context, r *client.Request) (client.Payload, error) {
		if r.Method == "flush" {
			flushes.Add(1)
		}
		return client.Payload{}, nil
	}
	check(t, app.Handle(t.Context(), "flush", count))
	err := app.HandleWith(t.Context(), "purge", client.HandlerOptions{AllApplications: true}, count)
	if refusal, ok := errors.AsType[*client.Error](err); ok && refusal.Code == "SIDECAR_TOO_OLD" {
		t.Skip("this release has no handlers for all workers")
	}
	check(t, err)
	s.do(t, "multicall purge --timeout 1m")
	flushes.Store(0) // from 0.14.0 on, a worker that is older than its first sidecar gets one recovery

	for i, next := range []version{current, old, current} {
		s.stop()
		s.version = next
		_, s.stop = s.background(t, "agent", "-c", filepath.Join(s.dir, "config.yaml"))
		eventually(t, func() error { return contains(s.run("members").stdout, "purge") })
		s.do(t, "multicall purge --timeout 1m")
		if n := flushes.Load(); n != 0 {
			t.Fatalf("the worker was flushed %d times after restart %d, want no flush", n, i+1)
		}
	}
}
