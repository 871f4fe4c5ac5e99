package recovery

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/rendezvous"
	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
)

// Some misses have no result. A caller finds them when an instance arrives, that is, begins to serve a method:
//
//   - A new name has missed each call so far, because its application can be much older than its sidecar.
//   - A forgotten name has missed the calls of its absence.
//   - A new sidecar of a known name has missed the plain abcasts of its absence. A sidecar that was only cut off
//     fetches them, or notices their loss itself, as long as their sender runs.

// absence is the time in which an instance that has served a method may not have received its requests.
type absence struct {
	since       time.Time // when this node noticed it
	process     peer.ID   // that served the method
	wasSilent   bool      // that process was suspect or down
	isForgotten bool      // calls have stopped marking the instance
}

func receives(m *protocol.Member, method string) bool {
	return m.Status == protocol.StatusAlive && m.TakesPart() && !m.Entry.Draining && serves(m.Entry, method)
}

// noteAbsences begins an absence for each method of a process that no longer gets requests. present is the newest
// member with its name, or nil.
func (m *Machine) noteAbsences(now time.Time, e *protocol.Entry, present *protocol.Member) {
	absences := m.history.byName[e.Name].absences
	isSame := present != nil && present.Entry.ID == e.ID
	for _, method := range e.Handlers {
		isAbsent := !isSame || !receives(present, method)
		if isAbsent && absences[method] == nil && len(m.settings.of(m.history.roster, method)) > 0 {
			absences[method] = &absence{since: now, process: e.ID}
		}
	}
	isSilent := isSame && (present.Status == protocol.StatusSuspect || present.Status == protocol.StatusDown)
	for _, a := range absences { // any order: they are independent
		a.wasSilent = a.wasSilent || isSilent
		a.isForgotten = a.isForgotten || present == nil
	}
}

// noteForgotten takes a process that the member list no longer has.
func (m *Machine) noteForgotten(now time.Time, e *protocol.Entry) {
	if last := m.history.byName[e.Name].last; last != nil && last.ID == e.ID {
		m.noteAbsences(now, last, nil)
	}
}

// follow takes a change of the newest process of a name. isBack means that it has returned after it was forgotten.
func (m *Machine) follow(now time.Time, member *protocol.Member, isBack bool, table func() *instances.Table) {
	h := &m.history
	e := member.Entry
	if last := h.byName[e.Name].last; last != nil {
		m.noteAbsences(now, last, member)
	}
	absences := h.byName[e.Name].absences
	for _, method := range e.Handlers {
		isUnknown := isBack || !h.hasServed(now, e.Name, method)
		switch a := absences[method]; {
		case a != nil:
			a.isForgotten = a.isForgotten || isUnknown
			if receives(member, method) {
				m.endAbsence(now, e.Name, method, a.process != e.ID, table)
			}
		case isUnknown && !m.called[method].At.IsZero():
			m.expect(now, table(), e.Name, m.called[method])
		}
	}
	h.note(now, e)
	m.noteAbsences(now, e, member) // it can be gone already when this node first hears of it
}

// endAbsence marks an instance for what it has missed in an absence. hasRestarted means that its sidecar has ended,
// or that this one ends.
func (m *Machine) endAbsence(now time.Time, name, method string, hasRestarted bool, table func() *instances.Table) {
	p := m.history.byName[name]
	a := p.absences[method]
	delete(p.absences, method)
	// A crash is noticed late, and also loses the requests in the queues of the sidecar.
	lostFrom := a.since.Add(-restart.DownWithin)
	if old := m.history.roster.Get(a.process); old != nil && old.Status == protocol.StatusLeft && !a.wasSilent {
		lostFrom = a.since.Add(-quietFor) // only the messages that were on their way
	}
	for _, called := range []Called{m.called[method], p.sent[method]} {
		hasMissedCall := a.isForgotten && !called.At.Before(a.since)
		if hasMissedCall || (hasRestarted && called.sentAt.After(lostFrom)) {
			m.expect(now, table(), name, called)
		}
	}
}

