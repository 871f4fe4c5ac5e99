package planner

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
)

// One audit at the end of a call decides whether its results are all that it needs; instances.Ledger has the rule.
//
// The newest table is not enough for that. A sidecar stalls while an instance is added. When it runs again, it starts
// the waiting calls before it has read the news, and each node that it knows replies. Its own member list cannot show
// what it lacks. So each reply names the member that its node has learned of last, and an instance that only its roll
// has.

// vouchedMax limits the sidecars that a call keeps from replies. One is enough to spoil its outcome.
const vouchedMax = 16

// Audit is what a call lacks at its end. The zero value lets it succeed.
type Audit struct {
	// LeftOut has the instances that the call had to reach, and that have no result that counts.
	LeftOut instances.LeftOut
	// Doubt is why the call may not have known an instance, for people, or empty.
	Doubt string
}

// heard is what a call has learned about other nodes' views. It names sidecars by the prefixes of their IDs.
type heard struct {
	newest   uint32   // Known.Newest of the last reply; most have the same
	answered []uint32 // the table lacks them, but they have results, because the overlay knew them a moment earlier

	disputed   *instances.Instance // it seems to have been dropped, but a reply has named it as absent
	hasWitness bool                // another node has named its newest member
	hasExcuse  bool                // a failure is excused
	isOutdated bool                // the overlay or another node has shown that it knows more than the table
}

// Hear takes what a node that has replied knows. elapsed is the time since the start of the call.
func (c *Call) Hear(node peer.ID, k protocol.Known, elapsed time.Duration) {
	if c.Table == nil || c.Selector.IDs != nil {
		return
	}
	if k.Newest != 0 && node != c.Table.Roster.Self {
		c.heard.hasWitness = true
	}
	// News needs a moment to reach all nodes, and a member that has joined since has not served throughout the call.
	age := time.Duration(k.NewestAge) * time.Millisecond
	wasKnownBefore := age == 0 || age >= elapsed+restart.Notice
	if k.Newest != c.heard.newest && wasKnownBefore {
		c.heard.newest = k.Newest
		c.vouch(k.Newest)
	}
	c.vouch(k.Absent)
	if k.Absent != 0 && c.heard.disputed == nil {
		c.heard.disputed = c.Table.Presumed(k.Absent)
	}
}

// vouch notes that another node knew a sidecar before the call.
func (c *Call) vouch(prefix uint32) {
	if prefix == 0 || c.Table.Knows(prefix) {
		return
	}
	if l := &c.ledger; len(l.Vouched) < vouchedMax && !slices.Contains(l.Vouched, prefix) {
		l.Vouched = append(l.Vouched, prefix)
		c.heard.isOutdated = true
	}
}

// enter puts a result into the ledger.
func (c *Call) enter(r *Result, j Judgment) {
	if c.Table == nil {
		return
	}
	c.heard.hasExcuse = c.heard.hasExcuse || j.IsExcused
	if r.IsExtra && !r.HasSucceeded { // the failure of a node that was no target changes nothing
		return
	}
	if !r.Node.IsZero() && !c.Table.Knows(r.Node.Prefix()) {
		c.heard.answered = append(c.heard.answered, r.Node.Prefix())
	}
	switch l := &c.ledger; {
	case j.GoesOn: // the excuse is only for its sidecar
	case j.IsExcused && j.State != instances.Starting:
		l.Ended = append(l.Ended, r.Node)
	default:
		if l.Counted == nil {
			l.Counted = make([]string, 0, c.Targets)
		}
		l.Counted = append(l.Counted, r.Name)
	}
}

// enterSelection takes the member list from which the overlay has selected, which can be a moment ahead of the table.
// A living sidecar that has just given up the method or the group of the selector gets no result, and needs none.
func (c *Call) enterSelection(roster *protocol.Roster) {
	if roster == c.Table.Roster {
		return
	}
	c.heard.isOutdated = true
	matches := c.Selector.Matcher()
	for _, was := range c.Table.Targets.Members {
		m := roster.Get(was.Entry.ID)
		if m == nil || !m.TakesPart() {
			continue
		}
		if matches(was.Entry) && !matches(m.Entry) {
			c.ledger.Counted = append(c.ledger.Counted, m.Entry.Name)
		}
	}
}

// Audit compares the results of a call with the newest table. resumedAt is the end of this node's last stall. The call
// must have a Table.
func (c *Call) Audit(now time.Time, table *instances.Table, resumedAt time.Time) Audit {
	audit := Audit{LeftOut: c.leftOut, Doubt: c.doubtOfReplies(now, table, resumedAt)}
	if c.isUndisturbed(table) {
		return audit
	}
	var leftOut []string
	isExpected, matches := c.Table.Expects(c.Started, &c.Selector, &c.ledger), table.Matcher(now, &c.Selector)
	for _, i := range table.Unruled(now, c.Table, &c.ledger) {
		if isExpected(i) {
			leftOut = append(leftOut, i.Name)
		} else if matches(i) && c.Table.Lacked(c.Started, &c.ledger, i) {
			audit.Doubt = "this node did not know " + i.Name + " when the call began, although it ran by then; retry"
		}
	}
	audit.LeftOut = c.leftOut.With(leftOut)
	return audit
}

// isUndisturbed reports whether each instance that the call has selected has a result that counts, and there can be
// no other. So the audit of a healthy call takes no time for each instance.
func (c *Call) isUndisturbed(table *instances.Table) bool {
	isCurrent := table == c.Table && !c.heard.isOutdated
	return isCurrent && !c.heard.hasExcuse && !table.HasReturns()
}

// doubtOfReplies returns what the replies, or their lack, show beyond the newest table, or an empty string.
func (c *Call) doubtOfReplies(now time.Time, table *instances.Table, resumedAt time.Time) string {
	if i := c.heard.disputed; i != nil && c.Table.Matcher(now, &c.Selector)(i) {
		return "a node that replied has no evidence that " + i.Name + " has ended; run `starling status` there"
	}
	for _, prefix := range c.ledger.Vouched {
		if !slices.Contains(c.heard.answered, prefix) && table.Find(prefix) == nil {
			return "a node that replied knows an instance that this node did not know when the call began; retry"
		}
	}
	// All other machines stop in order and boot again while this sidecar stalls. It then hears of their ends as if they
	// were new, and no node replies that could name their successors.
	hasJustStalled := !c.Started.After(resumedAt.Add(restart.Reconnect))
	hasUnconfirmedEnd := c.heard.hasExcuse && !c.heard.hasWitness
	if hasJustStalled && hasUnconfirmedEnd && c.Selector.IDs == nil {
		return "this node has just stalled, and no other one has confirmed its list; retry"
	}
	return ""
}

// HasCaughtUp reports whether a call that awaits restarts has a result for each instance that it would select or
// name now. Then it does not matter that its node knew fewer members at the start.
func (c *Call) HasCaughtUp(s *Situation) bool {
	if c.plan == nil || !c.awaits.restarts {
		return false
	}
	return !slices.ContainsFunc(s.Table.Unruled(s.Now, c.Table, &c.ledger), s.Table.Matcher(s.Now, &c.Selector))
}
