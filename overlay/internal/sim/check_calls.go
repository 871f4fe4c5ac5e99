package sim

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// callChecks checks the invariants of calls: M1 to M6 and M8.
type callChecks struct {
	world *World
	open  []int // number of open calls, by Node.Index
}

// lateBy is the maximum time after its deadline in which a call ends.
const lateBy = 5 * time.Millisecond

// mustHaveEnded checks M2: a call ends at its deadline. Paused and slow nodes have more time.
func (c *callChecks) mustHaveEnded(call *Call) {
	n := call.By
	switch {
	case call.Done || call.Refused != "" || !n.Living():
	case n.state == paused || len(n.inbox) > 0 || n.freeAt > c.world.now || n.resumed+lateBy > c.world.now:
		c.world.After(20*time.Millisecond, func() { c.mustHaveEnded(call) })
	default:
		c.world.Fail("M2: call %d of %v has not ended %v after its deadline; there is no result for %v", call.ref, n, c.world.now-call.deadline, call.missing())
	}
}

// find returns the call with a reference, or nil.
func (c *callChecks) find(n *Node, ref uint64) *Call {
	if ref == 0 || ref > uint64(len(c.world.apps.calls)) || c.world.apps.calls[ref-1].By != n {
		c.world.Fail("M1: %v reports about call %d, which it did not start", n, ref)
		return nil
	}
	return c.world.apps.calls[ref-1]
}

func (c *callChecks) started(n *Node, o protocol.CallStarted) {
	call := c.find(n, o.Ref)
	if call == nil {
		return
	}
	if call.started {
		c.world.Fail("M1: call %d of %v starts twice", o.Ref, n)
	}
	// The timeout begins when the node processes the call. Its clock can be slow.
	call.started, call.deadline = true, c.world.now+call.budget+call.budget/1e6*driftMax
	c.world.at(call.deadline+lateBy, func() { c.mustHaveEnded(call) })
	for _, m := range o.Targets {
		if _, twice := call.Targets[m.Entry.ID]; twice {
			c.world.Fail("M1: call %d of %v has the target %s twice", o.Ref, n, m.Entry.Name)
		}
		call.Targets[m.Entry.ID] = nil
	}
	if c.open[n.Index]++; c.open[n.Index] > c.world.cfg.Core.Calls.Caller.OpenMax {
		c.world.Fail("M8: %v has %d open calls", n, c.open[n.Index])
	}
}

func (c *callChecks) refused(n *Node, o protocol.CallRefused) {
	call := c.find(n, o.Ref)
	if call == nil {
		return
	}
	call.Refused = o.Why
	if o.Why == protocol.WhyLeaving {
		return
	}
	c.world.Report.Faults["call refused at the bound"]++
	if c.open[n.Index] < c.world.cfg.Core.Calls.Caller.OpenMax {
		c.world.Fail("M8: %v refuses a call although it has only %d open calls", n, c.open[n.Index])
	}
}

// verdict checks that each target has one result (M1), and that the execution (M3) and the reply (M5) in it are correct.
func (c *callChecks) verdict(n *Node, v protocol.CallVerdict) {
	call := c.find(n, v.Ref)
	if call == nil {
		return
	}
	w, node := c.world, c.world.checks.byID[v.Node]
	w.Report.Verdicts[v.Verdict.String()+" / "+v.Executed.String()]++
	last, isTarget := call.Targets[v.Node]
	if v.Extra {
		call.Extra++
		if isTarget {
			w.Fail("M1: call %d of %v: %v is a target, but its result is marked as extra", v.Ref, n, node)
		}
		return
	}
	if !isTarget || last != nil {
		w.Fail("M1: call %d of %v: %v has a result (%v), but it is no target or already had one", v.Ref, n, node, v.Verdict)
		return
	}
	call.Targets[v.Node] = &v
	if w.lied {
		return // results are not signed
	}
	r := call.runs[v.Node]
	hasRun := r != nil && r.begun
	if v.Executed == protocol.ExecutedNo && hasRun || v.Executed == protocol.ExecutedYes && !hasRun ||
		!slices.Contains([]protocol.Executed{protocol.ExecutedNo, protocol.ExecutedYes, protocol.ExecutedMaybe}, v.Executed) {
		w.Fail("M3: call %d of %v: the result of %v (%v) says executed=%v, but whether the handler has run is %v: %s",
			v.Ref, n, node, v.Verdict, v.Executed, hasRun, v.Reason)
	}
	if v.Executed == protocol.ExecutedNo && node != nil {
		c.promised(call, node, &v)
	}
	if v.Verdict == protocol.Replied || v.Verdict == protocol.AppError {
		if r == nil || !r.replied || r.result.Outcome != v.Result.Outcome || !bytes.Equal(r.result.Payload, v.Result.Payload) {
			w.Fail("M5: call %d of %v: the reply of %v is not the one that it sent", v.Ref, n, node)
		}
	}
}

