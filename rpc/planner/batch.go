package planner

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/instances"
)

// selectInstances selects the instances of a plan, and starts its first batch.
func (t *step) selectInstances(c *Call) {
	p, halfTime := c.plan, c.Started.Add(c.Timeout/2)
	mayWait := t.Now.Before(halfTime) && t.isReached == nil && !p.isDisplaced
	if t.Table.List.Starting && c.Selector.IDs == nil && mayWait {
		t.lookAgain(c, halfTime) // the first list is probably on its way
		return
	}
	c.Waits.Add(api.WaitFirstList, "", t.Now.Sub(c.Started))
	c.Table = t.Table
	c.noteList()
	c.leftOut = t.leftOut.Of(t.Now, c.Table, &c.Selector)
	p.answered = map[string]bool{}
	p.restarts = map[string]bool{}
	p.selected = t.Table.Select(t.Now, &c.Selector)
	t.addReturning(c)
	p.later = p.selected
	c.Targets = len(p.selected)
	if r := c.Rolling; r != nil && r.IsPercent {
		p.size = max(c.Targets*r.Size/100, 1)
	} else if r != nil {
		p.size = r.Size
	}
	t.add(Selected{c.Ref})
	t.startBatch(c)
}

// addReturning also selects the instances whose sidecars restart. Without a complete list, one that has left is no
// target, and its successor may not serve the method yet.
func (t *step) addReturning(c *Call) {
	p, returning := c.plan, c.returning(t.Situation)
	if returning == nil {
		return
	}
	matches := t.Table.Matcher(t.Now, &c.Selector)
	selects := t.Table.Selects(t.Now, &c.Selector)
	for _, name := range slices.Sorted(maps.Keys(returning)) {
		if i := t.Table.Current(returning[name]); matches(returning[name]) && !selects(i) {
			p.selected = append(p.selected, i)
			p.restarts[name] = true
		}
	}
}

// startBatch begins the next batch.
func (t *step) startBatch(c *Call) {
	p := c.plan
	p.phase = calling
	size := min(cmp.Or(p.size, len(p.later)), len(p.later))
	if size < len(p.later) {
		p.later = t.Table.MissingLast(t.Now, p.later, c.IsFollowed)
	}
	p.open = p.later[:size:size]
	p.later = p.later[size:]
	p.began = t.Now
	p.timeout = c.Timeout
	if !c.End.IsZero() {
		p.timeout = min(p.timeout, max(c.End.Sub(t.Now), time.Nanosecond))
	}
	p.deadline = p.began.Add(p.timeout - api.Margin(p.timeout))
	t.continueBatch(c)
}

// endBatch ends the call, or begins the pause before the next batch.
func (t *step) endBatch(c *Call) {
	p := c.plan
	p.longest = max(p.longest, t.Now.Sub(p.began), batchTimeMin)
	mayRun := func(selected *instances.Instance) bool {
		i := t.Table.Current(selected)
		return !i.IsMissing(t.Now) || t.awaitsJoin(c, i)
	}
	switch {
	case len(p.later) == 0:
		t.stop(c, "")
	case len(p.failed) >= c.Rolling.FailuresMax:
		why := "it failed on " + p.failed[0]
		if len(p.failed) > 1 {
			why += fmt.Sprintf(" and %d more", len(p.failed)-1)
		}
		t.stop(c, why)
	case !slices.ContainsFunc(p.later, mayRun):
		p.size = 0 // the rest only gets its results, which needs no pauses
		t.startBatch(c)
	case !c.End.IsZero() && c.End.Sub(t.Now) < c.Rolling.Pause+p.longest:
		t.stop(c, "the time until its deadline is too short for another batch")
	default:
		p.phase = pausing
		t.wakeAt(c, t.Now.Add(c.Rolling.Pause))
	}
}

// HasLater reports whether a call has batches that have not begun.
func (c *Call) HasLater() bool { return c.plan != nil && len(c.plan.later) > 0 }

// HasLivingLater reports whether such a batch has an instance that can be reached.
func (c *Call) HasLivingLater(s *Situation) bool {
	isLiving := func(selected *instances.Instance) bool { return s.Table.Current(selected).IsLiving(s.Now) }
	return c.HasLater() && slices.ContainsFunc(c.plan.later, isLiving)
}

// stop gives the remaining instances their results, and ends the call.
func (t *step) stop(c *Call, why string) {
	p, what := c.plan, "call"
	if c.Rolling != nil {
		what = "rolling call"
	}
	for _, selected := range slices.Concat(p.open, p.later) {
		if i := t.Table.Current(selected); !p.answered[i.Name] {
			p.answered[i.Name] = true
			t.report(c, c.notSent(t.Now, i, protocol.NotAttempted, "the "+what+" has stopped: "+why))
		}
	}
	if c.Rolling != nil && p.phase != selecting {
		t.listNewcomers(c)
	}
	if !t.sendGaps(c) {
		t.finish(c, false)
	}
}

// listNewcomers gives extra results to the members that would be targets of a rolling call now.
func (t *step) listNewcomers(c *Call) {
	for _, i := range t.Table.Select(t.Now, &c.Selector) {
		if !i.IsLiving(t.Now) || c.plan.answered[i.Name] {
			continue
		}
		v := c.notSent(t.Now, i, protocol.NotAttempted, "the node joined after the start of the rolling call")
		v.Elapsed = 0
		v.Extra = true
		t.report(c, v)
		// A new instance may have read old data, but it has not served during the whole call. One that was only
		// disconnected has.
		isNew := c.Table.Roster.Get(i.Member.Entry.ID) == nil
		if c.Selector.Require != instances.RequireServing || !isNew {
			c.Incomplete = cmp.Or(c.Incomplete, "nodes joined after the start of the rolling call, and were not called")
		}
	}
}

func (t *step) finish(c *Call, isRefused bool) {
	t.endWaiting(c)
	c.plan.phase = finished
	t.timers.Set(&c.plan.timer, time.Time{})
	t.add(Finished{c.Ref, isRefused})
}
