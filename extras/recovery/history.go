package recovery

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
)

// isRetired reports whether a member left more than restart.ExpectedBack ago. Its settings no longer count.
func isRetired(now time.Time, m *protocol.Member) bool {
	return m.Status == protocol.StatusLeft && now.Sub(m.Since) > restart.ExpectedBack
}

// history has the methods that each member has withdrawn. Applications disconnect before their sidecar stops, and
// connect after it has joined. In that time, no call selects them, but their caches can live on.
type history struct {
	roster *protocol.Roster // the newest one; nil at first
	byName map[string]past
}

type past struct {
	last      *protocol.Entry
	former    *protocol.Entry // from before the withdrawals; nil if there was none
	withdrawn time.Time
	isOutside bool // it has stopped without being a pod of Kubernetes

	followsCrash bool // the process before the last one has not stopped in an orderly way

	absences map[string]*absence // by method
	sent     map[string]Called   // the last plain abcasts that have named it, by method
}

// MembersChanged takes a member list, unless it has a newer one. It calls table, which takes time, only if it needs the
// instances.
func (m *Machine) MembersChanged(now time.Time, roster *protocol.Roster, table func() *instances.Table) {
	h := &m.history
	old := h.roster
	if old == roster || (old != nil && roster.Revision < old.Revision) {
		return
	}
	m.dropAudiences()
	h.roster = roster
	for before, after := range roster.Diff(old) {
		m.hasNews = m.hasNews || m.dependsOn(cmp.Or(after, before))
		m.contact.note(now, before, after)
		switch {
		case after == nil:
			m.noteForgotten(now, before.Entry)
			continue
		case !h.isEarlier(after.Entry):
			// A member was forgotten although it ran, for example because a health check has removed it from discovery.
			isBack := now.Sub(after.Readmitted) < RepeatAfter && after.Entry.ID != roster.Self &&
				(before == nil || !before.Readmitted.Equal(after.Readmitted))
			m.follow(now, after, isBack, table)
		case after.Entry.Name == m.self.Name && len(m.called) == 0:
			h.notePredecessor(now, after)
		}
		hasStopped := !after.TakesPart() && (before == nil || before.TakesPart())
		if hasStopped && now.Sub(after.Since) < protocol.RecentlyDown && m.settings.any(roster) {
			h.noteStop(m.instanceOf(after, table))
		}
	}
	m.markSurvivor(now, roster, table)
	if len(h.byName) > 2*len(roster.Members) {
		maps.DeleteFunc(h.byName, func(_ string, p past) bool { return roster.Get(p.last.ID) == nil })
	}
}

// instanceOf returns the instance of a member for noteStop. A process never turns into a pod or out of one, so its
// record in the last Step will do. In a deployment, that saves each node a table for each stop.
func (m *Machine) instanceOf(member *protocol.Member, table func() *instances.Table) *instances.Instance {
	if m.lastTable != nil && member.Unique {
		i := m.lastTable.Named(member.Entry.Name)
		if i != nil && i.Member != nil && i.Member.Entry.ID == member.Entry.ID && i.Record != nil {
			return &instances.Instance{Name: i.Name, Member: member, Record: i.Record}
		}
	}
	return table().Named(member.Entry.Name)
}

// isEarlier reports whether a later process with the name of an entry is known.
func (h *history) isEarlier(e *protocol.Entry) bool {
	last := h.byName[e.Name].last
	return last != nil && last.Started > e.Started
}

// notePredecessor takes an earlier process of this node, whose applications are about to connect again. Otherwise a
// call of the first one would make the others look like new ones.
func (h *history) notePredecessor(now time.Time, earlier *protocol.Member) {
	p := h.byName[earlier.Entry.Name]
	if p.former != nil || now.Sub(earlier.Since) > restart.ExpectedBack {
		return
	}
	p.former = earlier.Entry
	p.withdrawn = now
	for _, method := range earlier.Entry.Handlers {
		if !serves(p.last, method) {
			p.absences[method] = &absence{since: now, process: earlier.Entry.ID}
		}
	}
	h.byName[earlier.Entry.Name] = p
}

func (h *history) noteSent(now time.Time, name string, c *Call) {
	if p, isKnown := h.byName[name]; isKnown {
		p.sent[c.Method] = Called{Method: c.Method, IsForAll: c.AllApplications || p.sent[c.Method].IsForAll, sentAt: now}
	}
}

func (h *history) note(now time.Time, e *protocol.Entry) {
	p := h.byName[e.Name]
	isLost := func(method string) bool { return !serves(e, method) }
	if p.last != nil && slices.ContainsFunc(p.last.Handlers, isLost) {
		former := *p.last
		// Applications disconnect one after another.
		if p.former != nil && now.Sub(p.withdrawn) <= restart.ExpectedBack && len(p.former.Handlers) < protocol.MaxHandlers {
			former = *p.former
			former.Handlers = union(former.Handlers, p.last.Handlers)
			former.Groups = union(former.Groups, p.last.Groups)
		}
		p.former, p.withdrawn = &former, now
	}
	if p.last == nil {
		p.absences = map[string]*absence{}
		p.sent = map[string]Called{}
	}
	if p.last != nil && p.last.ID != e.ID {
		old := h.roster.Get(p.last.ID)
		p.followsCrash = old != nil && old.Status != protocol.StatusLeft && !old.Entry.Draining
	}
	p.last = e
	h.byName[e.Name] = p
}

// noteStop notes whether an instance, which can be nil, is a pod. Discovery still knows that at this time.
func (h *history) noteStop(i *instances.Instance) {
	if i == nil || i.Member == nil {
		return
	}
	if p, isKnown := h.byName[i.Name]; isKnown {
		p.isOutside = !isPod(i) && !terminates(i.Member) // a pod can terminate for a long time
		h.byName[i.Name] = p
	}
}

// hasServed reports whether a process with the name serves a method, or did so recently.
func (h *history) hasServed(now time.Time, name, method string) bool {
	p := h.byName[name]
	isRecent := p.former != nil && now.Sub(p.withdrawn) <= restart.ExpectedBack
	return (p.last != nil && serves(p.last, method)) || (isRecent && serves(p.former, method))
}

// isServed reports whether a process that this node has seen serves a method.
func (h *history) isServed(method string) bool {
	for _, p := range h.byName { // any order: one is enough
		if serves(p.last, method) {
			return true
		}
	}
	return false
}

// entries returns the present entry of a member, and the one from before a recent withdrawal.
func (h *history) entries(now time.Time, m *protocol.Member) []*protocol.Entry {
	if !m.TakesPart() {
		now = m.Since // it has had no chance to serve them again
	}
	if p := h.byName[m.Entry.Name]; p.former != nil && now.Sub(p.withdrawn) <= restart.ExpectedBack {
		return []*protocol.Entry{m.Entry, p.former}
	}
	return []*protocol.Entry{m.Entry}
}

func serves(e *protocol.Entry, method string) bool {
	_, found := slices.BinarySearch(e.Handlers, method)
	return found
}

func inGroup(e *protocol.Entry, group string) bool {
	_, found := slices.BinarySearch(e.Groups, group)
	return found
}
