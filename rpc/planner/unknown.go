package planner

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
)

// A sidecar stalls while an instance is added. When it runs again, it starts the waiting calls before it has read the
// news, and each node that it knows replies. Its own member list cannot show what it lacks. So each reply names the
// member that its node has learned of last, and an instance that only its roll has.

// unknownsMax limits the sidecars that a call keeps. One is enough to spoil its outcome.
const unknownsMax = 16

// unknowns has the sidecars that the table of a call lacks, by the prefixes of their IDs.
type unknowns struct {
	last     uint32   // Known.Newest of the last reply; most have the same
	named    []uint32 // by replies
	answered []uint32 // they have results all the same, because the overlay knew them a moment before the table

	disputed   *instances.Instance // it seems to have been dropped, but a reply has named it as absent
	hasWitness bool                // another node has named its newest member
	mayHide    bool                // that member is new to the table, so the node may know more such members

	// See noteMoved.
	moved   []*protocol.Member
	excused []peer.ID
}

// Hear takes what a node that has replied knows. elapsed is the time since the start of the call.
func (c *Call) Hear(node peer.ID, k protocol.Known, elapsed time.Duration) {
	if c.Table == nil || c.Selector.IDs != nil {
		return
	}
	c.unknown.hasWitness = c.unknown.hasWitness || (k.Newest != 0 && node != c.Table.Roster.Self)
	c.unknown.mayHide = c.unknown.mayHide || (k.Newest != 0 && k.Newest != c.unknown.last && !c.Table.Knows(k.Newest))
	// News needs a moment to reach all nodes, and a member that has joined since has not served throughout the call.
	age := time.Duration(k.NewestAge) * time.Millisecond
	if k.Newest != c.unknown.last && (age == 0 || age >= elapsed+restart.Notice) {
		c.unknown.last = k.Newest
		c.unknown.add(c.Table, k.Newest)
	}
	c.unknown.add(c.Table, k.Absent)
	if k.Absent != 0 && c.unknown.disputed == nil {
		c.unknown.disputed = c.Table.Presumed(k.Absent)
	}
}

func (u *unknowns) add(table *instances.Table, prefix uint32) {
	if prefix != 0 && len(u.named) < unknownsMax && !table.Knows(prefix) && !slices.Contains(u.named, prefix) {
		u.named = append(u.named, prefix)
	}
}

// noteMoved notes that a listed address has turned out to belong to a name that already has its result.
//
// A machine stops in order, and starts again at a new address. A caller that has stalled sees a sidecar that has left,
// which it excuses, and an address without a member, for which it waits. When the new sidecar joins, the two are one
// instance. But its result is about the old sidecar, and the new one has not run the call.
func (u *unknowns) noteMoved(selected, current *instances.Instance) {
	if selected.Member == nil && current.Member != nil {
		u.moved = append(u.moved, current.Member)
	}
}

func (u *unknowns) noteResult(table *instances.Table, r *Result, j Judgment) {
	if j.IsExcused {
		u.excused = append(u.excused, r.Node)
	}
	if !r.Node.IsZero() && (r.HasSucceeded || !r.IsExtra) && !table.Knows(r.Node.Prefix()) {
		u.answered = append(u.answered, r.Node.Prefix())
	}
}

// Unconfirmed returns why a call cannot trust the ends that it has excused, or an empty string. resumedAt is the end of
// this node's last stall.
//
// All other machines stop in order and boot again while this sidecar stalls. It then hears of their ends as if they
// were new, and no node replies that could name their successors.
func (c *Call) Unconfirmed(resumedAt time.Time) string {
	if c.unknown.hasWitness || len(c.unknown.excused) == 0 || c.Selector.IDs != nil ||
		c.Started.After(resumedAt.Add(restart.Reconnect)) {
		return ""
	}
	return "this node has just stalled, and no other one has confirmed its list; retry"
}

// Overlooked returns why a call that has all its results may have missed an instance that other nodes know, or an empty
// string. present returns the newest table.
func (c *Call) Overlooked(now time.Time, present func() *instances.Table) string {
	if i := c.unknown.disputed; i != nil && c.Table.Matcher(now, &c.Selector)(i) {
		return "a node that replied has no evidence that " + i.Name + " has ended; run `starling status` there"
	}
	for _, m := range c.unknown.moved {
		isExcusedBefore := func(old *protocol.Member) bool {
			return old.Entry.ID != m.Entry.ID && slices.Contains(c.unknown.excused, old.Entry.ID)
		}
		if slices.ContainsFunc(present().Processes(m.Entry.Name), isExcusedBefore) {
			return m.Entry.Name + " has returned at another address, after the call had excused it; retry"
		}
	}
	for _, prefix := range c.unknown.named {
		if slices.Contains(c.unknown.answered, prefix) {
			continue
		}
		table := present()
		m := table.Find(prefix)
		if m == nil {
			return "a node that replied knows an instance that this node did not know when the call began; retry"
		}
		if c.hasSelectedNamesakeOf(m) {
			continue
		}
		if i := table.Named(m.Entry.Name); table.MayServe(now, i.Name) && table.Matcher(now, &c.Selector)(i) {
			return "this node did not know " + i.Name + " when the call began, although a node that replied did; retry"
		}
	}
	if (len(c.unknown.excused) > 0 || c.unknown.mayHide) && c.Selector.IDs == nil {
		if name := c.foundLate(now, present()); name != "" {
			return "this node did not know " + name + " when the call began, although it ran by then; retry"
		}
	}
	return ""
}

// foundLate returns the name of an instance that ran before the call began, and that only a newer table has.
//
// All other machines are replaced while this sidecar is cut off. A call waits for the old ones, and then excuses them
// because a new list has arrived. The same list has the machines that have served users all along. Or one machine
// is added meanwhile, and the replies name only a sidecar that has restarted since.
func (c *Call) foundLate(now time.Time, table *instances.Table) string {
	if table == c.Table {
		return ""
	}
	matches := table.Matcher(now, &c.Selector)
	for _, m := range table.Roster.Members {
		age := c.Started.Sub(time.UnixMilli(int64(m.Entry.Started)))
		if c.Table.Named(m.Entry.Name) != nil || slices.Contains(c.unknown.answered, m.Entry.ID.Prefix()) {
			continue
		}
		i := table.Named(m.Entry.Name)
		wasAwaited := i.IsListed() && c.Table.Lists(i.Record)
		isSuccessor := len(c.unknown.excused) > 0 && i.IsListed() && age >= restart.Notice
		// A younger one may be joining, as in each deployment.
		isHidden := c.unknown.mayHide && age >= restart.Start && table.MayServe(now, i.Name)
		if (isSuccessor || isHidden) && !wasAwaited && i.IsLiving(now) && matches(i) {
			return i.Name
		}
	}
	return ""
}

// hasSelectedNamesakeOf reports whether the call has gone to a sidecar whose result stands for m.
//
// A sidecar that ran only for a moment can be on a neighbor's roll, and unknown to the caller. Another can restart
// after its reply, while the call waits for another instance.
func (c *Call) hasSelectedNamesakeOf(m *protocol.Member) bool {
	i := c.Table.Named(m.Entry.Name)
	if i == nil || !i.IsLiving(c.Started) || !c.Table.Matcher(c.Started, &c.Selector)(i) {
		return false
	}
	return i.Member.Entry.Started > m.Entry.Started || !slices.Contains(c.unknown.excused, i.Member.Entry.ID)
}
