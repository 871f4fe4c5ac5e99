package recovery

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
)

// A node remembers which methods it has called, for the instances that it meets only later (arrivals.go).

// Called describes the calls of this node to a method with a recovery.
type Called struct {
	Method   string    `json:"method"`
	At       time.Time `json:"at"` // the end of the last one
	IsForAll bool      `json:"all,omitempty"`
	IsUnsent bool      `json:"unsent,omitempty"` // see Machine.Refused

	sentAt   time.Time           // the last one that was a plain abcast, see Machine.Sent
	selector *instances.Selector // nil if they differ
	unless   string              // see Machine.Refused; empty if they differ
}

func (m *Machine) noteCall(now time.Time, c *Call, roster *protocol.Roster) {
	if m.firstCall.IsZero() {
		m.firstCall = now
	}
	if c.Selector.IDs != nil {
		return // it was not meant for a newcomer
	}
	if _, isKnown := m.called[c.Method]; !isKnown {
		maps.DeleteFunc(m.called, func(_ string, c Called) bool { return !c.IsUnsent && !m.Covers(now, roster, c.Method) })
	}
	called := m.calledAgain(now, c.Method, "", c.Selector)
	called.IsUnsent = false // this call has marked each listed instance that is missing
	called.IsForAll = called.IsForAll || c.AllApplications
	m.called[c.Method] = called
}

// calledAgain returns the calls of a method with a further one.
func (m *Machine) calledAgain(now time.Time, method, unless string, selector *instances.Selector) Called {
	called, isKnown := m.called[method]
	if !isKnown {
		called.selector = new(*selector) // a copy, which does not keep the call in memory
		called.unless = unless
	}
	if !reflect.DeepEqual(called.selector, selector) {
		called.selector = nil
	}
	if called.unless != unless {
		called.unless = ""
	}
	called.Method = method
	called.At = now
	return called
}

// Refused notes a request that was not sent, because no known member served its method. Each selected member that
// turns out to serve it has missed it. If a member has a route for unless, which can be empty, the request was for that
// method instead.
func (m *Machine) Refused(
	now time.Time, method, unless string, selector *instances.Selector, present *instances.Table,
) {
	m.MembersChanged(now, present.Roster, func() *instances.Table { return present })
	called := m.calledAgain(now, method, unless, selector)
	called.IsUnsent = true
	m.called[method] = called
	// Callers choose these names. The method of a purger stays, because it comes again.
	unsent := slices.Collect(maps.Values(m.called)) // any order: only the oldest one matters
	unsent = slices.DeleteFunc(unsent, func(c Called) bool { return !c.IsUnsent })
	if len(unsent) > namesMax {
		byAge := func(a, b Called) int { return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.Method, b.Method)) }
		delete(m.called, slices.MinFunc(unsent, byAge).Method)
	}
	if hasRoute(present.Roster, unless) {
		return
	}
	matches := present.Matcher(now, selector)
	for _, member := range present.Roster.Members {
		i := present.Named(member.Entry.Name)
		if member.TakesPart() && serves(member.Entry, method) && matches(i) { // it has joined since the refusal
			m.miss(now, present.Roster, i, method, false)
		}
	}
}

// Sent notes an abcast that has no results of handlers. c.Table has the present instances.
func (m *Machine) Sent(now time.Time, c *Call) {
	roster := c.Table.Roster
	m.MembersChanged(now, roster, func() *instances.Table { return c.Table })
	m.noteCall(now, c, roster)
	if c.Selector.IDs == nil {
		called := m.called[c.Method]
		called.sentAt = now
		m.called[c.Method] = called
	}
	for _, id := range c.Selector.IDs {
		if member := roster.Get(id); member != nil {
			m.history.noteSent(now, member.Entry.Name, c)
		}
	}
}
