package page

import (
	"slices"
	"time"
)

// A caller with the option `retry` sends a new request for each attempt, and merges the results. The user has made one
// call, so this file merges them in the same way.
//
// No field of a request names its earlier attempt. But a retry has the same method and payload, asks only nodes whose
// handler did not run, and keeps the deadline of the first attempt. So its timeout is shorter by at least the pause
// before it. An independent call has a whole timeout again.

const (
	// retryPauseMin is below the shortest pause that a library or a command makes before a retry.
	retryPauseMin = 5 * time.Millisecond
	// deadlineJitter is how much the deadlines of two attempts can differ, because requests reach the sidecar late.
	deadlineJitter = time.Second
)

// request describes an attempt.
type request struct {
	payload uint64 // a hash
	start   time.Time
	timeout time.Duration
}

func (r request) deadline() time.Time { return r.start.Add(r.timeout) }

// isRetryOf reports whether a call that has just ended is the next attempt of an earlier one.
func (c *call) isRetryOf(earlier *call) bool {
	this, last := c.request, earlier.request
	if c.Method != earlier.Method || c.Kind != earlier.Kind || this.payload != last.payload {
		return false
	}
	keepsDeadline := this.timeout <= last.timeout-retryPauseMin &&
		this.deadline().Sub(last.deadline()).Abs() < deadlineJitter
	if !keepsDeadline || this.start.Before(earlier.end) || c.Error != "" {
		return false
	}
	open := map[string]bool{}
	for _, r := range earlier.Results {
		open[r.Name] = open[r.Name] || (r.failsCall() && r.Executed == "no")
	}
	return !slices.ContainsFunc(c.Results, func(r result) bool { return !r.Extra && !open[r.Name] })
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

// continueFrom makes a retry stand for the whole call. dropped has the nodes that discovery no longer lists.
func (c *call) continueFrom(earlier *call, dropped []string) {
	asked := map[string]bool{}
	for _, r := range c.Results {
		asked[r.Name] = true
	}
	for _, r := range earlier.Results {
		if !asked[r.Name] {
			r.Excused = r.Excused || slices.Contains(dropped, r.Name)
			c.Results = append(c.Results, r)
		}
	}
	c.key, c.ID, c.Trace = earlier.key, earlier.ID, earlier.Trace
	c.Start, c.Targets, c.Retries = earlier.Start, earlier.Targets, earlier.Retries+1
	c.Millis = millis(c.end.Sub(time.UnixMilli(c.Start)))
	c.minReplies, c.expect, c.incomplete = earlier.minReplies, earlier.expect, earlier.incomplete
	if earlier.Outcome != "" {
		c.deriveOutcome()
	}
}
