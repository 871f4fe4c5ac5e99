package scenarios

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/rpc/instances"
)

// A reloader is a process with a reload, which is its own recovery, and a method without one.
type reloader struct {
	loadedAt time.Time
	reloads  atomic.Int32
	failure  error
}

func loadReloader() *reloader { return &reloader{loadedAt: time.Now()} }

// start returns when the library's start has.
func (r *reloader) start(w world, n *nodetest.Node, o client.HandlerOptions) *nodetest.App {
	app := n.ConnectStartedAt(r.loadedAt, client.Options{})
	o.Recover = "reload"
	check(w.t, app.HandleWith(w.Context(), "reload", o, func(context.Context, *client.Request) (client.Payload, error) {
		<-time.After(spread / 2)
		r.reloads.Add(1)
		return client.Payload{}, r.failure
	}))
	app.Serve("count", nodetest.Echo)
	return app
}

// whileStarting runs a test in which node-1 serves, and the application of node-2 has loaded its data.
func whileStarting(t *testing.T, o client.HandlerOptions, test func(t *testing.T, w world, slow *reloader)) {
	withPort(t, func(t *testing.T, w world, _ *nodetest.Node) {
		loadReloader().start(w, w.Node(1), o)
		w.Sleep(15 * time.Second)
		slow := loadReloader()
		w.Sleep(spread)
		test(t, w, slow)
	})
}

func TestASlowStartIsExcusedAndRunsItsRecoveryOnceBeforeItServes(t *testing.T) {
	for _, rest := range []time.Duration{0, 8 * time.Second} {
		whileStarting(t, client.HandlerOptions{}, func(t *testing.T, w world, slow *reloader) {
			if took := w.wantRun("multicall reload", true, "(starting, does not count)"); took > spread {
				t.Errorf("the reload took %v", took)
			}
			w.Sleep(rest)

			slow.start(w, w.Node(2), client.HandlerOptions{})

			if got := slow.reloads.Load(); got != 1 {
				t.Errorf("%v after the call, the start returned after %d reloads", rest, got)
			}
			w.Sleep(2 * time.Minute)
			if got := slow.reloads.Load(); rest > 0 && got != 1 {
				t.Errorf("the worker has reloaded %d times", got)
			}
		})
	}
}

func TestACallWaitsForTheFirstWorkerOfAPortThatHasJustOpened(t *testing.T) {
	whileStarting(t, client.HandlerOptions{}, func(_ *testing.T, w world, slow *reloader) {
		openPort(w.Node(2))
		var call sync.WaitGroup
		call.Go(func() { w.wantRun("multicall reload", true, "2 of 2 replied") })
		w.Sleep(spread)
		slow.start(w, w.Node(2), client.HandlerOptions{})
		call.Wait()
	})
}

func TestACallThatWaitsForASidecarExcusesItsSlowStartAsSoonAsItHasJoined(t *testing.T) {
	withPortAndList(t, true, func(t *testing.T, w world, slow *nodetest.Node) {
		loadReloader().start(w, w.Node(1), client.HandlerOptions{})
		slow.Stop()
		w.Sleep(2 * time.Minute)
		var call sync.WaitGroup
		call.Go(func() {
			if took := w.wantRun("multicall reload --timeout 20s", true, "(starting, does not count)"); took > 5*time.Second {
				t.Errorf("the reload took %v", took)
			}
		})
		w.Sleep(time.Second)

		slow.Start()

		call.Wait()
	})
}

func TestAFailedRecoveryDoesNotFailTheStart(t *testing.T) {
	whileStarting(t, client.HandlerOptions{}, func(t *testing.T, w world, slow *reloader) {
		w.wantRun("multicall reload", true)
		slow.failure = errors.New("no database")
		slow.start(w, w.Node(2), client.HandlerOptions{})
		w.Sleep(10 * time.Second)
		if slow.reloads.Load() < 2 {
			t.Error("the recovery was not tried again")
		}
	})
}

