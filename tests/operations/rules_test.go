package operations

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
)

const (
	// allowance is the time that the caller may need to learn of a change.
	allowance = 2 * time.Second
	// settleTime is the time after which the member list is right again, also after a partition.
	settleTime = 40 * time.Second
	// atOnce is the longest time that counts as no wait.
	atOnce = time.Second
)

// A rule returns what is wrong with the last of some calls, or an empty string.
type rule func(w *world, c *call, earlier []*call) string

var rules = []rule{
	(*world).executedIsTrue, (*world).nothingIsOverlooked, (*world).nothingFailsInVain,
	(*world).healthyInstancesDoNotWait, (*world).onlyTheFirstCallWaits, (*world).missesAreRecovered,
	(*world).onlyTheWorkloadIsCalled, (*world).noMemberIsHidden, (*world).timeIsNoEvidence,
}

// check reports the first call that breaks each rule.
func (w *world) check(calls []*call) {
	if len(calls) == 0 {
		w.t.Error("no call was made")
	}
	w.checkRecoveries(calls)
	for _, r := range rules {
		for n, c := range calls {
			if wrong := r(w, c, calls[:n]); wrong != "" {
				w.t.Errorf("%s: call %s from %v to %v, %s", wrong, c.body, c.began.Sub(w.began), c.ended.Sub(w.began), c)
				break
			}
		}
	}
}

func (c *call) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "require %s, rolling: %t, outcome %s %s", c.require, c.isRolling, c.Outcome, c.Snapshot.Incomplete)
	for _, v := range slices.Concat(c.Verdicts, c.Extra) {
		fmt.Fprintf(&text, "\n%s: %s, %s, %s, excused: %t; %s", v.Name, v.Verdict, v.Executed, v.State, v.Excused, v.Reason)
	}
	return text.String()
}

// resultOf returns the result of an instance, or nil. One without a sidecar has its address as its name.
func (c *call) resultOf(i *instance) *client.NodeVerdict {
	for _, v := range slices.Concat(c.Verdicts, c.Extra) {
		if v.Name == i.Name || v.Name == i.Address() {
			return &v
		}
	}
	return nil
}

func (c *call) selects(i *instance) bool { return strings.HasPrefix(i.Name, c.workload) }

// selected returns the instances that a call is for.
func (w *world) selected(c *call) []*instance {
	return slices.DeleteFunc(slices.Clone(w.instances), func(i *instance) bool { return !c.selects(i) })
}

func (w *world) onlyTheWorkloadIsCalled(c *call, _ []*call) string {
	for _, i := range w.instances {
		if !c.selects(i) && (len(i.runsOf(c.body)) > 0 || c.resultOf(i) != nil) {
			return i.Name + " belongs to another workload"
		}
	}
	return ""
}

func (w *world) executedIsTrue(c *call, _ []*call) string {
	for _, i := range w.instances {
		runs, v := len(i.runsOf(c.body)), c.resultOf(i)
		if runs > 1 || v != nil && v.Executed != client.Maybe && (runs == 1) != (v.Executed == client.Yes) {
			return fmt.Sprintf("%s ran it %d times", i.Name, runs)
		}
		if v != nil && v.Executed != client.No && v.Stage == "not_sent" {
			return i.Name + " may have run it although it was not sent"
		}
	}
	return ""
}

// An instance that did not run the call, whose application keeps running, and that a complete list names, has a
// result. If it serves during the whole call, the call does not succeed.
func (w *world) nothingIsOverlooked(c *call, _ []*call) string {
	for _, i := range w.selected(c) {
		if !w.source.isComplete() || len(i.runsOf(c.body)) > 0 {
			continue
		}
		known := c.began.Add(-allowance)
		if !w.onKubernetes() && !i.now().hasSidecar {
			known = c.began.Add(-ttl * 5 / 4) // only the next query can reveal it
		}
		// A pod that has neither served nor had a sidecar is still being created.
		isNamed := func(f facts) bool { return f.runs && f.listed && !f.terminating && (f.hasSidecar || f.hasServed) }
		switch {
		case !i.always(known, c.ended, isNamed):
		case c.resultOf(i) == nil:
			return i.Name + " has no result"
		case c.Outcome == client.OutcomeAll && i.always(known, c.ended, func(f facts) bool { return f.serves }):
			return "it succeeded without " + i.Name
		}
	}
	return ""
}

