package planner

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
)

// An abcast has two more promises than a multicall: each instance gets the abcasts of a method in their order, and a
// gap for one that it misses. Each round of an abcast with a plan is an abcast of its own, which names its targets.
//
// For the order, earlier abcasts make way before a later one is sent. They send a round to the instances that the later
// one is about to reach, instead of waiting for them any longer.

// An abcast that waits keeps its place among the open calls of its application. Client libraries send no more to a
// method while 4 MiB wait for confirmations, and count at least 16 KiB for each. Beyond that, a wait for one instance
// would delay all others.
const (
	// WaitingBytes limits the payloads of the abcasts that wait.
	WaitingBytes = 3 << 20
	// WaitingBytesMin is what each of them counts at least.
	WaitingBytesMin = 16 << 10
)

// passing notes that a later abcast was sent to all nodes while an instance had no sidecar, as far as this node knew.
type passing struct {
	at  time.Time
	was *instances.Instance
}

// Concerns reports whether the driver must call Admit before it sends an abcast to a method.
func (m *Machine) Concerns(c *Call) bool { return c.awaits.joins || m.hasWaiting(c.Method) }

func (m *Machine) hasWaiting(method string) bool {
	return slices.ContainsFunc(m.waiting, func(c *Call) bool { return c.Method == method })
}

// Admit gives an abcast a plan if it may have to wait. Otherwise earlier ones make way for it, and the driver sends it
// to its targets after the outputs. An abcast can be delayed after Select, so this is decided only now.
func (m *Machine) Admit(s *Situation, c *Call, targets *protocol.Selector) []Output {
	t := m.step(s)
	if !c.awaits.joins || s.IsStopping || !c.needsPlan(s) {
		t.makeWay(c, targets)
		return t.out
	}
	c.plan = &plan{passed: map[*instances.Instance]passing{}}
	c.absent = nil
	m.waiting = append(m.waiting, c)
	t.makeRoom(c)
	return t.out
}

// endWaiting notes that an abcast will send no more to any instance.
func (m *Machine) endWaiting(c *Call) {
	m.waiting = slices.DeleteFunc(m.waiting, func(other *Call) bool { return other == c })
}

// makeRoom ends the waits of the oldest abcasts if there are too many. The newest one waits at any size.
func (t *step) makeRoom(newest *Call) {
	for _, oldest := range slices.Clone(t.waiting) {
		if oldest == newest || t.hasRoom() {
			return
		}
		oldest.plan.isDisplaced = true
		t.advance(oldest)
		t.endWaiting(oldest) // a canceled one can still have a running round
	}
}

func (m *Machine) hasRoom() bool {
	bytes := 0
	for _, c := range m.waiting {
		bytes += max(c.Size, WaitingBytesMin)
	}
	return bytes <= WaitingBytes && len(m.waiting) <= m.WaitingMax
}

// makeWay lets the abcasts before c give way to one of its rounds, the oldest one first.
func (t *step) makeWay(c *Call, targets *protocol.Selector) {
	if !t.hasWaiting(c.Method) {
		return
	}
	outer := t.isReached
	t.isReached = t.reachOf(targets)
	for _, earlier := range slices.Clone(t.waiting) {
		if earlier.Method == c.Method && earlier.Ref < c.Ref && earlier.plan.stopped == "" {
			t.letPass(earlier)
		}
	}
	t.isReached = outer
}

// reachOf returns a function that reports whether an abcast to some targets may reach a selected instance.
func (t *step) reachOf(targets *protocol.Selector) func(*instances.Instance) bool {
	isNamed := map[peer.ID]bool{}
	for _, id := range targets.IDs {
		isNamed[id] = true
	}
	return func(selected *instances.Instance) bool {
		m := t.Table.Current(selected).Member
		if targets.IDs != nil {
			return m != nil && m.TakesPart() && isNamed[m.Entry.ID]
		}
		// Until an application has registered, its groups and tags are unknown.
		return m == nil || len(m.Entry.Handlers) == 0 || targets.Match(m.Entry)
	}
}

