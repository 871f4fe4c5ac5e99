package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/starlingmesh/starling/extras/forward"
	"github.com/starlingmesh/starling/extras/recovery"
	"github.com/starlingmesh/starling/internal/base/human"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc"
	"github.com/starlingmesh/starling/rpc/instances"
)

// The recoverer is the rpc.Reporter of the node. This file translates the reports for package recovery and the log.

// Follows implements rpc.Reporter.
func (r *recoverer) Follows(method string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.Covers(time.Now(), r.node.mesh.Roster(), method)
}

// Repeats implements rpc.Reporter.
func (r *recoverer) Repeats(method string) bool {
	roster := r.node.mesh.Roster()
	self := roster.Get(roster.Self)
	return self != nil && recovery.Repeats(self.Entry, method)
}

// IsPending implements rpc.Reporter.
func (r *recoverer) IsPending(method string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.AwaitsOwn(method)
}

// Recoveries implements rpc.Reporter.
func (r *recoverer) Recoveries(roster *protocol.Roster) map[string]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.OwnRecoveries(time.Now(), roster)
}

// Hanging implements rpc.Reporter.
func (r *recoverer) Hanging(method string) map[string]bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.Hanging(method)
}

// Sent implements rpc.Reporter.
func (r *recoverer) Sent(report *rpc.Report) {
	report.Table = r.node.calls.Instances()
	// A stream of abcasts must not cause steps. Only a change of the members adds work, and that wakes run anyway.
	r.mu.Lock()
	defer r.mu.Unlock()
	r.machine.Sent(time.Now(), callOf(report, report.Table))
}

// Missed implements rpc.Reporter.
func (r *recoverer) Missed(method string, isForAll bool) {
	if r.Follows(method) {
		table := r.node.calls.Instances()
		r.update(func(m *recovery.Machine) { m.Missed(time.Now(), method, isForAll, table) })
	}
}

// Report implements rpc.Reporter.
func (r *recoverer) Report(report *rpc.Report) {
	if report.HasFailed && report.Origin == "" { // the gateway and the recoveries have their own lines
		select {
		case r.failures <- describeFailure(report):
		default:
		}
	}
	if !report.IsFollowed || report.Origin == recoveryOrigin {
		return
	}
	table := r.node.calls.Instances()
	c := callOf(report, table)
	r.update(func(m *recovery.Machine) { m.CallEnded(time.Now(), c, table) })
}

// FollowUps implements rpc.Reporter.
func (r *recoverer) FollowUps(report *rpc.Report) map[string]string {
	if report.Origin == recoveryOrigin {
		return nil
	}
	table := r.node.calls.Instances()
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.FollowUps(time.Now(), callOf(report, table), table)
}

// MakesUpFor implements rpc.Reporter.
func (r *recoverer) MakesUpFor(report *rpc.Report, leftOut []string) bool {
	if report.Origin == recoveryOrigin {
		return false
	}
	table := r.node.calls.Instances()
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.MakesUpFor(time.Now(), callOf(report, table), table, leftOut)
}

// Slow implements rpc.Reporter.
func (r *recoverer) Slow(report *rpc.Report) (ended func()) {
	if report.Origin == recoveryOrigin {
		return nil
	}
	table := r.node.calls.Instances()
	c := callOf(report, table)
	ref := report.Ref
	r.update(func(m *recovery.Machine) { m.CallIsSlow(time.Now(), ref, c, table) })
	return func() {
		r.update(func(m *recovery.Machine) { m.SlowCallEnded(time.Now(), ref) })
	}
}

func callOf(report *rpc.Report, table *instances.Table) *recovery.Call {
	c := &recovery.Call{
		Method: report.Method, Table: report.Table, Selector: report.Selector, AllApplications: report.AllApplications,
		IsRolling: report.IsRolling, IsCut: report.IsCut, Began: report.Began,
	}
	if report.Request != nil {
		c.Request = &recovery.Request{Request: *report.Request, User: report.User, Timeout: report.Timeout}
		c.Request.IsUnsent = report.IsUnsent
	}
	c.Results = make([]recovery.Result, 0, len(report.Results))
	for _, result := range report.Results {
		c.Results = append(c.Results, recovery.Result{
			Name: result.Name, Executed: result.Executed == protocol.ExecutedYes.String(),
			IsAgainst: report.IsRolling && isAgainst(result, table), HasTimedOut: hasTimedOut(result, c.Method, table),
			HasSucceeded: result.HasSucceeded, IsUnavailable: result.IsUnavailable,
			IsRefused: isRefused(result.Cause), HasPartlyReplied: result.Cause == protocol.CodePartlyReplied,
		})
	}
	return c
}

// isRefused reports whether the route or the access rules of an instance do not accept a request.
func isRefused(cause string) bool {
	return cause == protocol.CodeDenied || cause == protocol.CodeRouteRefused
}

// hasTimedOut reports whether an application has not responded within the usual timeout of a method. A shorter one,
// such as the rest after a wait, shows nothing about it.
func hasTimedOut(r rpc.Result, method string, table *instances.Table) bool {
	if r.Verdict != protocol.TimedOut.String() {
		return false
	}
	i := table.Named(r.Name)
	if i == nil || i.Member == nil {
		return false
	}
	usual := cmp.Or(forward.OfferOf(i.Member.Entry.Groups, method).Timeout, rpc.DefaultTimeout)
	return r.Elapsed >= usual*4/5 // each hop keeps a part of the timeout for the results
}

// isAgainst reports whether a rolling call may have broken an instance, or has skipped one that was not away.
func isAgainst(r rpc.Result, table *instances.Table) bool {
	switch r.Verdict {
	case protocol.AppError.String(), protocol.TimedOut.String(), protocol.HandlerGone.String(),
		protocol.Abandoned.String():
		return true
	case protocol.NotAttempted.String():
		i := table.Named(r.Name)
		return !r.IsExtra && i != nil && i.IsLiving(time.Now())
	default:
		return false
	}
}

// describeFailure returns the fields for the log. They have no reasons, which can quote the request or the reply.
func describeFailure(report *rpc.Report) []any {
	var failed []string
	for _, result := range report.Results {
		if result.IsFailure {
			failed = append(failed, result.Name+":"+result.Verdict)
		}
	}
	slices.Sort(failed) // the log counts equal lines
	return []any{"method", report.Method, "failed", human.ShortList(failed)}
}
