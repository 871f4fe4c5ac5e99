package recovery

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
)

func (w *world) abcast(to ...peer.ID) {
	c := &Call{Method: "purge", Table: w.table(), Selector: &instances.Selector{}}
	c.Selector.IDs = to
	w.machines["a"].Sent(w.now, c)
}

// succeed adds the next process of b, which must be the last member.
func (w *world) succeed() {
	entry := &protocol.Entry{
		ID: peer.ID{'b', 2}, Name: "b", Handlers: []string{"flush", "purge"}, Started: uint64(w.now.UnixMilli()),
	}
	members := append([]*protocol.Member{}, w.roster.Members...)
	members = append(members, &protocol.Member{Entry: entry, Status: protocol.StatusAlive})
	w.roster = &protocol.Roster{Members: members, Revision: w.roster.Revision + 1}
	w.machines["a"].MembersChanged(w.now, w.roster, w.table)
}

func TestAKnownNameIsRecoveredOnlyForWhatItMayHaveMissed(t *testing.T) {
	type steps []func(*world)
	call := func(w *world) { w.purge("a b") }
	abcast := func(w *world) { w.abcast() }
	abcastTo := func(name byte) func(*world) { return func(w *world) { w.abcast(peer.ID{name}) } }
	stop := func(w *world) { w.stop("b") }
	down := func(w *world) { w.set("b", protocol.StatusDown) }
	suspect := func(w *world) { w.set("b", protocol.StatusSuspect) }
	drain := func(w *world) { w.change("b", func(m *protocol.Member) { m.Entry.Draining = true }) }
	alive := func(w *world) { w.set("b", protocol.StatusAlive) }
	forget := func(w *world) {
		w.forget("b")
		w.machines["a"].MembersChanged(w.now, w.roster, w.table)
	}
	withdraw := func(w *world) { w.serve("b") }
	idle := func(w *world) { w.run(2 * restart.ExpectedBack) }
	replaceSender := func(w *world) {
		w.machines["a"].Stop(w.now)
		w.machines["a"].Step(w.now, w.table())
		saved := w.machines["a"].Save(false, true)
		w.upgrade("a")
		w.machines["a"].Restore(w.now, saved)
	}
	start := (*world).succeed
	for name, c := range map[string]struct {
		steps   steps
		flushes int
	}{
		"a restart after a call":           {steps{call, stop, start}, 0},
		"a long stop after a call":         {steps{call, withdraw, stop, idle, start}, 0},
		"a restart after an abcast":        {steps{abcast, stop, start}, 0},
		"an abcast during a restart":       {steps{stop, abcast, start}, 1},
		"an abcast that names it":          {steps{stop, abcastTo('b'), start}, 1},
		"an abcast that names another":     {steps{stop, abcastTo('a'), start}, 0},
		"an abcast before a crash is seen": {steps{abcast, down, start}, 1},
		"an abcast long before a crash":    {steps{abcast, idle, down, start}, 0},
		"an abcast during a partition":     {steps{down, abcast, alive}, 0},
		"a stop behind a partition":        {steps{abcast, down, stop, start}, 1},
		"a sender that stops meanwhile":    {steps{stop, abcast, replaceSender, start}, 1},
		"the same during a partition":      {steps{down, abcast, replaceSender, alive}, 1},
		"the same during a hang":           {steps{abcast, suspect, replaceSender, alive}, 1},
		"the same long after the abcast":   {steps{abcast, idle, down, replaceSender, alive}, 0},
		"the same after the partition":     {steps{down, abcast, alive, replaceSender}, 0},
		"the same while the other drains":  {steps{abcast, drain, replaceSender, stop, start}, 0},
		"a call while it is forgotten":     {steps{down, forget, call, idle, start}, 1},
		"no call while it is forgotten":    {steps{call, down, forget, start}, 0},
		"a call long after its withdrawal": {steps{withdraw, idle, call, stop, idle, start}, 1},
	} {
		w := newWorld(t, "a", "b")
		for _, step := range c.steps {
			step(w)
			w.run(5 * time.Second)
		}
		w.run(time.Minute)
		if len(w.calls) != c.flushes {
			t.Errorf("%s: the recoveries are %v, want %d", name, w.calls, c.flushes)
		}
	}
}

func TestANewInstanceCostsFewWritesHoweverManyNodesHaveCalled(t *testing.T) {
	const size = 40
	for _, calls := range []struct {
		callers, writes int
		pause           time.Duration
	}{
		{callers: 1, writes: 2 * waveSize},
		{callers: size, writes: 2 * waveSize},
		{callers: size, writes: 3 * waveSize, pause: tick}, // a later wave adds the later calls
	} {
		c := newCluster(t, size, 1)
		for _, s := range c.sites[:calls.callers] {
			c.purge(s)
			c.run(calls.pause)
		}
		for range 3 {
			c.run(time.Second)
			newcomer := c.addSite()
			c.boot(newcomer)
			c.wantWrites(calls.writes, func() { c.wait(5 * time.Second) })
			if newcomer.flushes != 1 {
				t.Errorf("%d callers have caused %d flushes", calls.callers, newcomer.flushes)
			}
		}
	}
}

