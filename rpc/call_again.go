package rpc

import (
	"cmp"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/planner"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// This file lets a multicall ask an instance again, see planner.Call.ShouldAskAgain.

// limitWaitsLocked keeps the last quarter of the places for calls that end soon. Otherwise the calls that wait for one
// crashed application would make unrelated ones fail. app is nil for a unary call.
func (s *Service) limitWaitsLocked(o *order, app *App) {
	isCrowded := 4*s.callsOf.Of(o.uid) > 3*s.cfg.CallsMax || (app != nil && 4*app.openCallsLocked() > 3*s.cfg.AppCallsMax)
	o.plan.AsksOnce = isCrowded || o.caller.AsksOnce
	if isCrowded {
		o.dropWant(wantsStart)
	}
}

// askAgainLocked reports whether the planner takes a result back, because it will ask the node again.
func (s *Service) askAgainLocked(c *call, v *protocol.CallVerdict) bool {
	isJoined := v.Verdict == protocol.Replied && v.Result.Condition != nil
	if (v.Executed != protocol.ExecutedNo && !isJoined) || c.inbox == nil || c.canceled || !c.plan.MayAskAgain() {
		return false
	}
	results := c.verdictsOf(v, nil)
	mayHaveRun := func(nv *starlingv1.NodeVerdict) bool { return nv.GetExecuted() != protocol.ExecutedNo.String() }
	if slices.ContainsFunc(results, mayHaveRun) {
		return false
	}
	nv := results[0]
	nv.Name = s.targetNameLocked(c, v)
	r := plannerResult(v, nv)
	r.Sidecar = cmp.Or(c.roster.Get(v.Node), s.mesh.Roster().Get(v.Node))
	if isJoined && r.Verdict == protocol.NoHandler.String() { // its workers have just disconnected
		r.AwayFor = time.Millisecond
	}
	at := s.situationLocked(c)
	if !c.plan.ShouldAskAgain(at, &r) || s.getsRepetitionLocked(c, nv) {
		return false
	}
	if !c.plan.HasPlan() {
		first := &planner.Round{Ref: c.ref, Start: protocol.StartCall{Ref: c.ref}}
		s.plans.rounds[c.ref] = &round{first, c}
	}
	s.plans.planner.AskAgain(at, &c.plan, &r, int(c.repliedNodes))
	s.setPlanTimerLocked()
	return true
}

// getsRepetitionLocked reports whether the request would be kept for a node, so that its caller need not wait.
func (s *Service) getsRepetitionLocked(c *call, nv *starlingv1.NodeVerdict) bool {
	if !c.plan.IsFollowed || c.repeatable == nil {
		return false
	}
	report := c.newReport()
	report.Results = []Result{resultOf(nv)}
	return s.cfg.Reporter.FollowUps(report)[nv.GetName()] == api.FollowUpRepetition
}