func (c *callChecks) done(n *Node, o protocol.CallDone) {
	call := c.find(n, o.Ref)
	if call == nil {
		return
	}
	if call.Done || !call.started {
		c.world.Fail("M1: call %d of %v ends twice, or before it has started", o.Ref, n)
	}
	call.Done = true
	c.open[n.Index]--
	if missing := call.missing(); len(missing) > 0 {
		c.world.Fail("M1: call %d of %v ends without a result for %v", o.Ref, n, missing)
	}
	if c.world.cfg.Log != nil {
		counts := call.Verdicts()
		var words []string
		for _, k := range slices.Sorted(maps.Keys(counts)) {
			words = append(words, fmt.Sprintf("%d %s", counts[k], k))
		}
		c.world.Log("call %d of %s to %d nodes ends after %v: %s", call.ref, n, len(call.Targets), c.world.now-call.began, strings.Join(words, ", "))
	}
}

// dispatched checks that a node runs only calls that exist (M5), at most once (M4), and not after the deadline (M6).
func (c *callChecks) dispatched(n *Node, d protocol.Dispatch, r *run) {
	w := c.world
	if w.lied { // only the ID of a call is certain
		if w.apps.runs[runKey{d.ID, n.Index}] != nil {
			w.Fail("M4: %v runs the call %v twice", n, d.ID)
		}
		r.call = &Call{By: n}
		return
	}
	if r.call == nil {
		if !w.checks.hostile {
			w.Fail("M5: %v runs the call %v, which nobody started", n, d.ID)
		}
		r.call = &Call{By: n}
		return
	}
	if r.call.By.ID != d.ID.Caller {
		w.Fail("M5: %v runs call %d of %v with the caller %s", n, r.call.ref, r.call.By, d.ID.Caller.Short())
	}
	if first := r.call.runs[n.ID]; first != nil {
		w.Fail("M4: %v runs call %d twice, as %v and as %v", n, r.call.ref, first.id, d.ID)
	}
	r.call.runs[n.ID] = r
	if late := w.now + d.Budget - r.call.deadline; late > n.waited+w.maxLatency() { // a node does not know the latency of new links
		w.Fail("M6: %v can run call %d of %v until %v after its deadline; it started %v ago with a timeout of %v, and %v remain",
			n, r.call.ref, r.call.By, late, w.now-r.call.began, r.call.budget, d.Budget)
	}
}

// promise is a result with "executed: no". Users retry by name, so it holds for each process with the name.
type promise struct {
	refuser *Node // the process whose own result it is; nil: the caller has concluded it
	why     string
}

// covers reports whether the promise holds for a process. A node cannot speak for a concurrent duplicate.
func (p promise) covers(n *Node) bool {
	if p.refuser == nil || p.refuser == n {
		return true
	}
	endedBefore := func(a, b *Node) bool { return !a.Living() && a.ended <= b.started }
	return endedBefore(n, p.refuser) || endedBefore(p.refuser, n)
}

// promised notes a result with "executed: no", and checks it against the handlers that have started.
func (c *callChecks) promised(call *Call, target *Node, v *protocol.CallVerdict) {
	p := promise{why: fmt.Sprintf("%v of %v: %s", v.Verdict, target, v.Reason)}
	if v.Result.Outcome != 0 {
		p.refuser = target
	}
	call.promises[target.Name] = append(call.promises[target.Name], p)
	for _, id := range slices.SortedFunc(maps.Keys(call.runs), peer.ID.Compare) {
		if r := call.runs[id]; r.begun && r.node.Name == target.Name {
			c.begun(r)
		}
	}
}

// begun checks M3: no handler runs on a node for whose name the caller has the result that it does not.
func (c *callChecks) begun(r *run) {
	for _, p := range r.call.promises[r.node.Name] {
		if p.covers(r.node) {
			c.world.Fail("M3: %v runs call %d of %v, which reports executed=no for its name (%s)",
				r.node, r.call.ref, r.call.By, p.why)
		}
	}
}

// maxLatency returns the maximum latency between two hosts.
func (w *World) maxLatency() time.Duration {
	lag := time.Duration(0)
	for _, h := range w.hosts {
		lag = max(lag, h.lag)
		if w.now-h.lagEnd < time.Second {
			lag = max(lag, h.lastLag)
		}
	}
	return w.cfg.Latency + w.cfg.Jitter + w.cfg.Distances.longest() + 2*lag + w.net.slowBy + time.Millisecond
}
