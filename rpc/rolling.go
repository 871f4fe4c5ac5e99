package rpc

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/internal/members"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// A rolling call is one call for its application and for observers, and one call of the overlay for each batch. So the targets need not
// know it. Its targets are selected once, and each is in one batch, so that no node gets the request twice.

const (
	// RollingMax is the maximum of Rolling.total_timeout.
	RollingMax = 24 * time.Hour
	// batchTimeMin is the least time that must be left for a batch to begin.
	batchTimeMin = 20 * time.Millisecond
)

// rolling is the progress of a rolling call. Service.mu guards it.
type rolling struct {
	size        int // of a batch
	pause       time.Duration
	failuresMax int
	end         time.Time         // of the whole call; zero: none
	selector    protocol.Selector // of the application

	targets  []peer.ID // sorted by name
	next     int       // index of the first target whose batch has not begun
	batch    []peer.ID // the targets of the batch that runs; nil between batches
	began    time.Time // of the latest batch
	longest  time.Duration
	failed   []peer.ID
	canceled bool
	timer    *time.Timer // of the latest pause
}

// newRolling checks the options of a rolling call, and selects its targets.
func newRolling(r *starlingv1.MulticallRequest, l *members.List, sel protocol.Selector) (*rolling, *api.Error) {
	o := r.GetRolling()
	if r.GetMinReplies() > 0 {
		return nil, api.Errorf(api.BadRequest, "min_replies and rolling exclude each other")
	}
	number, percent := strings.CutSuffix(o.GetBatch(), "%")
	size, wrong := strconv.Atoi(number)
	if wrong != nil || size < 1 || percent && size > 100 {
		return nil, api.Errorf(api.BadRequest, `rolling.batch is %.40q; write a number of nodes such as "2", or a share from "1%%" to "100%%"`, o.GetBatch())
	}
	roll := &rolling{failuresMax: int(max(o.GetMaxFailures(), 1)), selector: sel, targets: l.Targets(&sel)}
	if percent {
		size = max(len(roll.targets)*size/100, 1)
	}
	roll.size = min(size, protocol.MaxSelectIDs)
	var err *api.Error
	if d, wrong := time.ParseDuration(o.GetPause()); wrong != nil || d != 0 {
		if roll.pause, err = api.Duration("rolling.pause", o.GetPause(), 0, MaxTimeout); err != nil {
			return nil, err
		}
	}
	total, err := api.Duration("rolling.total_timeout", o.GetTotalTimeout(), 0, RollingMax)
	if total > 0 {
		roll.end = time.Now().Add(total)
	}
	return roll, err
}

// limit makes the whole call end at a time, unless it ends earlier.
func (r *rolling) limit(end time.Time) {
	if r.end.IsZero() || end.Before(r.end) {
		r.end = end
	}
}

func (r *rolling) stopTimer() {
	if r != nil && r.timer != nil {
		r.timer.Stop()
	}
}

// count notes the result of a target. With several applications, a node has several results and fails once.
func (r *rolling) count(node peer.ID, nv *starlingv1.NodeVerdict) {
	if nv.GetVerdict() != protocol.Replied.String() && len(r.failed) < r.failuresMax && !slices.Contains(r.failed, node) {
		r.failed = append(r.failed, node)
	}
}

// startRolling reports the targets, and starts the first batch.
func (s *Service) startRolling(c *call) {
	c.targets = len(c.rolling.targets)
	c.summary.Asked = uint32(c.targets)
	if c.observed {
		s.observe(c.step(CallStarted))
	}
	s.startBatch(c)
}

// startBatch gives the next batch to the overlay.
func (s *Service) startBatch(c *call) {
	r := c.rolling
	from := r.next
	r.next = min(from+r.size, len(r.targets))
	r.batch, r.began = r.targets[from:r.next:r.next], time.Now()
	timeout := c.timeout
	if !r.end.IsZero() {
		timeout = min(timeout, max(time.Until(r.end), time.Nanosecond))
	}
	batch := c.call
	batch.Ref, batch.Budget, batch.Select = c.ref, timeout-margin(timeout), protocol.Selector{IDs: slices.Clone(r.batch)}
	s.mesh.Submit(batch)
}

