package rpc

import (
	"slices"
	"sync"
	"time"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/internal/api/instances"
	"github.com/starlingmesh/starling/internal/base/restart"
)

// This file decides whether a call with a plan waits for an instance, and why.

// look is what one pass over the open instances of a call knows.
type look struct {
	now       time.Time
	table     *instances.Table
	returning map[string]*instances.Instance

	isEnough  bool // the caller has the replies that it has asked for
	wouldWait bool // if there were time
	mayWait   bool

	isConfirmed func() bool // the list is current; the first call can begin a query
}

func (s *Service) lookLocked(c *call) *look {
	l := &look{now: time.Now(), table: s.Instances(), isConfirmed: sync.OnceValue(s.cfg.confirmInstances)}
	l.returning = c.returning(l.now, l.table)
	l.isEnough = c.call.MinReplies > 0 && int(c.summary.GetReplied()) >= c.call.MinReplies
	l.wouldWait = !l.isEnough && c.call.Request.Method != PingMethod // a ping is a diagnosis
	// Two sidecars that stop would wait for each other's return.
	l.mayWait = l.wouldWait && c.plan.deadline.Sub(l.now) > batchTimeMin && (!c.awaitsReturns || !s.leaving)
	return l
}

// returning returns the instances whose sidecars restart, if the call waits for them.
func (o *order) returning(now time.Time, table *instances.Table) map[string]*instances.Instance {
	if !o.awaitsReturns {
		return nil
	}
	return table.Returning(now, o.stops, &o.selector, o.call.Request.Method, o.all)
}

// hasJoined reports whether an instance was missing when the call selected it, and is a member now.
func (l *look) hasJoined(selected *instances.Instance) bool {
	return selected.IsMissing(l.now) && !l.table.Current(selected).IsMissing(l.now)
}

// hasLapsed reports whether a call has selected an instance only because its sidecar restarted, which has not returned.
func (l *look) hasLapsed(c *call, i *instances.Instance) bool {
	return c.plan.restarts[i.Name] && !slices.Contains(l.table.Select(l.now, &c.selector), i)
}

// whyWaitLocked returns why a call waits for an instance that it has selected, or an empty reason.
func (s *Service) whyWaitLocked(c *call, l *look, selected *instances.Instance) api.WaitReason {
	switch i := l.table.Current(selected); {
	case !l.mayWait:
		return ""
	case l.returning[i.Name] != nil:
		return api.WaitRestart
	case l.hasLapsed(c, i):
		return ""
	case i.NeedsCurrentList(l.now) && !l.isConfirmed():
		if s.awaitsLocked(c, i) { // the query does not add to this wait
			return api.WaitJoin
		}
		return api.WaitCurrentList
	case s.awaitsLocked(c, i):
		return api.WaitJoin
	case l.hasJoined(selected) && i.IsLiving(l.now) && !hasMethod(i.Member, c.call.Request.Method):
		return api.WaitHandler
	default:
		return ""
	}
}

// wait is the present reason for which a call waits for an instance.
type wait struct {
	reason   api.WaitReason
	instance string
}

// noteWaits ends the waits that the last look has begun, and begins others.
func (c *call) noteWaits(now time.Time, waits []wait) {
	p := c.plan
	for _, w := range p.waits {
		c.waits.Add(w.reason, w.instance, now.Sub(p.lookedAt))
	}
	p.waits = waits
	p.lookedAt = now
}

// awaitsLocked reports whether the present batch waits for an instance to join.
func (s *Service) awaitsLocked(c *call, i *instances.Instance) bool {
	require := c.selector.Require
	return require.Awaits(time.Now(), i) && !s.yieldsLocked(c, i) &&
		(require == instances.RequireAll || !s.waits.IsInVain(c.plan.began, i, c.plan.timeout))
}

// yieldsLocked reports whether a rolling call gives up on a missing instance, because that wait is all that keeps the
// next call from the healthy instances. A sidecar that restarts is still worth the wait.
func (s *Service) yieldsLocked(c *call, i *instances.Instance) bool {
	return c.caller.HasQueue != nil && c.caller.HasQueue() && i.AwayFor(time.Now()) > restart.Return &&
		!s.hasLivingLaterLocked(c)
}

// hasLivingLaterLocked reports whether a later batch of a call has an instance that can be reached.
func (s *Service) hasLivingLaterLocked(c *call) bool {
	now := time.Now()
	table := s.Instances()
	isLiving := func(selected *instances.Instance) bool { return table.Current(selected).IsLiving(now) }
	return slices.ContainsFunc(c.plan.later, isLiving)
}
