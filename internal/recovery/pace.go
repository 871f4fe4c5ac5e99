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
	if m.hasNews || m.overflow > 0 || len(m.arrivals) > 0 || slices.ContainsFunc(m.ownHolds, (*ownHold).isOutdated) {
		return Fast
	}
	for _, k := range m.marks { // any order: the result is the maximum
		if m.isUrgent(k) {
			return Fast
		}
		if k.isOpen() || k.hasSiblings() {
			pace = Slow
		}
	}
	for _, d := range m.debts { // any order: the result is the maximum
		// Otherwise only the return of the instance or the age of the requests changes something.
		if d.hold == nil || d.acceptsCalls() || d.owed() == 0 {
			return Fast
		}
		pace = Slow
	}
	if len(m.holds) > 0 {
		pace = Slow
	}
	return pace
}

// isUrgent reports whether this node has to write, report or execute a mark soon.
func (m *Machine) isUrgent(k *mark) bool {
	switch {
	case k.awaitsWrite():
		return true
	case !k.isOpen():
		return k.reported.isOpen()
	case k.standing == unjudged:
		return k.Instance == m.self.Name || k.Callers[m.self.Name] > 0
	default:
		return k.runsHere
	}
}

// dependsOn reports whether a change of a member can change what a mark, a debt or a hold waits for.
func (m *Machine) dependsOn(e *protocol.Entry) bool {
	for _, k := range m.marks { // any order: one is enough
		if k.isOpen() && (k.Instance == e.Name || slices.Contains(e.Addrs, k.Address)) {
			return true
		}
	}
	for key := range m.debts { // any order: one is enough
		if key.Instance == e.Name {
			return true
		}
	}
	for _, h := range m.holds { // any order: one is enough
		if h.version.Writer == e.ID {
			return true
		}
	}
	return false
}
