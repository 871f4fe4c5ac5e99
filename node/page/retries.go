package page

import (
	"hash/maphash"
	"slices"
	"time"

	"github.com/starlingmesh/starling/rpc"
)

// A caller with the option `retry` sends a new request for each attempt, all with one retry_id, and merges the results.
// The user has made one call, so this file merges them in the same way.

var retrySeed = maphash.MakeSeed()

// retryIDOf returns a hash of the retry_id, whose length has no limit of its own, or 0 if there is none.
func retryIDOf(s *rpc.Step) uint64 {
	if s.Retry.ID == "" {
		return 0
	}
	return maphash.String(retrySeed, s.Retry.ID)
}

// isRetryOf reports whether a call that has just ended is the next attempt of an earlier one.
func (c *call) isRetryOf(earlier *call) bool {
	return c.retryID != 0 && c.retryID == earlier.retryID && c.Method == earlier.Method
}

// takeRetriedBy removes and returns the failed call that a call has retried, or returns nil. The retry takes over its
// memory.
func (r *Recorder) takeRetriedBy(retry *call) *call {
	i := slices.IndexFunc(r.ended[1], retry.isRetryOf)
	if i < 0 {
		return nil
	}
	earlier := r.ended[1][i]
	r.ended[1] = slices.Delete(r.ended[1], i, i+1)
	r.bytes -= earlier.bytes
	if more := earlier.bytes - retry.bytes; more > 0 {
		retry.bytes += more
		r.bytes += more
	}
	return earlier
}

// continueFrom makes a retry stand for the whole call. last is its last step.
func (c *call) continueFrom(earlier *call, last *rpc.Step) {
	c.key, c.Start, c.Retries = earlier.key, earlier.Start, earlier.Retries+1
	c.Millis = millis(c.end.Sub(time.UnixMilli(c.Start)))
	if !last.Retry.IsPartial {
		return
	}
	asked := map[string]bool{}
	for _, r := range c.Results {
		asked[r.Name] = true
	}
	for _, r := range earlier.Results {
		if !asked[r.Name] {
			r.Excused = r.Excused || slices.Contains(last.Dropped, r.Name)
			c.Results = append(c.Results, r)
		}
	}
	c.Error = earlier.Error // if this attempt was refused, the caller keeps the results that it has
	c.ID, c.Trace, c.Targets = earlier.ID, earlier.Trace, earlier.Targets
	c.LeftOut, c.LeftOutCount = earlier.LeftOut, earlier.LeftOutCount
	c.minReplies, c.expect, c.incomplete = earlier.minReplies, earlier.expect, earlier.incomplete
	c.deriveOutcome()
}
