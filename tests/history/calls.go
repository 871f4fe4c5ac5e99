package history

import (
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
)

const (
	// knownTime is how long after it has joined a node must be a target of all calls.
	knownTime = 5 * time.Second
	// probationTime is how long a new member can be forgotten as soon as it does not respond.
	probationTime = 40 * time.Second
)

func (c *checker) checkCalls() {
	runs := map[string]map[string]Event{} // by call and node
	for _, e := range c.Of(Ran) {
		if first, twice := runs[e.Key][e.Node]; twice {
			c.violate("a call ran twice on a node", first, e)
		} else if runs[e.Key] == nil {
			runs[e.Key] = map[string]Event{}
		}
		runs[e.Key][e.Node] = e
	}
	for _, call := range c.Of(Called) {
		c.checkResults(call, runs[call.Key])
		if call.Outcome == Refused && len(runs[call.Key]) > 0 {
			c.violate("a refused call ran", call)
		}
		if call.Outcome == OK && call.Value != formOwner && !call.Incomplete {
			c.checkTargets(call)
		}
		if call.Outcome == OK && call.Batch > 0 {
			c.checkBatches(call)
		}
	}
}

func (c *checker) checkResults(call Event, runs map[string]Event) {
	seen := map[string]bool{}
	for _, v := range call.Results {
		run, ran := runs[v.Name]
		switch {
		case v.Name == "":
			c.violate("a result has no name", call)
		case v.NodeID != "" && seen[v.NodeID], seen[v.Name] && (!v.Extra || call.Batch > 0):
			c.violate("a node has two results", call)
		case v.Executed == client.No && ran && (!v.Extra || call.Batch > 0):
			c.violate("a call ran although its result is no", call, run)
		case v.Executed != client.No && v.Stage == "not_sent":
			c.violate("a request that was not sent may have run", call)
		case v.Executed == client.Yes && !ran:
			c.violate("a call did not run although its result is yes", call)
		case v.Verdict == client.Replied && v.Payload.String() != reply(call.Key, v.Name):
			c.violate("a result has the reply of another call or node", call)
		}
		seen[v.NodeID], seen[v.Name] = true, seen[v.Name] || !v.Extra
	}
}

// checkTargets checks that a call which looks complete has a result for each node that ran all the time.
func (c *checker) checkTargets(call Event) {
	for _, s := range c.faults {
		switch {
		case s.Kind != Started || s.End+knownTime+c.Slack > call.Begin || c.had(s.Node, s.Begin+1, call.End, Killed, Stopped):
		case slices.ContainsFunc(call.Results, func(v client.NodeVerdict) bool { return v.Name == s.Node }):
		case c.apart(call.Begin, call.End) && c.apart(s.Begin, s.End+probationTime):
		default:
			c.violate("a node has no result, and the call is not marked as incomplete", call, s)
		}
	}
}

// checkBatches checks that a rolling call omitted exactly the batches after the last allowed failure.
func (c *checker) checkBatches(call Event) {
	results := slices.DeleteFunc(slices.Clone(call.Results), func(v client.NodeVerdict) bool { return v.Extra })
	wrong := c.wrongBatch(call, results)
	if wrong == "" {
		return
	}
	// An instance has another place than that of its name while it is missing, or if it is so at some moment of the call.
	isNew := func(node string) bool { return c.had(node, call.Begin-knownTime, call.End, Started) }
	mayBeMissing := func(v client.NodeVerdict) bool {
		isAway := c.had(v.Name, call.Begin-awayMax-c.Slack, call.End, Killed, Stopped) || c.apart(call.Begin, call.End)
		isAddress := strings.Contains(v.Name, ":") // it has not been a member

		// It never returns, so it is missing for as long as the caller's list has it.
		isRemoved := c.had(v.Name, 0, call.End, Removed)
		return v.Name != call.Node && (isAway || isAddress || isRemoved || isNew(v.Name) || isNew(call.Node))
	}
	if c.hasRightOrder(call, nil, results, mayBeMissing) {
		return
	}
	// A sidecar that has announced its return has a place in a batch. If it is retired instead, it gets no result.
	for _, removed := range c.Of(Removed) {
		hasResult := slices.ContainsFunc(results, func(v client.NodeVerdict) bool { return v.Name == removed.Node })
		place := client.NodeVerdict{Name: removed.Node, Excused: true, Stage: client.NotSent}
		if !hasResult && c.had(removed.Node, call.Begin, call.End, Stopped) &&
			c.hasRightOrder(call, nil, append(slices.Clip(results), place), mayBeMissing) {
			return
		}
	}
	c.violate(wrong, call)
}

// hasRightOrder reports whether the rest of the results can follow the first ones without a violation. They keep their
// order, except for those that may move.
func (c *checker) hasRightOrder(
	call Event, first, rest []client.NodeVerdict, mayMove func(client.NodeVerdict) bool,
) bool {
	if c.wrongBatch(call, first) != "" {
		return false
	}
	nextFixed := slices.IndexFunc(rest, func(v client.NodeVerdict) bool { return !mayMove(v) })
	for i, v := range rest {
		others := slices.Delete(slices.Clone(rest), i, i+1)
		if (i == nextFixed || mayMove(v)) && c.hasRightOrder(call, append(slices.Clip(first), v), others, mayMove) {
			return true
		}
	}
	return len(rest) == 0
}

func isOmitted(v client.NodeVerdict) bool {
	return v.Verdict == client.NotAttempted && v.Executed == client.No
}

// wrongBatch returns the violation in the results of a rolling call, which are in the order of their batches.
func (c *checker) wrongBatch(call Event, results []client.NodeVerdict) string {
	failures, stopped := 0, false
	for i, v := range results {
		stopped = stopped || i%call.Batch == 0 && failures >= call.Failures
		if stopped && !isOmitted(v) && v.Stage != client.NotSent { // missing instances get their results together
			return "a batch began after the stop"
		}
		if !stopped && isOmitted(v) && strings.Contains(v.Reason, "has stopped") && !c.had(call.Node, call.Begin, call.End, Stopped) {
			return "a rolling call stopped too early"
		}
		if !v.OK() && !v.Excused {
			failures++
		}
	}
	return ""
}
