package rpc

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/internal/api/instances"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// A multicall needs a plan if it is a rolling call, or if the member list alone does not know its targets.
//
// The plan selects instances once, and divides them into batches. A call that is not rolling has one batch. Each batch has
// rounds: a round is a call of the overlay to the instances of the batch that are members by then. It names its targets, and a
// name is in only one round. So no instance gets the request twice, also if its sidecar restarts, and an instance that was
// in no round has not executed it.

const (
	// RollingMax is the maximum of Rolling.total_timeout.
	RollingMax = 24 * time.Hour
	// batchTimeMin is the least time that must be left for a batch or a round to begin.
	batchTimeMin = 20 * time.Millisecond
	// LookEvery is the time between two looks at what a call waits for.
	LookEvery = 50 * time.Millisecond
)

// plan is the progress of such a call. Service.mu guards it.
type plan struct {
	isRolling   bool
	size        int // of a batch, in instances or percent; 0: all instances
	isPercent   bool
	pause       time.Duration
	failuresMax int
	end         time.Time // of the whole call; zero: none

	selected []*instances.Instance // all of them
	later    []*instances.Instance // their batch has not begun
	open     []*instances.Instance // of the present batch, and in no round yet
	round    []*instances.Instance // of the running round; nil between rounds
	answered map[string]bool       // the names that have a result or are in the running round
	restarts map[string]bool       // the names whose sidecars have restarted during the call, see order.returning

	began    time.Time     // of the present batch
	deadline time.Time     // of the present batch
	timeout  time.Duration // of the present batch
	longest  time.Duration
	failed   []string
	waits    []wait // since lookedAt
	lookedAt time.Time
	timer    *time.Timer
}

// rollingPlan checks the options of a rolling call.
func rollingPlan(r *starlingv1.MulticallRequest) (*plan, *api.Error) {
	o := r.GetRolling()
	if r.GetMinReplies() > 0 {
		return nil, api.Errorf(api.BadRequest, "min_replies and rolling exclude each other")
	}
	number, percent := strings.CutSuffix(o.GetBatch(), "%")
	size, wrong := strconv.Atoi(number)
	if wrong != nil || size < 1 || percent && size > 100 {
		return nil, api.Errorf(api.BadRequest, `rolling.batch is %.40q; write a number of nodes such as "2", or a share `+
			`from "1%%" to "100%%"`, o.GetBatch())
	}
	p := &plan{isRolling: true, size: size, isPercent: percent, failuresMax: int(max(o.GetMaxFailures(), 1))}
	var err *api.Error
	if d, wrong := time.ParseDuration(o.GetPause()); wrong != nil || d != 0 {
		p.pause, err = api.Duration("rolling.pause", o.GetPause(), 0, MaxTimeout)
		if err != nil {
			return nil, err
		}
	}
	total, err := api.Duration("rolling.total_timeout", o.GetTotalTimeout(), 0, RollingMax)
	if total > 0 {
		p.end = time.Now().Add(total)
	}
	return p, err
}

// limit makes the whole call end at a time, unless it ends earlier.
func (p *plan) limit(end time.Time) {
	if p.end.IsZero() || end.Before(p.end) {
		p.end = end
	}
}

func (p *plan) stopTimer() {
	if p != nil && p.timer != nil {
		p.timer.Stop()
	}
}

// count notes the result of a target. With several applications, a node has several results and fails once.
func (p *plan) count(nv *starlingv1.NodeVerdict) {
	hasFailed := !api.Succeeded(nv) && !nv.GetExcused()
	if hasFailed && len(p.failed) < p.failuresMax && !slices.Contains(p.failed, nv.GetName()) {
		p.failed = append(p.failed, nv.GetName())
	}
}

// continueInLocked takes the next step of a plan after some time, in place of any step that was due.
func (s *Service) continueInLocked(c *call, wait time.Duration, step func(*call)) {
	c.plan.stopTimer()
	var timer *time.Timer
	timer = s.after(wait, func() {
		if s.calls[c.ref] == c && c.plan.timer == timer {
			step(c)
		}
	})
	c.plan.timer = timer
}

// startPlanLocked selects the instances, and starts the first batch.
func (s *Service) startPlanLocked(c *call) {
	p, table := c.plan, s.Instances()
	if !p.isRolling {
		p.limit(c.started.Add(c.timeout))
	}
	if table.List.Starting && c.selector.IDs == nil && time.Since(c.started) < c.timeout/2 {
		s.continueInLocked(c, LookEvery, s.startPlanLocked) // the first list is probably on its way
		return
	}
	c.waits.Add(api.WaitFirstList, "", time.Since(c.started))
	c.table, c.roster = table, table.Roster
	c.noteList()
	p.later, p.answered = table.Select(time.Now(), &c.selector), map[string]bool{}
	s.noteLeftOutLocked(c)
	p.restarts = map[string]bool{}
	c.addReturning(table)
	p.selected = p.later
	c.targets = len(p.later)
	if p.isPercent {
		p.size = max(c.targets*p.size/100, 1)
	}
	if c.observed {
		s.observeLocked(c.step(CallStarted))
	}
	s.startBatchLocked(c)
}

