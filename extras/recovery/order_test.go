package recovery

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/instances"
)

// withReload gives each member a route that is its own recovery.
func (w *world) withReload(groups ...string) {
	for _, m := range w.roster.Members {
		w.change(m.Entry.Name, func(m *protocol.Member) {
			m.Entry.Handlers = []string{"flush", "purge", "reload"}
			m.Entry.Groups = union(m.Entry.Groups, append(groups, api.ForwardGroup+"reload:@rreload,"))
		})
	}
}

func (w *world) wantOrder(want string) {
	w.t.Helper()
	if got := strings.Join(slices.Compact(slices.Clone(w.order)), " "); got != want {
		w.t.Errorf("the recoveries are %q, want %q", got, want)
	}
}

func TestAReloadRunsBeforeAnOlderFlush(t *testing.T) {
	for _, groups := range [][]string{nil, {api.ForwardGroup + "flush:@rflush,"}} {
		w := newWorld(t, "a", "b")
		w.withReload(groups...)
		w.takes["b"] = 5 * time.Second
		w.set("b", protocol.StatusDown)
		w.purge("a b:no")
		w.run(time.Second)
		w.call("a", "reload", "a b:no")
		w.set("b", protocol.StatusAlive)
		w.run(time.Minute)
		w.wantOrder("reload flush")
		w.want("b@2.5s b@9.5s", "")
	}
}

// worldWithAFailingReload has an instance b that has missed a purge and a reload, and cannot reload.
func worldWithAFailingReload(t *testing.T) *world {
	t.Helper()
	w := newWorld(t, "a", "b")
	w.withReload()
	w.upgrade("b")
	w.outcomes["b/reload"] = Outcome{Problem: "wrong file", MayHaveRun: true}
	w.purge("a b:no")
	w.call("a", "reload", "a b:no")
	return w
}

func TestAFlushRunsAgainAfterAReloadThatItHasOvertaken(t *testing.T) {
	w := worldWithAFailingReload(t)
	w.run(time.Hour)
	w.wantOrder("reload flush reload")
	w.upgrade("b") // the mark has the duty, not the process
	delete(w.outcomes, "b/reload")
	w.run(time.Hour)
	w.wantOrder("reload flush reload flush")
}

// The cache is stale until the second flush, which can have to wait for RepeatAfter.
func TestTheCallerShowsAFlushThatRunsAgain(t *testing.T) {
	w := worldWithAFailingReload(t)
	w.run(5 * time.Second)
	delete(w.outcomes, "b/reload")
	w.run(RepeatAfter / 2)
	w.wantOrder("reload flush reload")
	if pending := w.machines["a"].Pending(); len(pending) != 1 || pending[0].Recovery != "flush" {
		t.Errorf("the caller shows %v, want the flush", pending)
	}
	w.run(time.Minute)
	w.wantOrder("reload flush reload flush")
	if pending := w.machines["a"].Pending(); len(pending) > 0 {
		t.Errorf("the caller still shows %v", pending)
	}
}

func TestOnlyPodsThatHaveNeverBeenReadySkipTheirTurn(t *testing.T) {
	w := newWorld(t, "a", "b", "c", "d", "e")
	w.upgrade("b", "c", "d", "e")
	w.list = &instances.List{}
	for _, name := range []string{"b", "c", "d", "e"} {
		w.list.Records = append(w.list.Records, instances.Record{
			Key: name, Pod: name, Addrs: []string{name + ":1"}, Listed: true, State: instances.Starting, IsCold: name >= "d",
		})
	}
	w.purge("a b:no c:no d:no e:no")
	w.run(time.Second)
	for n := range w.list.Records {
		w.list.Records[n].IsCold = false
	}
	w.run(time.Minute)
	w.want("b>b@1.6s d>d@1.6s e>e@1.6s c>c@3.7s", "")
}

func TestRefusedMethodsHaveALimit(t *testing.T) {
	w := newWorld(t, "a")
	for n := range 3 * namesMax {
		method := strings.Repeat("m", n+1)
		w.machines["a"].Refused(w.now.Add(time.Duration(n)), method, "", &instances.Selector{}, w.table())
	}
	if n := len(w.machines["a"].called); n != namesMax {
		t.Errorf("the machine keeps %d methods", n)
	}
}

// The application starts while both recoveries fail. Purges go on meanwhile, so the attempts of the two drift apart.
func TestAFlushOvertakesOnlyAReloadThatHasJustFailed(t *testing.T) {
	for closedFor := 5 * time.Second; closedFor < 15*time.Second; closedFor += tick {
		w := newWorld(t, "a", "b")
		w.withReload()
		w.upgrade("b")
		w.outcomes["b"] = Outcome{Problem: "the port is closed"}
		w.call("a", "reload", "a b:no")
		for w.now.Sub(w.start) < closedFor {
			w.purge("a b:no")
			w.run(tick)
		}
		hasJustFailed := strings.HasSuffix(w.calls[len(w.calls)-1], fmt.Sprint("@", closedFor-tick))
		w.order = nil
		delete(w.outcomes, "b")
		w.run(time.Minute)
		if got := strings.Join(w.order, " "); got != "reload flush" && !hasJustFailed {
			t.Errorf("the port opens after %v: the recoveries are %q", closedFor, got)
		}
	}
}