// markAbsent ends the absences of the instances whose sidecars have ended or are silent. This node stops, so it will
// not see the next sidecars, and a silent one cannot fetch its abcasts any more.
func (m *Machine) markAbsent(v *view) {
	for _, name := range slices.Sorted(maps.Keys(m.history.byName)) {
		p := m.history.byName[name]
		for _, method := range slices.Sorted(maps.Keys(p.absences)) {
			a := p.absences[method]
			old := v.table.Roster.Get(a.process)
			if (old == nil || hasEnded(old) || a.wasSilent) && !v.isDeleted(v.table.Named(name), !p.isOutside) {
				m.endAbsence(v.now, name, method, true, func() *instances.Table { return v.table })
			}
		}
	}
}

// All callers notice an arrival at once, and one mark is enough. So they add it in waves, unless another caller has.

// waveSize is the number of nodes in the first wave, and the factor by which that number grows with each further one.
const waveSize = 4

// arrival is a mark that waits for the wave of this node.
type arrival struct {
	Mark

	missedAt time.Time // the last call that it has missed
	dueAt    time.Time
}

// expect marks an instance for earlier calls, now or in a later wave, if they were meant for it.
func (m *Machine) expect(now time.Time, present *instances.Table, name string, called Called) {
	i := present.Named(name)
	if i == nil || hasRoute(present.Roster, called.unless) {
		return
	}
	missed, isCovered := m.markOf(now, present.Roster, i, called.Method, called.IsForAll)
	if !isCovered || (called.selector != nil && !present.Matcher(now, called.selector)(i)) {
		return
	}
	wait := m.waveFor(present.Roster, name)
	a := arrival{Mark: missed, missedAt: latest(called.At, called.sentAt), dueAt: now.Add(wait)}
	if wait == 0 || m.isStopping {
		m.addEarlier(now, missed, cmp.Or(a.missedAt, now))
		return
	}
	m.await(a)
}

// await lets a mark wait for its wave.
func (m *Machine) await(a arrival) {
	known := m.arrivals[a.Key]
	m.arrivals[a.Key] = arrival{
		Mark: a.plus(known.Mark), missedAt: latest(known.missedAt, a.missedAt), dueAt: cmp.Or(known.dueAt, a.dueAt),
	}
}

// waveFor returns for how long this node leaves the mark of an instance to others.
func (m *Machine) waveFor(roster *protocol.Roster, instance string) time.Duration {
	own := rendezvous.Rank(instance, m.self.Name)
	ahead := 0
	for _, name := range m.settings.executors(roster) {
		if rendezvous.Rank(instance, name) > own {
			ahead++
		}
	}
	return waveAfter(ahead)
}

// waveAfter returns the wait of a node that has some others ahead of it.
func waveAfter(ahead int) (wait time.Duration) {
	for ; ahead >= waveSize; ahead /= waveSize {
		wait += writeEvery
	}
	return wait
}

// makesUpFor reports whether the state has an open value that was written after some misses. An older one would prove
// nothing: behind a partition, its recovery can have run before the last call. Nor would one that states only earlier
// misses, because a worker that has recovered after those is spared.
func (k *mark) makesUpFor(a arrival) bool {
	return k.storedMark.covers(a.Mark) && k.openedAt.After(a.missedAt) && !k.statedMiss.Before(a.missedAt)
}

// markArrivals adds the marks whose wave has come, and drops those that the state has.
func (m *Machine) markArrivals(now time.Time) {
	for key, a := range m.arrivals { // any order: they are independent
		switch k := m.marks[key.inState()]; {
		case k != nil && k.makesUpFor(a):
			k.coversOwn = true
			delete(m.arrivals, key)
		case m.isStopping || !now.Before(a.dueAt):
			m.addEarlier(now, a.Mark, cmp.Or(a.missedAt, now))
			delete(m.arrivals, key)
		}
	}
}
