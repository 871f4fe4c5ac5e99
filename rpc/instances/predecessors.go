package instances

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A new sidecar joins before its applications have reconnected, and publishes none of their methods and groups until
// then. Those of its predecessor stand in for them, or else a call would skip a running instance and report success.

// notePredecessors gives each sidecar that has just started the last process that it continues.
func (t *Table) notePredecessors(now time.Time, members []*protocol.Member) {
	for _, m := range members {
		if m.Unique || m.Doubtful {
			continue
		}
		i := t.heirOf(m)
		if m.Entry.Started >= i.Member.Entry.Started || !i.Member.TakesPart() {
			continue
		}
		i.inheritsTo = t.arrivalOf(i.Member).Add(restart.Reconnect)
		switch {
		case !now.Before(i.inheritsTo):
		case i.predecessor == nil:
			i.predecessor = m.Entry
			t.heirs = append(t.heirs, i)
		case m.Entry.Started > i.predecessor.Started:
			i.predecessor = m.Entry
		}
	}
}

// arrivalOf returns when a living member joined. It prefers the local clock, but that time is too late if the member is
// older than this node, or has been suspect or down since.
func (t *Table) arrivalOf(m *protocol.Member) time.Time {
	started := time.UnixMilli(int64(m.Entry.Started))
	self := t.Roster.Get(t.Roster.Self)
	isOlder := self != nil && m.Entry.Started < self.Entry.Started
	if (isOlder && started.Before(m.Since)) || m.Since.Sub(started) > restart.Arrival {
		return started
	}
	return m.Since
}

// inherits reports whether an instance matches a selector only with the methods and groups of its predecessor.
func (i *Instance) inherits(now time.Time, s *Selector) bool {
	if !s.Predecessors || i.predecessor == nil || !now.Before(i.inheritsTo) || s.Match(i.Member.Entry) {
		return false
	}
	both := *i.Member.Entry
	both.Handlers = slices.Concat(both.Handlers, i.predecessor.Handlers)
	both.Groups = slices.Concat(both.Groups, i.predecessor.Groups)
	return s.Match(&both)
}

// HasHeir reports whether a selector matches an instance only because of its predecessor.
func (t *Table) HasHeir(now time.Time, s *Selector) bool {
	return slices.ContainsFunc(t.heirs, func(i *Instance) bool { return i.inherits(now, s) })
}

// WasServed reports whether the sidecar that had a name before a process stopped while it served a method. Its
// application may have served users ever since. The table need not have the process yet.
func (t *Table) WasServed(name string, process peer.ID, method string) bool {
	var last *protocol.Entry
	for _, m := range t.Processes(name) {
		if e := m.Entry; e.ID != process && (last == nil || e.Started > last.Started) {
			last = e
		}
	}
	return last != nil && slices.Contains(ServedAtStop(last), method)
}

// ServedAtStop returns the methods whose applications may have outlasted a sidecar with this last entry.
func ServedAtStop(last *protocol.Entry) []string {
	if hasEnded(last) {
		return nil
	}
	return last.Handlers
}
