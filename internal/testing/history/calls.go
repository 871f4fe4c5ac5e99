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
	// An instance that becomes a member during the call has the place of its address, which comes before all names.
	// That can be a new one, or any other if the caller is new.
	isNew := func(node string) bool { return c.had(node, call.Begin-knownTime, call.End, Started) }
	mayBeMissing := func(node string) bool { return node != call.Node && (isNew(node) || isNew(call.Node)) }
	for missing := range 1 << len(results) { // bit i stands for result i
		var first, rest []client.NodeVerdict
		for i, v := range results {
			if missing&(1<<i) != 0 && mayBeMissing(v.Name) {
				first = append(first, v)
			} else {
				rest = append(rest, v)
			}
		}
		if c.wrongBatch(call, append(first, rest...)) == "" {
			return
		}
	}
	c.violate(wrong, call)
}

func isOmitted(v client.NodeVerdict) bool {
	return v.Verdict == client.NotAttempted && v.Executed == client.No
}

// wrongBatch returns the violation in the results of a rolling call, which are in the order of their batches.
func (c *checker) wrongBatch(call Event, results []client.NodeVerdict) string {
	failures, stopped := 0, false
	for i, v := range results {
		stopped = stopped || i%call.Batch == 0 && failures >= call.Failures
		if stopped && !isOmitted(v) {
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