// letPass ends the waits of an abcast for the members that a later one reaches.
func (t *step) letPass(c *Call) {
	p := c.plan
	for n, selected := range p.open {
		p.open[n] = t.followAddress(c, selected)
	}
	if p.phase == selecting || slices.ContainsFunc(p.open, t.isPassedNow) {
		t.advance(c)
	}
	for _, selected := range p.open {
		if t.isReached(selected) {
			p.passed[selected] = passing{t.Now, t.Table.Current(selected)}
		}
	}
}

// isPassedNow reports whether a later abcast is about to be sent to the sidecar of an instance.
func (t *step) isPassedNow(selected *instances.Instance) bool {
	return t.isReached != nil && t.isReached(selected) && t.Table.Current(selected).IsLiving(t.Now)
}

// wasOvertaken reports whether the new sidecar of an instance may have got a later abcast before this node learned of
// it. That is only ruled out if the sidecar has started after that abcast.
func (l *look) wasOvertaken(selected *instances.Instance) bool {
	later, isPassed := l.call.plan.passed[selected]
	i := l.Table.Current(selected)
	if !isPassed || !i.IsLiving(l.Now) {
		return false
	}
	return slices.ContainsFunc(l.Table.Processes(i.Name), func(m *protocol.Member) bool {
		// One that has come and gone between two looks counts too.
		isNewer := later.was.Member == nil || protocol.CompareStarts(m, later.was.Member) > 0
		return (m == i.Member || isNewer) && !hasStartedAfter(m, later.at)
	})
}

// hasStartedAfter reports whether a sidecar has started after some time. That is unknown if a sidecar of the previous
// release has passed it on without an age, and its clock is visibly ahead.
func hasStartedAfter(m *protocol.Member, at time.Time) bool {
	isUnknown := m.Began.IsZero() && time.UnixMilli(int64(m.Entry.Started)).After(m.Since)
	return !isUnknown && m.StartedAt().After(at)
}

// giveUp settles an instance that was overtaken, as a call that does not wait would have.
func (l *look) giveUp(selected *instances.Instance) {
	c, i := l.call, l.Table.Current(selected)
	later := c.plan.passed[selected]
	if c.plan.restarts[i.Name] && c.wouldLeaveOut(later.at, later.was) {
		c.leaveOut(i)
		return
	}
	verdict, reason := later.was.Absence(later.at)
	reason += "; a later abcast to this method has ended the wait"
	c.plan.answered[i.Name] = true
	l.report(c, c.notSent(l.Now, i, verdict, reason))
}

// wouldLeaveOut reports whether a call that does not wait gives no result to an instance whose sidecar restarts.
func (c *Call) wouldLeaveOut(now time.Time, i *instances.Instance) bool {
	return !i.IsTarget(now) && !i.IsMissing(now) && c.Selector.IDs == nil
}

// startAbcastRound completes and sends a round of an abcast.
func (t *step) startAbcastRound(c *Call, r *Round) {
	p := c.plan
	t.makeWay(c, &r.Start.Select)
	r.Expected = &r.Start.Select
	// If the only round selects as the caller did, the other instances get their gaps with it. That needs no names.
	if p.rounds == 1 && len(p.open) == 0 && !c.Selector.NeedsTable() && !c.Table.Inherits(p.began, &c.Selector) {
		r.Expected = &c.Selector.Selector
		p.hasSentGaps = true
	}
	t.add(r)
}

// sendGaps starts a last round without targets, for the instances that an abcast has given up or left out. It reports
// whether there are any.
func (t *step) sendGaps(c *Call) bool {
	p := c.plan
	if !c.IsAbcast || p.hasSentGaps || p.phase == selecting {
		return false
	}
	p.hasSentGaps = true
	absent := slices.Concat(c.absent, c.Table.Unselected(p.began, &c.Selector))
	if len(absent) == 0 {
		return false
	}
	r := t.newRound(c, nil)
	r.Expected = &r.Start.Select
	r.Absent = absent
	t.add(r)
	return true
}