// addReturning also selects the instances whose sidecars restart. Without a complete list, one that has left is no
// target, and its successor may not serve the method yet.
func (c *call) addReturning(table *instances.Table) {
	p := c.plan
	now := time.Now()
	returning := c.returning(now, table)
	if returning == nil {
		return
	}
	matches := table.Matcher(now, &c.selector)
	for _, name := range sortedKeys(returning) {
		if i := table.Named(name); matches(returning[name]) && !slices.Contains(p.later, i) {
			p.later = append(p.later, i)
			p.restarts[name] = true
		}
	}
}

// startBatchLocked begins the next batch.
func (s *Service) startBatchLocked(c *call) {
	p := c.plan
	size := min(cmp.Or(p.size, len(p.later)), len(p.later))
	if size < len(p.later) {
		p.later = s.Instances().MissingLast(time.Now(), p.later, c.isFollowed)
	}
	p.open, p.later, p.began = p.later[:size:size], p.later[size:], time.Now()
	p.timeout = c.timeout
	if !p.end.IsZero() {
		p.timeout = min(p.timeout, max(time.Until(p.end), time.Nanosecond))
	}
	p.deadline = p.began.Add(p.timeout - margin(p.timeout))
	s.startRoundLocked(c)
}

// startRoundLocked calls the open instances that are members now. If there are none, it waits for the others or ends
// the batch.
func (s *Service) startRoundLocked(c *call) {
	p := c.plan
	s.sortOpenLocked(c)
	switch {
	case len(p.round) > 0:
		round := c.call
		round.Ref, round.Budget = c.ref, max(time.Until(p.deadline), time.Nanosecond)
		round.Select = protocol.Selector{IDs: make([]peer.ID, len(p.round)), Draining: true}
		for n, i := range p.round {
			round.Select.IDs[n] = i.Member.Entry.ID
		}
		round.MinReplies = max(round.MinReplies-int(c.summary.GetReplied()), 0)
		round.Among, round.Absent = c.shortForm(round.Select.IDs)
		s.mesh.Submit(round)
	case len(p.open) > 0:
		s.continueInLocked(c, min(LookEvery, time.Until(p.deadline)-batchTimeMin), s.startRoundLocked)
	default:
		s.batchDoneLocked(c)
	}
}

// shortForm describes a round by the members that it lacks, see protocol.StartCall. It returns nil if only the list of
// its targets is certain.
func (c *call) shortForm(targets []peer.ID) (among *protocol.Selector, absent []peer.ID) {
	p := c.plan
	if p.isRolling || c.selector.IDs != nil || c.selector.NeedsTable() {
		return nil, nil
	}
	for _, i := range p.selected { // the targets have the same order
		switch {
		case i.Member == nil: // no ID would stop its first sidecar
			return nil, nil
		case len(targets) > 0 && targets[0] == i.Member.Entry.ID:
			targets = targets[1:]
		default:
			absent = append(absent, i.Member.Entry.ID)
		}
	}
	if len(targets) > 0 { // a successor, which would refrain
		return nil, nil
	}
	return new(c.selector.Selector), absent
}

// sortOpenLocked leaves each open instance open if the call waits for it, and settles it otherwise.
func (s *Service) sortOpenLocked(c *call) {
	p := c.plan
	l := s.lookLocked(c)
	var open []*instances.Instance
	var waits []wait
	for _, selected := range p.open {
		name := l.table.Current(selected).Name
		if p.answered[name] { // the address has turned out to be one of a member
			continue
		}
		switch why := s.whyWaitLocked(c, l, selected); {
		case why != "":
			p.restarts[name] = p.restarts[name] || why == api.WaitRestart
			open = append(open, selected)
			waits = append(waits, wait{why, name})
		case len(p.round) == protocol.MaxSelectIDs:
			open = append(open, selected)
		default:
			s.settleLocked(c, l, selected)
		}
	}
	p.open = open
	c.noteWaits(l.now, waits)
}

// settleLocked moves an instance into the next round, or gives it its result.
func (s *Service) settleLocked(c *call, l *look, selected *instances.Instance) {
	p := c.plan
	i := l.table.Current(selected)
	isReturning := l.returning[i.Name] != nil && i.IsLiving(l.now)
	switch {
	case l.hasLapsed(c, i):
		c.targets-- // it has no result, as in a call that does not wait
		c.restarting = append(c.restarting, i.Name)
		return
	case !isReturning && l.hasJoined(selected) && c.selector.IDs == nil && !l.table.Matcher(l.now, &c.selector)(i):
		return // only now its tags are known
	}
	p.answered[i.Name] = true
	switch {
	case isReturning && c.isFollowed:
		s.notSentLocked(c, i, protocol.Left, "its sidecar restarts")
	case isReturning && !hasMethod(i.Member, c.call.Request.Method):
		s.notSentLocked(c, i, protocol.NoHandler, "its sidecar has restarted, and its application has not reconnected")
	case i.IsMissing(l.now):
		if l.wouldWait && s.awaitsLocked(c, i) {
			s.waits.Add(l.now, l.table, i, p.timeout)
		}
		verdict, reason := i.Absence(l.now)
		s.notSentLocked(c, i, verdict, reason)
	case c.hanging[i.Name] && !p.restarts[i.Name]:
		s.notSentLocked(c, i, protocol.NotAttempted, whyHanging)
	case l.isEnough:
		s.notSentLocked(c, i, protocol.NotAttempted, "the caller received enough replies")
	default:
		p.round = append(p.round, i)
	}
}

