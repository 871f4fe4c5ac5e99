package rpc

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/instances"
	"github.com/starlingmesh/starling/rpc/internal/members"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// After a joint restart, only the notes of the previous sidecars show which instances have not returned. This file
// keeps those former members until each has returned, is replaced, or is forgotten.

// ForgetMethod is the built-in method with which a node makes all others forget former members. The request has the
// names or IDs in JSON, and the reply the members that a node has forgotten.
const ForgetMethod = api.BuiltInPrefix + "forget"

// formerFor is the default of forget_after. The overlay applies the same time to the members that it knows.
const formerFor = 24 * time.Hour

// recallFormerLocked lets calls expect the members that the previous sidecar knew.
func (s *Service) recallFormerLocked() {
	var former []*protocol.Member
	isFormer := map[string]bool{}
	for _, f := range s.cfg.Former {
		isFormer[f.Name] = true
		isRenamedSelf := f.ID.String() == s.cfg.Predecessor && f.Name != nodeName(s.mesh.Roster(), s.mesh.Roster().Self)
		if !isRenamedSelf {
			former = append(former, f.LeftAt(s.started))
		}
	}
	s.stops.Saved = slices.DeleteFunc(s.Members.SavedNames(), func(name string) bool { return isFormer[name] })
	if former == nil {
		return
	}
	s.former.Store(&former)
	s.cfg.Former = nil // the note is as large as the cluster
	s.after(restart.Arrival, func() { s.dropReturnedLocked(s.mesh.Roster().Members...) })
	s.after(formerFor, s.expireFormerLocked)
}

// formerMembers returns the former members that remain. The caller must not change the list.
func (s *Service) formerMembers() []*protocol.Member {
	if former := s.former.Load(); former != nil {
		return *former
	}
	return nil
}

// dropFormerLocked removes some former members, and returns them.
func (s *Service) dropFormerLocked(isGone func(*protocol.Entry) bool) (gone []*protocol.Member) {
	var rest []*protocol.Member
	for _, m := range s.formerMembers() {
		if isGone(m.Entry) {
			gone = append(gone, m)
		} else {
			rest = append(rest, m)
		}
	}
	if len(gone) > 0 {
		s.former.Store(&rest)
	}
	return gone
}

// dropReturnedLocked removes the former members that some present ones continue or replace. At first, those with a
// successor of their name stay, because they show what its application is about to register.
func (s *Service) dropReturnedLocked(present ...*protocol.Member) {
	if len(s.formerMembers()) == 0 {
		return
	}
	names, renamed, holders := map[string]bool{}, map[string]bool{}, map[string]*protocol.Entry{}
	for _, m := range present {
		names[m.Entry.Name] = true
		renamed[members.FormerName(m.Entry)] = true
		for _, addr := range m.Entry.Addrs {
			holders[addr] = m.Entry
		}
	}
	isEarly := time.Since(s.started) < restart.Arrival
	s.dropFormerLocked(func(e *protocol.Entry) bool {
		if names[e.Name] {
			return !isEarly
		}
		isTaken := func(addr string) bool { return holders[addr] != nil && holders[addr].Started > e.Started }
		return renamed[e.Name] || slices.ContainsFunc(e.Addrs, isTaken)
	})
}

// expireFormerLocked applies formerFor. Without a majority, the former members may run behind a partition.
func (s *Service) expireFormerLocked() {
	switch {
	case len(s.formerMembers()) == 0:
	case s.Members.HasMajority():
		s.former.Store(nil)
	default:
		s.after(protocol.RecentlyDown, s.expireFormerLocked)
	}
}

// Forget is like that of Service.Members, and also makes each node that it reaches forget former members.
func (s *Service) Forget(
	ctx context.Context, r *starlingv1.ForgetMemberRequest,
) (*starlingv1.ForgetMemberResponse, error) {
	return s.Members.Forget(ctx, r, s.forgetFormer)
}

// forgetFormer returns the former members that any node has had under some names or IDs.
func (s *Service) forgetFormer(ctx context.Context, nodes []string) (gone []*starlingv1.Member, err error) {
	question, err := json.Marshal(nodes)
	if err != nil {
		return nil, fmt.Errorf("encode the names: %w", err)
	}
	s.mu.Lock()
	forgotten := s.forgetFormerLocked(nodes)
	s.mu.Unlock()
	r, err := s.Multicall(WithCaller(ctx, Caller{Origin: ForgetMethod}), &starlingv1.MulticallRequest{
		Method: ForgetMethod, Payload: withData(nil, question), Targets: &starlingv1.Selector{ExcludeSelf: true},
	})
	for _, v := range r.GetVerdicts() {
		var more []instances.Former
		_ = json.Unmarshal(v.GetPayload().GetData(), &more) // a node that has failed names them again in its own calls
		forgotten = append(forgotten, more...)
	}
	isListed := map[string]bool{}
	for _, f := range forgotten {
		if !isListed[f.Name] {
			isListed[f.Name] = true
			gone = append(gone, &starlingv1.Member{NodeId: f.ID.String(), Name: f.Name, Status: protocol.StatusLeft.String()})
		}
	}
	return gone, err
}

// checkForgetting refuses ForgetMethod to applications, because only an operator may forget a member.
func checkForgetting(o *order) *api.Error {
	if o.call.Request.Method != ForgetMethod || o.caller.Origin == ForgetMethod {
		return nil
	}
	return api.Errorf(api.NotAllowed, "applications may not call %s; run `starling forget`", ForgetMethod)
}

func (s *Service) forgetFormerLocked(nodes []string) (forgotten []instances.Former) {
	isNamed := func(e *protocol.Entry) bool {
		return slices.Contains(nodes, e.Name) || slices.Contains(nodes, e.ID.String())
	}
	for _, m := range s.dropFormerLocked(isNamed) {
		s.cfg.Log.Info("member forgotten on request: it has not returned from a joint restart", "peer", m.Entry.Name)
		forgotten = append(forgotten, instances.Former{ID: m.Entry.ID, Name: m.Entry.Name})
	}
	return forgotten
}

// answerForgetLocked serves ForgetMethod, also while the node drains. It returns false for other requests.
func (s *Service) answerForgetLocked(d *protocol.Dispatch) bool {
	if d.Request.Method != ForgetMethod || d.Request.Mode != protocol.ModeCall {
		return false
	}
	var nodes []string
	if err := json.Unmarshal(d.Request.Payload, &nodes); err != nil || len(nodes) > protocol.MaxSelectIDs {
		s.submitResultLocked(d.ID, notExecuted(protocol.Rejected, "the request is not a list of nodes"))
		return true
	}
	answer, _ := json.Marshal(s.forgetFormerLocked(nodes)) //nolint:errchkjson // it has only IDs and names
	s.submitResultLocked(d.ID, protocol.Result{
		Outcome: protocol.Replied, Executed: protocol.ExecutedYes, Stage: protocol.StageFinished, Payload: answer,
	})
	return true
}
