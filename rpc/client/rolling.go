package client

import (
	"context"
	"strconv"
	"time"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// rollingMax is the maximum duration that the sidecar accepts for a whole rolling call.
const rollingMax = 24 * time.Hour

// Batch makes Multicall and MulticallStream a rolling call: they call n nodes at a time, in the order of their names, and stop after a
// batch in which a node did not reply. The remaining nodes get the verdict NotAttempted.
//
// Timeout applies to each batch, and the deadline of the context to the whole call. RetryIfNotExecuted has no effect.
func Batch(n int) CallOption { return func(o *callOptions) { o.rolling().Batch = strconv.Itoa(n) } }

// BatchPercent is like Batch, with a share of the targets from 1 to 100. It is rounded down, to at least one node.
func BatchPercent(percent int) CallOption {
	return func(o *callOptions) { o.rolling().Batch = strconv.Itoa(percent) + "%" }
}

// Pause makes a rolling call wait between two batches. It needs Batch or BatchPercent.
func Pause(d time.Duration) CallOption {
	return func(o *callOptions) { o.rolling().Pause = d.String() }
}

// MaxFailures makes a rolling call stop when n nodes have failed, instead of one. It needs Batch or BatchPercent.
func MaxFailures(n int) CallOption {
	return func(o *callOptions) { o.rolling().MaxFailures = uint32(max(n, 0)) }
}

func (o *callOptions) rolling() *starlingv1.Rolling {
	if o.multicall.Rolling == nil {
		o.multicall.Rolling = &starlingv1.Rolling{}
	}
	return o.multicall.GetRolling()
}

// limitRolling adapts the options of a multicall if it is a rolling call.
func (o *callOptions) limitRolling(ctx context.Context) {
	r := o.multicall.GetRolling()
	if r == nil {
		return
	}
	o.retry = false // a retry would call the nodes that the stop has protected
	o.timeout = 0   // it applies to each batch, and only the sidecar knows their number
	if end, ok := ctx.Deadline(); ok {
		r.TotalTimeout = min(max(time.Until(end), time.Millisecond), rollingMax).String()
	}
}
