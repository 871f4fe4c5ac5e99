package operations

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/tests/world"
)

// withTeams runs a test with and without a complete list. Each handler takes the time work.
func withTeams(t *testing.T, work time.Duration, test func(w *team)) {
	withSources(t, []string{world.DNS, world.Seeds, world.Gossip}, func(t *testing.T, s *world.Source, seed uint64) {
		test(newSlowTeam(t, s, seed, work))
	})
}

// The timeout leaves room for the restart and one handler, but not for two handlers in a row. With the jitter of
// the join, the restart takes up to two seconds.
func TestSlowHandlersDoNotFailAnInstanceThatReturns(t *testing.T) {
	withTeams(t, 2600*time.Millisecond, func(w *team) {
		caller, i := w.running[0], w.running[1]
		i.Stop()

		var calling sync.WaitGroup
		calling.Go(func() { w.send(appOf(caller), servingCall(caller, "multicall")) })
		calling.Go(func() { w.abcast(appOf(caller), servingCall(caller, "abcast")) })
		w.Sleep(restart.Notice)
		i.Start()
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
	withTeams(t, 5*callGap, func(w *team) {
		i := w.running[0]
		var calling sync.WaitGroup
		for n := range restart.Return / callGap {
			calling.Go(func() {
				<-time.After(n * callGap)
				calling.Go(func() { w.abcast(appOf(i), servingCall(i, fmt.Sprint("abcast ", n))) })
				calling.Go(func() { w.send(appOf(i), servingCall(i, fmt.Sprint("multicall ", n))) })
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
	r, err := appOf(i).Multicall(w.t.Context(), method, client.Text(body))
	if err != nil {
		w.t.Errorf("call %s: %v", body, err)
	} else if r.Outcome == client.OutcomeAll && len(i.RunsOf(body)) == 0 && !slices.Contains(r.LeftOut, i.Name) {
		w.t.Errorf("call %s has skipped %s without naming it: %s", body, i.Name, &call{Results: r})
	}
}

func TestCallsReachEachInstanceAfterAJointRestart(t *testing.T) {
	withTeams(t, 0, func(w *team) {
		var stopped time.Time
		w.recordDuring(func(*instance) {
			w.stopAll(w.running)
			stopped = time.Now()
			for _, i := range w.running {
				i.Start()
				w.Sleep(restart.Start / 6)
			}
		})

		var later []*call
		for _, c := range slices.Concat(w.calls, w.abcasts) {
			// Sidecars that stop together cannot wait for each other, so their last calls only have to be true.
			if c.ended.After(stopped) {
				later = append(later, c)
			} else if wrong := cmp.Or(w.executedIsTrue(c, nil), w.skipsAreNamed(c)); wrong != "" {
				w.report(wrong, c)
			}
		}
		w.check(later)
	})
}

func (w *team) skipsAreNamed(c *call) string {
	for _, i := range w.running {
		if c.Outcome == client.OutcomeAll && len(i.RunsOf(c.body)) == 0 && !slices.Contains(c.LeftOut, i.Name) {
			return i.Name + " was skipped, and is not in left_out"
		}
	}
	return ""
}

func TestAMachineThatIsRetiredInAJointRestartDelaysOnlyTheFirstCalls(t *testing.T) {
	withSource(t, world.Seeds, func(t *testing.T, s *world.Source) {
		w := newTeam(t, s, *from)
		caller, retired := w.running[0], w.running[3]
		w.stopAll(w.running)
		w.dismiss(retired)
		for _, i := range w.running {
			i.Start()
		}
		w.Sleep(restart.Start)
		if members := caller.Node.Members(); len(members) != len(w.running) {
			t.Errorf("the members are %v, want only those that run", members)
		}

		first := servingCall(caller, "first")
		w.send(appOf(caller), first)
		second := servingCall(caller, "second")
		w.send(appOf(caller), second)

		if len(first.Waits) != 1 || !slices.Equal(first.LeftOut, []string{retired.Name}) {
			t.Errorf("the first call waited %v and left out %v, want %s in both", first.Waits, first.LeftOut, retired.Name)
		}
		if len(second.Waits) > 0 || second.Outcome != client.OutcomeUnknown {
			t.Errorf("the second call waited %v, want an unknown outcome at once: %s", second.Waits, second)
		}

		w.calls = nil
		w.forget(caller, retired)
		w.send(appOf(caller), servingCall(caller, "third"))
		w.check(w.calls)
	})
}
