package operations

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/rpc/client"
)

// withTeams runs a test with and without a complete list. Each handler takes the time work.
func withTeams(t *testing.T, work time.Duration, test func(w *team, seed uint64)) {
	for _, kind := range []string{kindDNS, kindStatic, kindGossip} {
		for seed := *from; seed < *from+max(*seeds/10, 1); seed++ {
			t.Run(fmt.Sprint(kind, "-", seed), func(t *testing.T) {
				t.Parallel()
				s := newSource(t, kind)
				s.leaveTime = gossipLeave
				synctest.Test(t, func(t *testing.T) { test(newSlowTeam(t, s, seed, work), seed) })
			})
		}
	}
}

// The timeout leaves room for the restart and one handler, but not for two handlers in a row.
func TestSlowHandlersDoNotFailAnInstanceThatReturns(t *testing.T) {
	quick.SkipHeavy(t)
	withTeams(t, 3*time.Second, func(w *team, _ uint64) {
		caller, i := w.running[0], w.running[1]
		i.Stop()

		var calling sync.WaitGroup
		calling.Go(func() { w.send(w.apps[caller], servingCall(caller, "multicall")) })
		calling.Go(func() { w.abcast(w.apps[caller], servingCall(caller, "abcast")) })
		w.Sleep(restart.Notice)
		w.startSidecar(i)
		calling.Wait()

		w.check(w.calls)
		w.check(w.abcasts)
	})
}

func servingCall(from *instance, body string) *call {
	return &call{body: body, require: "serving", from: from, began: time.Now()}
}

// The handlers of its own calls keep the sidecar in each step of its stop, while the application makes more calls.
func TestACallerWhoseSidecarRestartsReachesItsOwnInstance(t *testing.T) {
	quick.SkipHeavy(t)
	withTeams(t, 5*callGap, func(w *team, _ uint64) {
		i := w.running[0]
		var calling sync.WaitGroup
		for n := range restart.Return / callGap {
			calling.Go(func() {
				<-time.After(n * callGap)
				calling.Go(func() { w.abcast(w.apps[i], servingCall(i, fmt.Sprint("abcast ", n))) })
				calling.Go(func() { w.send(w.apps[i], servingCall(i, fmt.Sprint("multicall ", n))) })
				calling.Go(func() { w.wantRunOrNamed(i, fmt.Sprint("default ", n)) })
			})
		}
		w.restartSidecarAfter(i, 0)
		calling.Wait()

		w.check(w.calls)
		w.check(w.abcasts)
	})
}

// wantRunOrNamed makes a call that does not wait for restarts. It must not skip the caller's instance in silence.
func (w *team) wantRunOrNamed(i *instance, body string) {
	r, err := w.apps[i].Multicall(w.t.Context(), method, client.Text(body))
	if err != nil {
		w.t.Errorf("call %s: %v", body, err)
	} else if r.Outcome == client.OutcomeAll && len(i.runsOf(body)) == 0 && !slices.Contains(r.LeftOut, i.Name) {
		w.t.Errorf("call %s has skipped %s without naming it: %s", body, i.Name, &call{Results: r})
	}
}

func TestCallsReachEachInstanceAfterAJointRestart(t *testing.T) {
	quick.SkipHeavy(t)
	withTeams(t, 0, func(w *team, seed uint64) {
		var stopped time.Time
		w.recordDuring(seed, func(*instance) {
			w.stopAllSidecars()
			stopped = time.Now()
			for _, i := range w.running {
				w.startSidecar(i)
				w.Sleep(restart.Start / 6)
			}
		})

		var later []*call
		for _, c := range slices.Concat(w.calls, w.abcasts) {
			// Sidecars that stop together cannot wait for each other, so their last calls only have to be true.
			if c.ended.After(stopped) {
				later = append(later, c)
			} else if wrong := cmp.Or(w.executedIsTrue(c, nil), w.skipsAreNamed(c)); wrong != "" {
				w.t.Errorf("%s: call %s of %s, %s", wrong, c.body, c.from.Name, c)
			}
		}
		w.check(later)
	})
}

func (w *team) stopAllSidecars() {
	for _, i := range w.running {
		i.Terminate()
	}
	for _, i := range w.running {
		i.Wait() // it fails if no member is left to notify
		w.set(i, func(f *facts) { f.hasLeft = true })
	}
}

func (w *team) skipsAreNamed(c *call) string {
	for _, i := range w.running {
		if c.Outcome == client.OutcomeAll && len(i.runsOf(c.body)) == 0 && !slices.Contains(c.LeftOut, i.Name) {
			return i.Name + " was skipped, and is not in left_out"
		}
	}
	return ""
}

func TestAMachineThatIsRetiredInAJointRestartDelaysOnlyTheFirstCalls(t *testing.T) {
	quick.SkipHeavy(t)
	s := newSource(t, kindStatic)
	synctest.Test(t, func(t *testing.T) {
		w := newTeam(t, s, *from)
		caller, retired := w.running[0], w.running[3]
		w.stopAllSidecars()
		w.dismiss(retired)
		for _, i := range w.running {
			w.startSidecar(i)
		}
		w.Sleep(restart.Start)
		if members := caller.Members(); len(members) != len(w.running) {
			t.Errorf("the members are %v, want only those that run", members)
		}

		first := servingCall(caller, "first")
		w.send(w.apps[caller], first)
		second := servingCall(caller, "second")
		w.send(w.apps[caller], second)

		if len(first.Waits) != 1 || !slices.Equal(first.LeftOut, []string{retired.Name}) {
			t.Errorf("the first call waited %v and left out %v, want %s in both", first.Waits, first.LeftOut, retired.Name)
		}
		if len(second.Waits) > 0 || second.Outcome != client.OutcomeUnknown {
			t.Errorf("the second call waited %v, want an unknown outcome at once: %s", second.Waits, second)
		}

		w.calls = nil
		w.forget(caller, retired)
		w.send(w.apps[caller], servingCall(caller, "third"))
		w.check(w.calls)
	})
}
