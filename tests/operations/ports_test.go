package operations

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

const (
	userPort = 8000
	// loadTime is the time that an application needs to start. It is longer than the timeout of a call.
	loadTime = 10 * time.Second
	// moment is the longest time for which an application has only its port or only its method.
	moment = time.Second
)

// A portTeam is a team whose sidecars have application.port. No hook announces the stop of an application.
type portTeam struct {
	*team

	opensFirst bool // the last application has opened its port before it registered
}

func TestThePortReplacesTheStopHooks(t *testing.T) {
	quick.SkipHeavy(t)
	for _, kind := range []string{kindCompleteStatic, kindDNS, kindGossip} {
		for seed := *from; seed < *from+max(*seeds/10, 1); seed++ {
			t.Run(fmt.Sprint(kind, "-", seed), func(t *testing.T) {
				t.Parallel()
				s := newSource(t, kind)
				s.leaveTime = gossipLeave
				synctest.Test(t, func(t *testing.T) { newPortTeam(t, s, seed).run(seed) })
			})
		}
	}
}

func newPortTeam(t *testing.T, s *source, seed uint64) *portTeam {
	configOf := func(*nodetest.Node) string { return fmt.Sprintf("application: {port: %d}", userPort) }
	w := &portTeam{team: &team{world: newEmptyWorld(t, s, seed, configOf), apps: map[*instance]*nodetest.App{}}}
	w.opensFirst = w.random.IntN(2) == 0
	for range 4 {
		i := w.addMachine()
		w.open(i)
		w.register(i)
	}
	w.Sleep(2 * ttl)
	return w
}

// run makes calls while each operation happens once, and checks them.
func (w *portTeam) run(seed uint64) {
	w.recordDuring(seed,
		func(i *instance) { w.shutDown(i); w.launch(i) },
		func(i *instance) { w.crash(i); w.launch(i) },
		w.restartWithOpenPort, w.crashWhileStarting, w.crashUnderRun, w.deployWithSidecar, w.replace,
		func(i *instance) { w.restartSidecarAfter(i, time.Duration(w.random.Int64N(int64(restart.Start)))) },
	)
	w.check(w.calls, false)
	w.check(w.abcasts, true)
	w.checkOrder()
}

// addMachine starts a sidecar without an application. As on Compose, the list has the machine from its start.
func (w *portTeam) addMachine() *instance {
	i := w.create()
	w.set(i, func(f *facts) { f.listed = true })
	w.startSidecar(i)
	w.running = append(w.running, i)
	return i
}

// note records a change of an application.
func (w *portTeam) note(i *instance, edit func(f *facts)) {
	w.set(i, func(f *facts) {
		edit(f)
		f.serves = f.listens && f.registered
	})
}

func (w *portTeam) open(i *instance) {
	i.app = i.ServeHTTP(userPort, http.NotFoundHandler())
	w.note(i, func(f *facts) { f.listens = true })
}

func (w *portTeam) closePort(i *instance) {
	w.note(i, func(f *facts) { f.listens = false })
	i.app.Kill()
}

func (w *portTeam) register(i *instance) {
	app := i.Connect(client.Options{Handlers: 1}) // so that the order of its runs is that of the requests
	app.Serve(method, func(ctx context.Context, r *client.Request) (client.Payload, error) {
		i.noteRun(r.Payload.String())
		return nodetest.Echo(ctx, r)
	})
	w.note(i, func(f *facts) { f.registered = true })
	w.mu.Lock()
	defer w.mu.Unlock()
	w.apps[i] = app
}

func (w *portTeam) disconnect(i *instance) {
	w.note(i, func(f *facts) { f.registered = false })
	w.mu.Lock()
	defer w.mu.Unlock()
	w.apps[i].Kill()
	delete(w.apps, i)
}

// launch starts an application. The two orders take turns, so that each run has both.
func (w *portTeam) launch(i *instance) {
	w.Sleep(loadTime)
	w.opensFirst = !w.opensFirst
	if w.opensFirst {
		w.open(i)
		w.sleepUpTo(moment)
		w.register(i)
	} else {
		w.register(i)
		w.sleepUpTo(moment)
		w.open(i)
	}
	// The port may excuse nothing until the sidecar has seen it open, and the sidecar looks once a second.
	w.Sleep(time.Second + callGap)
}

// shutDown stops an application like a server that finishes its requests after it has closed its port.
func (w *portTeam) shutDown(i *instance) {
	w.closePort(i)
	w.sleepUpTo(moment)
	w.disconnect(i)
}

// crash lets an application hang first, so that it takes some requests with it.
func (w *portTeam) crash(i *instance) {
	w.apps[i].Pause()
	w.Sleep(2 * callGap)
	w.closePort(i)
	w.disconnect(i)
}

