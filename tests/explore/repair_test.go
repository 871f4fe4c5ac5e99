package explore

import (
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/tests/world"
)

// repair does what an operator does in the end. It returns the calls that still fail.
func (w *trial) repair() (failed []*call) {
	const (
		patience = 90 * time.Second // after each round of advice
		rounds   = 4
	)
	w.do(event{action: "heal", target: targetAll})
	w.do(event{action: "resume", target: targetAll})
	w.do(event{action: "undrain", target: targetAll})
	w.awaitStops(w.slots)
	w.trace("the operator retires the machines that are off, and starts what is missing on the others")
	w.retire(slices.DeleteFunc(slices.Clone(w.slots), func(m *machine) bool { return m.IsOn }))
	for _, m := range w.slots {
		w.startSidecar(m)
		w.startApp(m)
		w.startWorkers(m)
	}
	w.keepCalling()
	w.sleep(timeout)
	w.series++
	w.sleep(listLag + w.start)
	for round := 0; ; round++ {
		failed = w.callFromAll()
		w.sleep(timeout + time.Second)
		failed = slices.DeleteFunc(failed, (*call).hasSucceeded)
		if len(failed) == 0 || round == rounds {
			return failed
		}
		for _, c := range failed {
			w.followAdvice(c)
		}
		w.sleep(patience)
	}
}

// followAdvice forgets the instances that the error of a call names, if it advises that and they are retired. If the
// error blames the source, it restarts a sidecar that has old seeds for its gossip, because no reload applies those.
func (w *trial) followAdvice(c *call) {
	m := w.all[c.from]
	names := func(words string) bool { return strings.Contains(c.failure(), words) }
	blamesSource := names("source "+world.Gossip) || names("discovery names") || names("none of its seeds")
	if w.discovery == world.Gossip && blamesSource && !slices.Equal(m.Saved, m.Contacts) {
		w.stopSidecar(m)
		w.awaitStops([]*machine{m})
		w.startSidecar(m)
		return
	}
	if c.results == nil || !names("starling forget") {
		return
	}
	absent := slices.Clone(c.results.LeftOut)
	for _, v := range c.results.Verdicts {
		if !v.OK() && !v.Excused {
			absent = append(absent, v.Name)
		}
	}
	for _, name := range absent {
		if !slices.ContainsFunc(w.slots, func(s *machine) bool { return s.Name == name && !s.isRetired }) {
			w.forgetAt(m, name)
		}
	}
}

// awaitRecoveries gives the follow-ups that results have promised a few minutes.
func (w *trial) awaitRecoveries() {
	const patience = 3 * time.Minute
	isOpen := func(c *call) bool {
		return slices.ContainsFunc(w.all, func(m *machine) bool { return w.awaitsRecovery(c, m) })
	}
	for began := time.Now(); time.Since(began) < patience && slices.ContainsFunc(w.calls, isOpen); {
		w.sleep(timeout)
	}
}