// restarted returns a world whose only node has just restarted. Its application has not connected again yet.
func restarted(t *testing.T) *world {
	w := newWorld(t, "a")
	earlier := *w.table().Named("a").Member.Entry
	earlier.ID = peer.ID{'z'}
	earlier.Started--
	w.serve("a")
	w.upgrade("a")
	m := w.machines["a"]
	left := &protocol.Member{Entry: &earlier, Status: protocol.StatusLeft, Since: w.now}
	w.roster = &protocol.Roster{Members: []*protocol.Member{w.roster.Members[0], left}, Revision: w.roster.Revision + 1}
	m.MembersChanged(w.now, w.roster, w.table)
	w.change("a", func(m *protocol.Member) { m.Entry.Groups = union(m.Entry.Groups, []string{RepeatGroupOf("purge")}) })
	return w
}

func TestARestartedNodeMakesUpForItsOwnRequestsToALateApplication(t *testing.T) {
	w := restarted(t)
	w.abcast()
	w.serve("a", "flush", "purge")
	w.run(5 * time.Second)
	w.want("a@1.5s", "")

	w = restarted(t)
	c := &Call{Method: "purge", Table: w.table(), Selector: &instances.Selector{}, Request: &Request{}}
	w.machines["a"].CallEnded(w.now, c, c.Table)
	w.serve("a", "flush", "purge")
	w.run(5 * time.Second)
	w.want("", "a:1") // the request is kept
}

func TestEachCallerShowsTheMarkThatAnotherHasWrittenForIt(t *testing.T) {
	names := strings.Fields("a b c d e f g h i")
	w := newWorld(t, names...)
	w.upgrade(names...)
	callers := names[1:]
	for _, caller := range callers {
		w.purgeAt(caller, strings.Join(names, " "))
	}
	w.run(time.Second)
	w.outcomes["new"] = Outcome{Problem: "the port is closed"}
	w.join("new")
	w.run(2 * startTime)
	for _, caller := range callers {
		if shown := w.machines[caller].Pending(); len(shown) != 1 || shown[0].IsNote {
			t.Errorf("%s shows %+v", caller, shown)
		}
	}

	delete(w.outcomes, "new")
	w.run(time.Minute)
	w.purge(strings.Join(names, " ") + " new:no")
	w.run(time.Second)
	for _, caller := range callers {
		if shown := w.machines[caller].Pending(); len(shown) != 0 {
			t.Errorf("%s shows the miss of another caller: %+v", caller, shown)
		}
	}
}

func TestTheRecoveryAfterACrashIsNoPartOfADeployment(t *testing.T) {
	for name, send := range map[string]func(*world){
		"call":   func(w *world) { w.purge("a b:no") },
		"abcast": func(w *world) { w.abcast() },
	} {
		// The next process can join before the crash is noticed.
		for _, status := range []protocol.Status{protocol.StatusAlive, protocol.StatusDown, protocol.StatusLeft} {
			w := newWorld(t, "a", "b")
			w.set("b", status)
			send(w)
			w.run(tick)
			w.succeed()
			w.run(time.Second)
			if shown := w.machines["a"].Pending(); len(shown) != 1 || shown[0].IsNote != (status == protocol.StatusLeft) {
				t.Errorf("%s, %v: pending %+v", name, status, shown)
			}
		}
	}
}

// lateWave lets the instance d join after a purge, in a cluster in which the node is not in the first wave for it.
func lateWave(s *solo) {
	for n := 0; n < 100 && s.m.waveFor(s.roster, "d") == 0; n++ {
		s.set(fmt.Sprint(n))
	}
	seq(calls(forAll), is("d"))(s)
}

func TestAMarkWaitsForTheWaveOfItsNode(t *testing.T) {
	tell(t, stories{
		"it is added once": func(s *solo) {
			lateWave(s)
			s.want("the wait", s.untilWrite(), writeEvery)
			s.step()
			s.want("missed calls", s.mark("d").Calls(), 1)
		},
		"a mark for one worker does not replace one for all": func(s *solo) {
			seq(lateWave, passes(time.Second), stored(flushOf("d", "c")), steps)(s)
			s.want("for all", s.mark("d").IsForAll, true)
		},
		"nor does a mark from before the call": func(s *solo) {
			earlier := flushOf("d", "c")
			earlier.IsForAll = true
			seq(stored(earlier), lateWave, passes(time.Second), steps)(s)
			s.want("missed calls", s.mark("d").Calls(), 2)
		},
		"nor a later one for a miss before the call": func(s *solo) {
			seq(lateWave, passes(tick))(s)
			other := writtenMark{Mark: flushOf("d", "c"), QuietFor: 2 * tick.Milliseconds()}
			other.IsForAll = true
			value, err := json.Marshal(other)
			s.want("the error", err, nil)
			s.store(protocol.PeerInfo{}, other.inState(), string(value))
			seq(passes(time.Second), steps)(s)
			s.want("missed calls", s.mark("d").Calls(), 2)
		},
		"nor one from before an abcast to the instance": func(s *solo) {
			toD := func(c *Call) { c.Selector.IDs = []peer.ID{s.member("d").Entry.ID} }
			seq(lateWave, passes(time.Second), steps, stored(flushOf("d", "c")))(s)
			seq(abcasts(toD), is("d", left), restarts("d"), passes(time.Second), steps)(s)
			s.want("missed calls", s.mark("d").Calls(), 2)
		},
		"a further miss does not extend the wait": func(s *solo) {
			seq(lateWave, passes(tick), readmitted("d"))(s)
			s.want("the wait", s.untilWrite(), writeEvery-tick)
			s.want("missed calls", s.mark("d").Calls(), 2)
		},
		"a stop ends the wait": func(s *solo) {
			s.want("marked", marks("d")(s, seq(lateWave, stops)), true)
		},
		"a node that stops begins no wait": func(s *solo) {
			s.want("marked", marks("d")(s, seq(stops, lateWave)), true)
		},
	})
}
