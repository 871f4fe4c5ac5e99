package client

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// RetryIfNotExecuted makes Call and Multicall ask nodes again whose handler did not run, until the timeout. It never runs a handler
// twice for one call. Without this option nothing is repeated.
func RetryIfNotExecuted() CallOption { return func(o *callOptions) { o.retry = true } }

// repeat calls attempt until it returns false, or, without RetryIfNotExecuted, once. The pauses between attempts grow.
func (o *callOptions) repeat(ctx context.Context, attempt func() (again bool)) {
	end := time.Now().Add(o.timeout)
	for delay := reconnectMin; attempt() && o.retry && time.Until(end) > delay && pause(ctx, delay); delay = min(2*delay, reconnectMax) {
		o.timeout = time.Until(end)
	}
}

// notExecuted reports whether another attempt is safe and can have another result.
func notExecuted(v *NodeVerdict, err error) bool {
	if rejected, ok := errors.AsType[*Error](err); ok {
		return rejected.Code == "NO_OWNER" // the application that serves the method may be restarting
	}
	return err == nil && v.Executed == No
}

// notExecuted returns the IDs of the nodes on which no handler ran.
func (r *Results) notExecuted() []string {
	var nodes []string
	for _, v := range r.Verdicts {
		if v.NodeID == "" || v.Excused { // the sidecar has already waited for an instance that is no member
			continue
		}
		if !slices.ContainsFunc(r.Verdicts, func(other NodeVerdict) bool { return other.NodeID == v.NodeID && other.Executed != No }) {
			nodes = append(nodes, v.NodeID)
		}
	}
	return slices.Compact(nodes)
}

// replace replaces the results of the nodes that were asked again.
func (r *Results) replace(newer *Results) {
	asked := map[string]bool{}
	for _, v := range newer.Verdicts {
		asked[v.NodeID] = true
	}
	r.Verdicts = append(slices.DeleteFunc(r.Verdicts, func(v NodeVerdict) bool { return asked[v.NodeID] }), newer.Verdicts...)
	slices.SortStableFunc(r.Verdicts, func(a, b NodeVerdict) int { return strings.Compare(a.Name, b.Name) })
	s := Summary{Asked: r.Summary.Asked, Elapsed: r.Summary.Elapsed + newer.Summary.Elapsed}
	for _, v := range r.Verdicts {
		switch v.Executed {
		case Yes:
			s.ExecutedYes++
		case No:
			s.ExecutedNo++
		default:
			s.ExecutedMaybe++
		}
		if v.Verdict == Replied {
			s.Replied++
		}
	}
	r.Summary = s
	r.setOutcome("")
}

// retryMulticall asks the nodes again whose handler did not run.
func (c *Client) retryMulticall(ctx context.Context, o *callOptions, r *Results, request *starlingv1.MulticallRequest) {
	enough := request.GetMinReplies()
	o.repeat(ctx, func() bool {
		missing, replied := r.notExecuted(), uint32(r.Summary.Replied)
		if len(missing) == 0 || (enough > 0 && replied >= enough) {
			return false
		}
		before := request.GetTargets()
		request.Targets = &starlingv1.Selector{Nodes: missing, Applications: before.GetApplications(), Require: before.GetRequire()}
		request.MinReplies, request.Timeout = enough-min(enough, replied), o.timeout.String()
		newer, err := c.multicall(ctx, o, request)
		if err == nil {
			r.replace(newer)
		}
		return err == nil // the results so far are worth more than the error
	})
}
