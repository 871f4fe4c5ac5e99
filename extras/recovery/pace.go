package recovery

import (
	"slices"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// Each node has all marks, and a Step looks at each one. So only the nodes that have to act take fast steps.

// Pace is how often a Machine needs Step.
type Pace uint8

// The paces. Each other method of the Machine can change it.
const (
	Idle Pace = iota // never
	Slow             // about once a second, because the marks wait for their instances, or for other nodes
	Fast             // several times a second
)

// Pace returns how often the machine needs Step.
func (m *Machine) Pace() (pace Pace) {
	hasWork := m.hasNews || m.marksPace == Fast || m.overflow > 0 || len(m.arrivals) > 0
	isDueSoon := func(h *ownHold) bool { return h.isOutdated() && !m.shrinksSlowly(h) }
	if hasWork || slices.ContainsFunc(m.ownHolds, isDueSoon) {
		return Fast
	}
	pace = m.marksPace
	for _, d := range m.debts { // any order: the result is the maximum
		// Otherwise only the return of the instance or the age of the requests changes something.
		if d.hold == nil || d.acceptsCalls() || (d.owed() == 0 && !d.postponed.isOpen()) {
			return Fast
		}
		pace = Slow
	}
	if len(m.holds) > 0 {
		pace = Slow
	}
	return pace
}

// IsBystander reports whether the last Step has found only marks and holds that are the business of other nodes.
func (m *Machine) IsBystander() bool { return len(m.watched) == 0 }

// notePace takes a mark that has changed. The node asks for the pace after each event, so Pace looks at no mark.
func (m *Machine) notePace(k *mark) {
	switch {
	case m.isUrgent(k):
		m.marksPace = Fast
	case k.isOpen() || k.hasSiblings():
		m.marksPace = max(m.marksPace, Slow)
	}
}

// isUrgent reports whether this node has to write, report or execute a mark soon.
func (m *Machine) isUrgent(k *mark) bool {
	switch {
	case k.awaitsWrite():
		return true
	case !k.isOpen():
		return k.reported.isOpen()
	case k.status == notEvaluated:
		return k.Instance == m.self.Name || k.Callers[m.self.Name] > 0
	default:
		// In a deployment, most nodes wait for a turn. Slow steps notice in time that it comes near.
		return k.runsHere && k.startsIn <= pauseMax
	}
}

// watch ends a Step. It notes the pace, and the names and addresses of the instances whose changes this node may have
// to act on. The other marks only determine the order of the turns, so they can wait for a slow step.
func (m *Machine) watch() {
	clear(m.watched)
	m.marksPace = Idle
	for _, k := range m.order {
		m.notePace(k)
		isOwn := k.runsHere || k.Instance == m.self.Name || k.Callers[m.self.Name] > 0
		if k.isOpen() && (k.isShown || k.isDirty || isOwn) {
			m.watched[k.Instance] = true
			m.watched[k.Address] = true
		}
	}
	m.hasSilence = false
	for _, d := range m.debts { // any order: the result is a set
		m.hasSilence = m.hasSilence || len(d.silences) > 0
		m.watched[d.Instance] = true
	}
}

// dependsOn reports whether a change of a member can give this node work for a mark, a debt or a hold.
func (m *Machine) dependsOn(member *protocol.Member) bool {
	e := member.Entry
	if m.watched[e.Name] || slices.ContainsFunc(e.Addrs, func(address string) bool { return m.watched[address] }) {
		return true
	}
	for _, h := range m.holds { // any order: one is enough
		if h.version.Writer == e.ID && (isGone(member) || !h.goneSince.IsZero()) {
			return true
		}
	}
	return false
}
