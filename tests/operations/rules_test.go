package operations

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/tests/world"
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
type rule func(w *site, c *call, earlier []*call) string

var rules = []rule{
	(*site).executedIsTrue, (*site).nothingIsOverlooked, (*site).nothingFailsInVain,
	(*site).healthyInstancesDoNotWait, (*site).onlyTheFirstCallWaits, (*site).missesAreRecovered,
	(*site).onlyTheWorkloadIsCalled, (*site).noMemberIsHidden, (*site).timeIsNoEvidence,
}

// check reports the first call that breaks each rule.
func (w *site) check(calls []*call) {
	if len(calls) == 0 {
		w.t.Error("no call was made")
	}
	w.checkRecoveries(calls)
	for _, r := range rules {
		for n, c := range calls {
			if wrong := r(w, c, calls[:n]); wrong != "" {
				w.report(wrong, c)
				break
			}
		}
	}
}

func (w *site) report(wrong string, c *call) {
	w.t.Errorf("%s: call %s of %s from %v to %v, %s",
		wrong, c.body, cmp.Or(c.from, w.caller).Name, c.began.Sub(w.Began), c.ended.Sub(w.Began), c)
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
func (w *site) selected(c *call) []*instance {
	return slices.DeleteFunc(slices.Clone(w.Machines), func(i *instance) bool { return !c.selects(i) })
}

func (w *site) onlyTheWorkloadIsCalled(c *call, _ []*call) string {
	for _, i := range w.Machines {
		if !c.selects(i) && (len(i.RunsOf(c.body)) > 0 || c.resultOf(i) != nil) {
			return i.Name + " belongs to another workload"
		}
	}
	return ""
}

func (w *site) executedIsTrue(c *call, _ []*call) string {
	for _, i := range w.Machines {
		runs, v := len(i.RunsOf(c.body)), c.resultOf(i)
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
func (w *site) nothingIsOverlooked(c *call, _ []*call) string {
	for _, i := range w.selected(c) {
		if !w.Source.ListsAll() || len(i.RunsOf(c.body)) > 0 {
			continue
		}
		known := c.began.Add(-allowance)
		if !w.onKubernetes() && !i.HasHadSidecar() {
			known = c.began.Add(-ttl * 5 / 4) // only the next query can reveal it
		}
		// A pod that has neither served nor had a sidecar is still being created.
		isNamed := func(f *facts) bool { return f.Serves() && isListed(f) && (f.HasHadSidecar() || f.HasHadUsers) }
		switch {
		case !i.Always(known, c.ended, isNamed):
		case c.resultOf(i) == nil:
			return i.Name + " has no result"
		case c.Outcome == client.OutcomeAll && i.Always(known, c.ended, hasUsers):
			return "it succeeded without " + i.Name
		}
	}
	return ""
}

// With any source, an instance counts until there is evidence of its end, however long its sidecar is away. So a call
// without options does not succeed without one whose application runs, and that has had a sidecar. Here the only
// evidence about a running application is that it terminates, or that a complete list has dropped it.
func (w *site) timeIsNoEvidence(c *call, _ []*call) string {
	if c.require != "members" || c.Outcome != client.OutcomeAll {
		return ""
	}
	counts := func(f *facts) bool { return f.Serves() && w.isMember(f) }
	for _, i := range w.selected(c) {
		if len(i.RunsOf(c.body)) == 0 && i.Always(c.began.Add(-allowance), c.ended, counts) {
			return "it succeeded without " + i.Name
		}
	}
	return ""
}

// isMember reports whether an instance has had a sidecar, and a complete list still has it, not as terminating.
func (w *site) isMember(f *facts) bool {
	return f.HasHadSidecar() && (isListed(f) || !w.Source.ListsAll())
}

// With any source and rule, a call that succeeds has a result for each member whose sidecar has not left
// after its application.
func (w *site) noMemberIsHidden(c *call, _ []*call) string {
	for _, i := range w.selected(c) {
		v := c.resultOf(i)
		switch {
		case c.Outcome != client.OutcomeAll, len(i.RunsOf(c.body)) > 0, !i.At(c.ended).ForgottenAt.IsZero():
		case v != nil && (v.Excused || v.Extra): // nothingIsOverlooked judges whether it counts
		case i.Always(c.began.Add(-allowance), c.ended, func(f *facts) bool { return w.isMember(f) && !f.SaysEnd }):
			return "it hides " + i.Name
		}
	}
	return ""
}

// isCallable reports whether the sidecar runs, is connected, and has a route that works.
func isCallable(f *facts) bool { return f.Runs() && !f.IsStopping && f.Side == 0 && !f.HasBrokenRoute }

func works(f *facts) bool { return isCallable(f) && f.Serves() }

func isListed(f *facts) bool { return f.Listing == world.Ready || f.Listing == world.Unready }

func isReady(f *facts) bool { return f.Listing == world.Ready }

func hasUsers(f *facts) bool { return f.HasUsers }

// With the rule serving, a call that all serving instances ran succeeds, unless the source still presents a stopped
// instance as serving.
func (w *site) nothingFailsInVain(c *call, _ []*call) string {
	if c.require != "serving" || c.Outcome == client.OutcomeAll {
		return ""
	}
	since := c.began.Add(-allowance)
	for _, i := range w.selected(c) {
		hasSucceeded := len(i.RunsOf(c.body)) > 0 && i.Always(since, c.ended, isCallable)
		mayCount := i.Sometime(since, c.ended, func(f *facts) bool { return f.HasUsers || isReady(f) })
		if !hasSucceeded && (mayCount || !i.IsUnchanged(since, c.ended) && !w.onKubernetes()) {
			return ""
		}
	}
	return "it failed although all serving instances ran it"
}

// Instances that reply get the request without delay. A rolling call reaches them if the others are known to be
// missing.
func (w *site) healthyInstancesDoNotWait(c *call, _ []*call) string {
	settled := c.began.Add(-settleTime)
	isHealthy := func(i *instance) bool { return i.Always(settled, c.ended, works) }
	mayStop := func(i *instance) bool {
		isMissing := i.IsUnchanged(settled, c.ended) && !i.Sometime(settled, c.ended, isCallable)
		return !isHealthy(i) && (!isMissing || !w.Source.ListsAll() || c.findsNoHandler(i))
	}
	if c.isRolling && slices.ContainsFunc(w.selected(c), mayStop) {
		return ""
	}
	for _, i := range w.selected(c) {
		if runs := i.RunsOf(c.body); isHealthy(i) && (len(runs) == 0 || runs[0].At.Sub(c.began) > 2*atOnce) {
			return i.Name + " did not get the request in time"
		}
	}
	return ""
}

func (c *call) findsNoHandler(i *instance) bool {
	v := c.resultOf(i)
	return v != nil && v.Verdict == client.NoHandler
}

// While nothing changes, a call does not wait for an instance that an earlier call has missed.
func (w *site) onlyTheFirstCallWaits(c *call, earlier []*call) string {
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
	for _, i := range w.Machines {
		isNews := first.resultOf(i) == nil && c.resultOf(i) != nil
		if isNews || !i.IsUnchanged(first.began.Add(-w.lagAfterChange(i, c)), c.ended) {
			return ""
		}
	}
	return "it waited again"
}

// lagAfterChange returns the time that the member list needs to follow the last change of an instance before a call.
func (w *site) lagAfterChange(i *instance, c *call) time.Duration {
	if i.Always(c.began, c.began, isCallable) {
		return settleTime
	}
	return 20 * time.Second // until several failed nodes are down
}