// batchStarted gives a result to the targets that the overlay no longer knows.
func (s *Service) batchStarted(c *call, known []*protocol.Member) {
	for _, id := range c.rolling.batch {
		if !slices.ContainsFunc(known, func(m *protocol.Member) bool { return m.Entry.ID == id }) {
			s.skip(c, id, false, "the node was no longer a member when its batch began")
		}
	}
}

// batchRefused ends a rolling call whose batch the overlay has not started.
func (s *Service) batchRefused(c *call, why string) {
	c.rolling.next -= len(c.rolling.batch)
	s.stopRolling(c, why)
}

// batchDone ends the call, or begins the pause before the next batch.
func (s *Service) batchDone(c *call) {
	r := c.rolling
	r.batch, r.longest = nil, max(r.longest, time.Since(r.began), batchTimeMin)
	switch {
	case r.next == len(r.targets), r.canceled:
		s.stopRolling(c, "the caller canceled it")
		return
	case len(r.failed) >= r.failuresMax:
		why := "it failed on " + s.targetName(c, &protocol.CallVerdict{Node: r.failed[0]})
		if len(r.failed) > 1 {
			why += fmt.Sprintf(" and %d more", len(r.failed)-1)
		}
		s.stopRolling(c, why)
		return
	case !r.end.IsZero() && time.Until(r.end) < r.pause+r.longest:
		s.stopRolling(c, "the time until its deadline is too short for another batch")
		return
	}
	delete(s.calls, c.ref) // the overlay can still know the previous batch
	s.lastRef++
	c.ref = s.lastRef
	s.calls[c.ref] = c
	if r.pause == 0 {
		s.startBatch(c)
		return
	}
	r.timer = time.AfterFunc(r.pause, func() {
		defer s.cfg.Panics.Recover()
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.calls[c.ref] == c && !r.canceled {
			s.startBatch(c)
		}
	})
}

// cancel cancels an open call. It ends later, because callers iterate over the calls of an application.
func (s *Service) cancel(c *call) {
	r := c.rolling
	c.canceled = true
	if r == nil || r.batch != nil {
		s.mesh.Submit(protocol.CancelCall{Ref: c.ref})
	} else if !r.canceled {
		r.stopTimer()
		r.timer = time.AfterFunc(0, func() {
			defer s.cfg.Panics.Recover()
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.calls[c.ref] == c {
				s.batchDone(c)
			}
		})
	}
	if r != nil {
		r.canceled = true
	}
}

// stopRolling gives the remaining targets their results, and ends the call. It also lists the members that would be targets now.
func (s *Service) stopRolling(c *call, why string) {
	r := c.rolling
	for _, id := range r.targets[r.next:] {
		s.skip(c, id, false, "the rolling call has stopped: "+why)
	}
	for _, m := range s.mesh.Roster().Members {
		id := m.Entry.ID
		if m.TakesPart() && r.selector.Match(m.Entry) && (!r.selector.NotSelf || id != c.roster.Self) && !slices.Contains(r.targets, id) {
			s.skip(c, id, true, "the node joined after the start of the rolling call")
			c.snapshot.Incomplete = cmp.Or(c.snapshot.GetIncomplete(), "nodes joined after the start of the rolling call, and were not called")
		}
	}
	s.finish(c, nil)
}

// skip gives a result to a node that the request was not sent to.
func (s *Service) skip(c *call, node peer.ID, extra bool, reason string) {
	s.callVerdict(&protocol.CallVerdict{
		Ref: c.ref, Node: node, Verdict: protocol.NotAttempted, Executed: protocol.ExecutedNo, Stage: protocol.StageNotSent, Reason: reason, Extra: extra,
	})
}
