package operations

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/tests/world"
)

const (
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
	kinds := []string{world.Complete, world.DNS, world.Gossip}
	withSources(t, kinds, func(t *testing.T, s *world.Source, seed uint64) { newPortTeam(t, s, seed).run() })
}

func newPortTeam(t *testing.T, s *world.Source, seed uint64) *portTeam {
	configOf := func(*instance) string { return fmt.Sprintf("application: {port: %d}", world.UserPort) }
	w := &portTeam{team: &team{site: newEmptySite(t, s, seed, configOf)}}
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
func (w *portTeam) run() {
	w.recordDuring(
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
	w.list(i, world.Unready)
	i.Start()
	w.running = append(w.running, i)
	return i
}

// balance sends users to an instance while it has both its port and its method.
func balance(i *instance) { i.Set(func(f *facts) { f.HasUsers = f.Listens && f.Serves() }) }

func (w *portTeam) open(i *instance) {
	i.OpenPort()
	balance(i)
}

func (w *portTeam) closePort(i *instance) {
	i.ClosePort()
	balance(i)
}

func (w *portTeam) register(i *instance) {
	w.team.register(i).Admit()
	balance(i)
}

func (w *portTeam) disconnect(i *instance) {
	i.Serving[0].Kill()
	balance(i)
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
	appOf(i).Pause()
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
	i.Set(func(f *facts) { f.HasCrashed = true })
	w.stopSidecar(i, i.Node.StopAfterCrash)
	w.sleepUpTo(restart.Start)
	i.Start()
	i.Set(func(f *facts) { f.HasCrashed = false })
	w.launch(i)
}

func (w *portTeam) deployWithSidecar(i *instance) {
	w.shutDown(i)
	w.stopSidecar(i, i.Node.Stop)
	w.sleepUpTo(restart.Start)
	i.Start()
	w.launch(i)
}

// replace deploys to a new machine, and then stops the old one, which DNS goes on listing for a while.
func (w *portTeam) replace(old *instance) {
	if w.Source.Kind == world.Complete {
		return // its machines are fixed
	}
	w.launch(w.addMachine())
	w.running = except(w.running, old)
	w.shutDown(old)
	w.stopSidecar(old, old.Node.Stop)
	w.Sleep(loadTime) // so that a call that waits for it reaches its timeout
	w.list(old, world.Unlisted)
}

func (w *portTeam) stopSidecar(i *instance, stop func()) {
	w.Sleep(callGap) // a supervisor stops the sidecar only after it has seen the application exit
	i.StopBy(stop)
}

func (w *portTeam) check(calls []*call, areAbcasts bool) {
	for _, c := range calls {
		wrong := cmp.Or(w.executedIsTrue(c, nil), w.servingInstancesRunIt(c),
			w.noOpenPortIsSkipped(c, areAbcasts), w.itSucceeds(c, areAbcasts))
		if wrong != "" {
			w.report(wrong, c)
			return
		}
	}
	namesPort := func(c *call) bool { return slices.ContainsFunc(c.Verdicts, isExcusedByPort) }
	if !slices.ContainsFunc(calls, namesPort) {
		w.t.Error("want some results that name the closed port, got none")
	}
}

func isExcusedByPort(v client.NodeVerdict) bool {
	return v.Excused && strings.Contains(v.Reason, fmt.Sprintf("port is closed (%d)", world.UserPort))
}

// An instance whose port is open may serve users, even before it registers. So a multicall waits for it.
func (w *portTeam) noOpenPortIsSkipped(c *call, isAbcast bool) string {
	for _, i := range w.Machines {
		v := c.resultOf(i)
		switch {
		case !i.Always(c.began, c.ended, func(f *facts) bool { return f.Listens }):
		case v != nil && isExcusedByPort(*v):
			return "the port excuses " + i.Name + " although it was open throughout"
		case isAbcast, c.losesApp(i) && c.Outcome != client.OutcomeAll:
			// The request cannot wait, so itSucceeds judges its failure.
		case len(i.RunsOf(c.body)) == 0:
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
	for _, i := range w.Machines {
		v := c.resultOf(i)
		hadOnlyPort := i.Sometime(c.began, c.ended, func(f *facts) bool { return f.Listens && !f.Serves() })
		switch {
		case v == nil, v.OK(), v.Excused:
		case hadOnlyPort && (isAbcast || c.losesApp(i)):
			// An open port is no excuse. The receiver holds neither an abcast nor a request whose application exits.
		case i.Sometime(c.began, c.ended, func(f *facts) bool { return f.HasCrashed }):
			// A crash announces nothing, and no sidecar is left to look at the port.
		default:
			return "it failed on " + i.Name
		}
	}
	return ""
}

// losesApp reports whether the application that was registered at the start of a call exits before its end.
func (c *call) losesApp(i *instance) bool {
	return i.Sometime(c.began, c.began, (*facts).Serves) && !i.Always(c.began, c.ended, (*facts).Serves)
}