// With any source, an instance counts until there is evidence of its end, however long its sidecar is away. So a call
// without options does not succeed without one whose application runs, and that has had a sidecar. Here the only
// evidence about a running application is that it terminates, or that a complete list has dropped it.
func (w *world) timeIsNoEvidence(c *call, _ []*call) string {
	if c.require != "members" || c.Outcome != client.OutcomeAll {
		return ""
	}
	counts := func(f facts) bool {
		return f.runs && f.hasSidecar && !f.terminating && (f.listed || !w.source.isComplete())
	}
	for _, i := range w.selected(c) {
		if len(i.runsOf(c.body)) == 0 && i.always(c.began.Add(-allowance), c.ended, counts) {
			return "it succeeded without " + i.Name
		}
	}
	return ""
}

// With any source and rule, a call that succeeds has a result for each member whose sidecar has not left.
func (w *world) noMemberIsHidden(c *call, _ []*call) string {
	isMember := func(f facts) bool { return f.hasSidecar && !f.hasLeft && (f.listed || !w.source.isComplete()) }
	for _, i := range w.selected(c) {
		v := c.resultOf(i)
		switch {
		case c.Outcome != client.OutcomeAll, len(i.runsOf(c.body)) > 0, i.isForgotten(c):
		case v != nil && (v.Excused || v.Extra): // nothingIsOverlooked judges whether it counts
		case i.always(c.began.Add(-allowance), c.ended, func(f facts) bool { return isMember(f) && !f.terminating }):
			return "it hides " + i.Name
		}
	}
	return ""
}

func (i *instance) isForgotten(c *call) bool {
	return i.sometime(c.began, c.ended, func(f facts) bool { return f.isForgotten })
}

func isCallable(f facts) bool { return f.callable }

// With the rule serving, a call that all serving instances ran succeeds, unless the source still presents a stopped
// instance as serving.
func (w *world) nothingFailsInVain(c *call, _ []*call) string {
	if c.require != "serving" || c.Outcome == client.OutcomeAll {
		return ""
	}
	since := c.began.Add(-allowance)
	for _, i := range w.selected(c) {
		hasSucceeded := len(i.runsOf(c.body)) > 0 && i.always(since, c.ended, isCallable)
		mayCount := i.sometime(since, c.ended, func(f facts) bool { return f.serves || f.ready })
		if !hasSucceeded && (mayCount || !i.isUnchanged(since, c.ended) && !w.onKubernetes()) {
			return ""
		}
	}
	return "it failed although all serving instances ran it"
}

// Instances that reply get the request without delay. A rolling call reaches them if the others are known to be
// missing.
func (w *world) healthyInstancesDoNotWait(c *call, _ []*call) string {
	settled := c.began.Add(-settleTime)
	isHealthy := func(i *instance) bool {
		return i.always(settled, c.ended, func(f facts) bool { return f.callable && f.runs })
	}
	mayStop := func(i *instance) bool {
		isMissing := i.isUnchanged(settled, c.ended) && !i.sometime(settled, c.ended, isCallable)
		return !isHealthy(i) && (!isMissing || !w.source.isComplete() || i.hasBrokenRoute(c))
	}
	if c.isRolling && slices.ContainsFunc(w.selected(c), mayStop) {
		return ""
	}
	for _, i := range w.selected(c) {
		if runs := i.runsOf(c.body); isHealthy(i) && (len(runs) == 0 || runs[0].Sub(c.began) > 2*atOnce) {
			return i.Name + " did not get the request in time"
		}
	}
	return ""
}

func (i *instance) hasBrokenRoute(c *call) bool {
	v := c.resultOf(i)
	return v != nil && v.Verdict == client.NoHandler
}

// While nothing changes, a call does not wait for an instance that an earlier call has missed.
func (w *world) onlyTheFirstCallWaits(c *call, earlier []*call) string {
	if c.ended.Sub(c.began) <= atOnce {
		return ""
	}
	var first *call
	for _, e := range earlier {
		if !e.isRolling {
			first = e
		}
	}
	if first == nil {
		return ""
	}
	for _, i := range w.instances {
		isNews := first.resultOf(i) == nil && c.resultOf(i) != nil
		if isNews || !i.isUnchanged(first.began.Add(-w.lagAfterChange(i, c)), c.ended) {
			return ""
		}
	}
	return "it waited again"
}

// lagAfterChange returns the time that the member list needs to follow the last change of an instance before a call.
func (w *world) lagAfterChange(i *instance, c *call) time.Duration {
	if i.always(c.began, c.began, isCallable) {
		return settleTime
	}
	return 20 * time.Second // until several failed nodes are down
}