// roundStartedLocked gives a result to the targets that the overlay no longer knows.
func (s *Service) roundStartedLocked(c *call, known []*protocol.Member) {
	if len(known) == len(c.plan.round) {
		return
	}
	for _, i := range c.plan.round {
		if !slices.ContainsFunc(known, func(m *protocol.Member) bool { return m.Entry.ID == i.Member.Entry.ID }) {
			s.notSentLocked(c, i, protocol.NotAttempted, "the node was no longer a member when the request was due")
		}
	}
}

// roundRefusedLocked ends a call whose round the overlay has not started.
func (s *Service) roundRefusedLocked(c *call, why string) {
	p := c.plan
	for _, i := range p.round {
		delete(p.answered, i.Name)
	}
	p.open, p.round = append(p.round, p.open...), nil
	s.stopPlanLocked(c, why)
}

// roundDoneLocked continues with the rest of the batch.
func (s *Service) roundDoneLocked(c *call) {
	c.plan.round = nil
	if c.canceled {
		s.stopPlanLocked(c, "the caller canceled it")
		return
	}
	delete(s.calls, c.ref) // the overlay can still know the previous round
	s.lastRef++
	c.ref = s.lastRef
	s.calls[c.ref] = c
	s.startRoundLocked(c)
}

// batchDoneLocked ends the call, or begins the pause before the next batch.
func (s *Service) batchDoneLocked(c *call) {
	p := c.plan
	p.longest = max(p.longest, time.Since(p.began), batchTimeMin)
	mayRun := func(selected *instances.Instance) bool {
		i := s.Instances().Current(selected)
		return !i.IsMissing(time.Now()) || s.awaitsLocked(c, i)
	}
	switch {
	case len(p.later) == 0:
		s.stopPlanLocked(c, "")
	case len(p.failed) >= p.failuresMax:
		why := "it failed on " + p.failed[0]
		if len(p.failed) > 1 {
			why += fmt.Sprintf(" and %d more", len(p.failed)-1)
		}
		s.stopPlanLocked(c, why)
	case !slices.ContainsFunc(p.later, mayRun):
		p.size = 0 // the rest only gets its results, which needs no pauses
		s.startBatchLocked(c)
	case !p.end.IsZero() && time.Until(p.end) < p.pause+p.longest:
		s.stopPlanLocked(c, "the time until its deadline is too short for another batch")
	default:
		s.continueInLocked(c, p.pause, s.startBatchLocked)
	}
}

// cancelLocked cancels an open call. It ends later, because callers iterate over the calls of an application.
func (s *Service) cancelLocked(c *call) {
	c.canceled = true
	if c.plan == nil || c.plan.round != nil {
		s.mesh.Submit(protocol.CancelCall{Ref: c.ref})
		return
	}
	s.continueInLocked(c, 0, s.roundDoneLocked)
}

// stopPlanLocked gives the remaining instances their results, and ends the call.
func (s *Service) stopPlanLocked(c *call, why string) {
	p, table, kind := c.plan, s.Instances(), "call"
	if p.isRolling {
		kind = "rolling call"
	}
	for _, selected := range slices.Concat(p.open, p.later) {
		if i := table.Current(selected); !p.answered[i.Name] {
			p.answered[i.Name] = true
			s.notSentLocked(c, i, protocol.NotAttempted, "the "+kind+" has stopped: "+why)
		}
	}
	if p.isRolling && p.answered != nil {
		s.listNewcomersLocked(c, table)
	}
	s.finishLocked(c, nil)
}

// listNewcomersLocked gives extra results to the members that would be targets of a rolling call now.
func (s *Service) listNewcomersLocked(c *call, table *instances.Table) {
	now := time.Now()
	for _, i := range table.Select(now, &c.selector) {
		if !i.IsLiving(now) || c.plan.answered[i.Name] {
			continue
		}
		s.callVerdictLocked(&protocol.CallVerdict{
			Ref: c.ref, Node: i.Member.Entry.ID, Name: i.Name, Verdict: protocol.NotAttempted, Executed: protocol.ExecutedNo,
			Stage: protocol.StageNotSent, Reason: "the node joined after the start of the rolling call", Extra: true,
		})
		// A new instance may have read old data, but it has not served during the whole call. One that was only disconnected has.
		isNew := c.table.Roster.Get(i.Member.Entry.ID) == nil
		if c.selector.Require != instances.RequireServing || !isNew {
			const why = "nodes joined after the start of the rolling call, and were not called"
			c.snapshot.Incomplete = cmp.Or(c.snapshot.GetIncomplete(), why)
		}
	}
}