// The cache has a port of its own, which is open before that of the application.
func TestAFlushWaitsForAFailingReloadOnlyWhileItsPodIsNew(t *testing.T) {
	wants := map[instances.State]string{instances.Starting: "reload", instances.Serving: "reload flush reload"}
	for state, want := range wants {
		w := newWorld(t, "a", "b")
		w.withReload()
		w.upgrade("b")
		pod := instances.Record{
			Key: "b", Pod: "b", Addrs: []string{"b:1"}, Listed: true, State: instances.Starting, IsCold: true,
		}
		w.list = &instances.List{Records: []instances.Record{pod}}
		w.outcomes["b/reload"] = Outcome{Problem: "the port is closed"}
		w.purge("a b:no")
		w.call("a", "reload", "a b:no")
		w.run(time.Second)
		pod.State = state
		pod.IsCold = false // as on the sidecar of the pod, which has not seen its creation
		w.list = &instances.List{Records: []instances.Record{pod}}
		w.run(time.Minute)
		w.wantOrder(want)
	}
}

func TestAPurgeThatRanBeforeAMissedReloadIsRepeated(t *testing.T) {
	pending := stored(reloadOf("a"))
	reloaded := func(s *solo) { s.receive(Mark{Key: Key{"a", "reload"}, Recovered: s.now}) }
	during := func(event story) story {
		return func(s *solo) {
			c := s.call()
			seq(passes(tick), event)(s)
			s.end(c)
		}
	}
	vary(t, func(s *solo, event story) bool {
		seq(is("a", reloading), event)(s)
		return len(s.m.debts) > 0 || s.isMarked("a")
	}, map[bool]stories{
		true: {
			"the reload is pending":                seq(pending, calls(alsoWith(Result{Name: "x", Executed: true}))),
			"another node runs it during the call": seq(pending, during(reloaded)),
			"this node does":                       seq(pending, recovers, during(ends(success))),
		},
		false: {
			"the call is that reload itself": seq(
				is("a", with(RepeatGroupOf("reload"))), pending, calls(ofMethod("reload"))),
			"it ran before the call":       seq(pending, reloaded, calls()),
			"only its old end arrives":     during(reloaded),
			"it is broken":                 seq(stored(failed(reloadOf("a"))), calls()),
			"it is no longer served":       seq(pending, is("a", caching), passes(time.Hour), steps, calls()),
			"the purge cannot be repeated": seq(pending, calls(unkept)),
			"the purge was refused":        seq(pending, responds(Result{Name: "a", IsRefused: true})),
		},
	})
}

func TestAFlushWaitsOnlyForAReloadThatCanSucceedSoon(t *testing.T) {
	endsIn := func(outcome Outcome) story { return seq(fails(1, outcome), steps) }
	cold := reloadOf("a")
	cold.IsCold = true
	elsewhere := failed(reloadOf("a"))
	elsewhere.Denied = []string{"a"}
	vary(t, func(s *solo, event story) bool {
		seq(is("a", reloading), stored(reloadOf("a")), event, misses("a"), steps, passes(quietFor), steps)(s)
		return s.mark("a").isRunning()
	}, map[bool]stories{
		true: {
			"the reload is not served":          is("a", caching),
			"it has failed":                     endsIn(appError),
			"discovery has lost the cold pod":   stored(failed(cold)),
			"it has failed on a pod with users": seq(lists(podIn("a", instances.Starting)), endsIn(appError)),
			"another node has taken it over":    seq(endsIn(closedPort), stored(elsewhere)),
		},
		false: {"it runs": nothing, "its port may have opened": endsIn(closedPort)},
	})
}

func TestTheOrderOfRecoveriesFollowsTheSettings(t *testing.T) {
	tell(t, stories{
		"a pure reload is first, and a flush has no rank": func(s *solo) {
			s.want("ranks at first", len(s.m.settings.reloads(s.roster)), 0)
			s.put(s.member("b"), reloading, with(GroupOf("sync", "sync"), GroupOf("put", "sync")))
			s.want("ranks", s.m.settings.reloads(s.roster), map[string]rank{"reload": rankReload, "sync": rankBoth})
		},
		"a reload that a step has just moved to its instance holds back repetitions": func(s *solo) {
			seq(is("a", reloading), owed("a"), stored(reloadOf("a:1")), steps)(s)
			s.want("repetitions", len(s.repeats), 0)
		},
		"the state learns once that a flush has overtaken a reload": func(s *solo) {
			seq(is("b", reloading), stored(reloadOf("a")), misses("a"), is("a", reloading), is("a", caching), recovers)(s)
			reload := s.m.marks[reloadOf("a").inState()]
			s.want("after the reload", reload.Then, []string{"flush"})
			seq(is("a", reloading), steps, is("a", caching), ends(appError), recovers)(s)
			s.want("in the state", reload.storedMark.Then, []string{"flush"})
			s.want("another write is due", reload.isDirty, false)
		},
		"the second flush is for the same pod and workers": func(s *solo) {
			reload := reloadOf("a")
			reload.Then = []string{"flush"}
			reload.IsPod = true
			reload.IsForAll = true
			seq(is("a", reloading), stored(reload), recovers, stored(reload), ends(success))(s)
			s.want("the flush", s.mark("a").Mark, Mark{
				Key: Key{"a", "flush"}, IsPod: true, IsForAll: true, Callers: reload.Callers, Methods: reload.Methods,
				Since: s.now,
			})
			s.want("flushes after the next reload", len(s.m.marks[reload.inState()].Then), 0)
		},
	})
}
