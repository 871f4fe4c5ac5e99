package rpc

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/starlingmesh/starling/internal/batch"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A cast can overtake an earlier one that is larger, or that is sent again over another path. So casts have ascending numbers, and each one
// names the previous cast to the same node while that is still open. The target restores the order (M10).

// caster is a node that sends casts to this one.
type caster struct {
	last  uint64       // the number of its last cast that had its turn
	at    time.Time    // when that was
	early []*earlyCast // ascending
}

// earlyCast is a cast that may have to wait for an earlier one.
type earlyCast struct {
	*protocol.Dispatch
	number, after uint64
}

// casterFor is the time for which an idle caster is remembered at least. It is longer than the timeout of a cast.
const casterFor = time.Minute

// numberCast adds the numbers to a cast of this node.
func (s *Service) numberCast(c *call) {
	target := c.call.Select.IDs[0]
	c.set(castKey, strconv.FormatUint(c.ref, 10))
	if after := s.lastCasts[target]; after != 0 {
		c.set(afterKey, strconv.FormatUint(after, 10))
		if before := s.calls[after]; before != nil && before.messages() > 1 {
			c.set(afterCountKey, strconv.Itoa(before.messages()))
		}
	}
	s.lastCasts[target] = c.ref
}

// orderCast executes a cast when it has its turn. It returns false for other requests.
func (s *Service) orderCast(d *protocol.Dispatch) bool {
	number := numberAttribute(&d.Request, castKey)
	if number == 0 || d.Request.Mode != protocol.ModeCast {
		return false
	}
	c := earlyCast{new(*d), number, numberAttribute(&d.Request, afterKey)}
	if s.cfg.Permit.CallFrom(d.From.Name, d.Direct, d.Request.Method) != nil && !d.Direct { // it must not use up the numbers of the named node
		return false
	}
	from := s.casterOf(d)
	if n := numberAttribute(&d.Request, droppedKey); n > 0 {
		s.miss(d.Request.Method, uint64(gapOf(n)))
	}
	if c.number <= from.last {
		n := batch.Messages(d.Request.Count)
		s.miss(d.Request.Method, uint64(n))
		s.submitResults(d.ID, notExecuted(protocol.Rejected, "the cast arrived after a later one"), n)
		return true
	}
	i, _ := slices.BinarySearchFunc(from.early, c.number, func(e *earlyCast, n uint64) int { return cmp.Compare(e.number, n) })
	from.early, s.earlyCasts[d.ID] = slices.Insert(from.early, i, &c), &c
	if c.after <= from.last {
		s.executeCasts(from, c.number)
	}
	return true
}

func (s *Service) casterOf(d *protocol.Dispatch) *caster {
	if from := s.casters[d.From.ID]; from != nil {
		return from
	}
	now := time.Now()
	if len(s.casters) >= s.sweepAt {
		maps.DeleteFunc(s.casters, func(_ peer.ID, c *caster) bool { return len(c.early) == 0 && now.Sub(c.at) > casterFor })
		s.sweepAt = 2 * len(s.casters)
	}
	s.casters[d.From.ID] = &caster{at: now}
	return s.casters[d.From.ID]
}

// skipCasts executes a cast that cannot wait any longer for the previous one.
func (s *Service) skipCasts(c *earlyCast) {
	s.miss(c.Request.Method, min(max(numberAttribute(&c.Request, afterCountKey), 1), batch.MaxCount))
	s.executeCasts(s.casters[c.From.ID], c.number)
}

// executeCasts executes the casts up to a number, and those that have waited for them.
func (s *Service) executeCasts(from *caster, upTo uint64) {
	n := 0
	for ; n < len(from.early) && (from.early[n].number <= upTo || from.early[n].after <= from.last); n++ {
		c := from.early[n]
		from.last = c.number
		delete(s.earlyCasts, c.ID)
		s.execute(c.Dispatch)
	}
	from.early, from.at = slices.Delete(from.early, 0, n), time.Now()
}
