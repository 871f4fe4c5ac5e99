package rpc

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
	"github.com/starlingmesh/starling/rpc/planner"
)

// This file reports the instances that a call leaves out. They make its outcome `unknown`, unless they get results.

// auditLocked returns what a call lacks, when it has all its results.
func (s *Service) auditLocked(c *call) planner.Audit {
	var resumedAt time.Time
	if s.cfg.ResumedAt != nil {
		resumedAt = s.cfg.ResumedAt()
	}
	now := time.Now()
	audit := c.plan.Audit(now, s.Instances(), resumedAt)
	audit.LeftOut = s.settleLeftOutLocked(now, c, audit.LeftOut)
	return audit
}

// settleLeftOutLocked returns the instances that stay left out. If a follow-up is due for each, they get failed results
// instead, because `unknown` would cause a needless retry.
//
// After a large outage, these results would cost more than the call. So if a summary cannot name them all, one result
// stands for them, and the others stay left out.
//
// The results have no node ID, so no library retries them. A retry names its nodes, and such a call excuses a sidecar
// that has left. The library would merge that excuse into its results, and report `all`.
func (s *Service) settleLeftOutLocked(now time.Time, c *call, leftOut instances.LeftOut) instances.LeftOut {
	if len(leftOut.Instances) == 0 || !c.plan.IsFollowed {
		return leftOut
	}
	hasResult := func(r Result) bool { // it is excused, and cannot be taken back
		_, isLeftOut := slices.BinarySearch(leftOut.Instances, r.Name)
		return isLeftOut
	}
	if slices.ContainsFunc(c.results, hasResult) || !s.cfg.Reporter.MakesUpFor(c.newReport(), leftOut.Instances) {
		return leftOut
	}
	table := s.Instances()
	shown := len(leftOut.Instances)
	if shown > instances.LeftOutMax {
		shown = 1
	}
	for _, name := range leftOut.Instances[:shown] {
		v := protocol.CallVerdict{
			Ref: c.ref, Name: name, Verdict: protocol.Down, Executed: protocol.ExecutedNo, Stage: protocol.StageNotSent,
			Reason:  instances.LeftOut{Instances: []string{name}}.Problem(table.List, c.needsForce),
			Elapsed: now.Sub(c.plan.Started),
		}
		if i := table.Named(name); i != nil && i.Member != nil {
			v.Verdict, _ = i.Absence(now)
			if i.Member.TakesPart() { // a new sidecar has joined, which a call to all members can have reached
				v.Executed, v.Stage = protocol.ExecutedMaybe, protocol.StageSent
			}
		}
		s.resultLocked(&v, &planner.Judgment{State: instances.Serving})
	}
	leftOut.Instances = leftOut.Instances[shown:]
	return leftOut
}

// noteLeftOut puts the instances that a call has left out into its summary and its snapshot.
func (c *call) noteLeftOut(leftOut instances.LeftOut) {
	c.summary.LeftOut = leftOut.Names()
	c.summary.LeftOutCount = uint32(leftOut.Count())
	if len(leftOut.Instances) == 0 {
		return
	}
	problem := leftOut.Problem(c.plan.Table.List, c.needsForce)
	if other := c.snapshot.GetIncomplete(); other != "" {
		problem = other + "; " + problem
	}
	c.snapshot.Incomplete = problem
}

// LeftOut returns all instances that a call without options would leave out, and what a user can do about them.
func (s *Service) LeftOut() (names []string, fact, remedy string) {
	leftOut := s.Instances().LeftOut(time.Now(), &instances.Selector{Draining: true})
	if len(leftOut.Instances) == 0 {
		return nil, "", ""
	}
	fact, remedy = leftOut.Explain(s.cfg.instanceList(), !s.Members.HasMajority())
	return leftOut.Instances, fact, remedy
}