// restartWithOpenPort restarts an application like a server whose parent process keeps the port for a new worker.
func (w *portTeam) restartWithOpenPort(i *instance) {
	w.disconnect(i)
	w.Sleep(moment)
	w.register(i)
}

// crashWhileStarting lets an application open its port and crash before it registers, so requests wait for it.
func (w *portTeam) crashWhileStarting(i *instance) {
	w.crash(i)
	w.sleepUpTo(loadTime)
	w.open(i)
	w.Sleep(moment)
	w.closePort(i)
	w.launch(i)
}

func (w *portTeam) crashUnderRun(i *instance) {
	w.crash(i)
	w.set(i, func(f *facts) { f.hasCrashed = true })
	w.stopSidecar(i, i.StopAfterCrash)
	w.sleepUpTo(restart.Start)
	w.startSidecar(i)
	w.set(i, func(f *facts) { f.hasCrashed = false })
	w.launch(i)
}

func (w *portTeam) deployWithSidecar(i *instance) {
	w.shutDown(i)
	w.stopSidecar(i, i.Stop)
	w.sleepUpTo(restart.Start)
	w.startSidecar(i)
	w.launch(i)
}

// replace deploys to a new machine, and then stops the old one, which DNS goes on listing for a while.
func (w *portTeam) replace(old *instance) {
	if w.source.kind == kindCompleteStatic {
		return // its machines are fixed
	}
	w.launch(w.addMachine())
	w.running = slices.DeleteFunc(w.running, func(i *instance) bool { return i == old })
	w.shutDown(old)
	w.stopSidecar(old, old.Stop)
	w.Sleep(loadTime) // so that a call that waits for it reaches its timeout
	w.set(old, func(f *facts) { f.listed = false })
}

func (w *portTeam) stopSidecar(i *instance, stop func()) {
	w.Sleep(callGap) // a supervisor stops the sidecar only after it has seen the application exit
	w.set(i, func(f *facts) { f.callable = false })
	stop()
	w.set(i, func(f *facts) { f.hasLeft = true })
}

func (w *portTeam) check(calls []*call, areAbcasts bool) {
	for _, c := range calls {
		wrong := cmp.Or(w.executedIsTrue(c, nil), w.servingInstancesRunIt(c),
			w.noOpenPortIsSkipped(c, areAbcasts), w.itSucceeds(c, areAbcasts))
		if wrong != "" {
			w.t.Fatalf("%s: call %s of %s from %v to %v, %s",
				wrong, c.body, c.from.Name, c.began.Sub(w.began), c.ended.Sub(w.began), c)
		}
	}
	namesPort := func(c *call) bool { return slices.ContainsFunc(c.Verdicts, isExcusedByPort) }
	if !slices.ContainsFunc(calls, namesPort) {
		w.t.Error("want some results that name the closed port, got none")
	}
}

func isExcusedByPort(v client.NodeVerdict) bool {
	return v.Excused && strings.Contains(v.Reason, fmt.Sprintf("port is closed (%d)", userPort))
}

// An instance whose port is open may serve users, even before it registers. So a multicall waits for it.
func (w *portTeam) noOpenPortIsSkipped(c *call, isAbcast bool) string {
	for _, i := range w.instances {
		v := c.resultOf(i)
		switch {
		case !i.always(c.began, c.ended, func(f facts) bool { return f.listens }):
		case v != nil && isExcusedByPort(*v):
			return "the port excuses " + i.Name + " although it was open throughout"
		case isAbcast, i.disconnectsDuring(c) && c.Outcome != client.OutcomeAll:
			// The request cannot wait, so itSucceeds judges its failure.
		case len(i.runsOf(c.body)) == 0:
			return i.Name + " had an open port throughout, and did not run it"
		}
	}
	return ""
}

func (w *portTeam) itSucceeds(c *call, isAbcast bool) string {
	if c.Outcome == client.OutcomeAll {
		return ""
	}
	if c.Outcome != client.OutcomeSome {
		return "it failed"
	}
	for _, i := range w.instances {
		v := c.resultOf(i)
		hadOnlyPort := i.sometime(c.began, c.ended, func(f facts) bool { return f.listens && !f.registered })
		switch {
		case v == nil, v.OK(), v.Excused:
		case hadOnlyPort && (isAbcast || i.disconnectsDuring(c)):
			// An open port is no excuse. The receiver holds neither an abcast nor a request whose application exits.
		case i.sometime(c.began, c.ended, func(f facts) bool { return f.hasCrashed }):
			// A crash announces nothing, and no sidecar is left to look at the port.
		default:
			return "it failed on " + i.Name
		}
	}
	return ""
}

// disconnectsDuring reports whether the application that was registered at the start of a call exits before its end.
func (i *instance) disconnectsDuring(c *call) bool {
	isRegistered := func(f facts) bool { return f.registered }
	return i.sometime(c.began, c.began, isRegistered) && !i.always(c.began, c.ended, isRegistered)
}