func TestASlowStartCountsWithoutEvidenceOrWithoutARecoveryAtTheStart(t *testing.T) {
	for name, c := range map[string]struct {
		options client.HandlerOptions
		before  func(w world)
		command string
	}{
		"a method without a recovery": {command: "multicall count"},
		"require: all":                {command: "multicall reload --require all"},
		"a job":                       {options: client.HandlerOptions{OneApplication: true}},
		"an open port":                {before: func(w world) { openPort(w.Node(2)) }},
		"two minutes":                 {before: func(w world) { w.Sleep(instances.StartMax) }},
		"a handler that does not wait": {before: func(w world) {
			w.Node(1).ConnectStartedAt(time.Time{}, client.Options{}).Serve("reload", nodetest.Echo)
		}},
		"a wrong port": {before: func(w world) {
			loadReloader().start(w, w.Node(2), client.HandlerOptions{}).Kill()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			whileStarting(t, c.options, func(_ *testing.T, w world, _ *reloader) {
				if c.before != nil {
					c.before(w)
				}
				w.Sleep(spread)
				w.wantRun(cmp.Or(c.command, "multicall reload"), false, "no_handler")
			})
		})
	}
}

func TestOnlyAPodThatHasNotBeenReadyIsExcusedWhileItStarts(t *testing.T) {
	onKubernetes(t, "", func(t *testing.T, k *kube) {
		k.routes = func(string) string { return "[]" }
		create := func(name string) *pod {
			p := k.create(name)
			p.Start()
			k.Sleep(spread)
			return p
		}
		first := create("shop-a")
		loadReloader().start(k.world, first.Node, client.HandlerOptions{})
		k.report(first, "ready")
		second := create("shop-b")
		slow := loadReloader()
		k.Sleep(spread)

		if took := k.wantRun("multicall reload", true, "(starting, does not count)"); took > spread {
			t.Errorf("the reload took %v", took)
		}
		app := slow.start(k.world, second.Node, client.HandlerOptions{})
		if slow.reloads.Load() != 1 {
			t.Error("the start has returned without the reload")
		}

		k.report(second, "ready")
		k.Sleep(spread)
		app.Kill()
		k.report(second, "starting")
		k.Sleep(spread)
		k.wantRun("multicall reload", false, "no_handler")
	})
}

func TestARequestThatHasWaitedForTheFirstWorkerCausesNoRecovery(t *testing.T) {
	withPort(t, func(t *testing.T, w world, n *nodetest.Node) {
		loadReloader().start(w, w.Node(1), client.HandlerOptions{})
		openPort(n)
		worker := loadReloader()
		var call sync.WaitGroup
		call.Go(func() { w.wantRun("multicall reload", true, "2 of 2 replied") })
		w.Sleep(spread / 10)
		worker.start(w, n, client.HandlerOptions{})
		call.Wait()
		w.Sleep(time.Minute)
		if got := worker.reloads.Load(); got != 1 {
			t.Errorf("one call has caused %d reloads", got)
		}
	})
}

func TestARecoveryThatRegistersAHandlerDoesNotWaitForItself(t *testing.T) {
	whileStarting(t, client.HandlerOptions{}, func(t *testing.T, w world, slow *reloader) {
		w.wantRun("multicall reload", true)
		app := w.Node(2).ConnectStartedAt(slow.loadedAt, client.Options{})
		began := time.Now()

		app.Serve("reload", func(ctx context.Context, _ *client.Request) (client.Payload, error) {
			return client.Payload{}, app.Handle(ctx, "plugin", nodetest.Echo)
		})

		if took := time.Since(began); took > spread {
			t.Errorf("the start took %v", took)
		}
	})
}

func TestAnOptionalSidecarDelaysAllRegistrationsTogetherByTwoSeconds(t *testing.T) {
	whileStarting(t, client.HandlerOptions{}, func(t *testing.T, w world, slow *reloader) {
		w.wantRun("multicall reload", true)
		app := w.Node(2).ConnectStartedAt(slow.loadedAt, client.Options{Optional: true})
		hang := func(ctx context.Context, _ *client.Request) (client.Payload, error) {
			<-ctx.Done()
			return client.Payload{}, ctx.Err()
		}
		began := time.Now()

		for _, method := range []string{"reload", "count", "purge"} {
			app.Serve(method, hang)
		}

		if took := time.Since(began); took < 2*time.Second || took > 2*time.Second+spread/10 {
			t.Errorf("the start took %v", took)
		}
	})
}
