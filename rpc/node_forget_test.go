package rpc

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/internal/members"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// listsNothing is a discovery that has withdrawn all nodes.
type listsNothing struct{}

func (listsNothing) Withdrawn([]string) bool { return true }
func (listsNothing) Knows([]string) bool     { return false }
func (listsNothing) Refresh()                {}
func (listsNothing) Confirm() bool           { return true }

// At the beginning of a partition, the member list of the smaller side still shows a majority.
func TestAMemberIsForgottenOnlyIfAMajorityReplies(t *testing.T) {
	for second, want := range map[protocol.Verdict]bool{protocol.Replied: true, protocol.Unreachable: false} {
		synctest.Test(t, func(t *testing.T) {
			s := newTestService(t)
			s.setMembers(newTestMember(1, "a"), newTestMember(2, "b"), newTestMember(3, "c", down))
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go s.ForgetWithdrawn(ctx, listsNothing{}, slog.New(slog.DiscardHandler))
			time.Sleep(members.ForgetEvery)
			synctest.Wait()
			ping := s.started()
			s.addVerdict(ping.Ref, 1, protocol.Replied, protocol.ExecutedYes, "")
			s.addVerdict(ping.Ref, 2, second, protocol.ExecutedMaybe, "")
			s.addVerdict(ping.Ref, 3, protocol.Down, protocol.ExecutedNo, "")
			s.Handle(protocol.CallDone{Ref: ping.Ref})
			synctest.Wait()
			if _, forgot := s.inputs[len(s.inputs)-1].(protocol.Forget); forgot != want {
				t.Errorf("the second node has the verdict %v; forgotten: %t", second, forgot)
			}
		})
	}
}

// oldList is a discovery whose list is older than all members, until it is queried.
type oldList struct {
	listsNothing

	isQueried bool
}

func (l *oldList) Withdrawn([]string) bool { return !l.isQueried }

func (l *oldList) Confirm() bool {
	wasQueried := l.isQueried
	l.isQueried = true
	return wasQueried
}

func TestAnOldListForgetsNoMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t)
		s.setMembers(newTestMember(1, "a"), newTestMember(2, "b"), newTestMember(3, "c", down))
		before := len(s.inputs)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go s.ForgetWithdrawn(ctx, &oldList{}, slog.New(slog.DiscardHandler))
		time.Sleep(4 * members.ForgetEvery)
		synctest.Wait()
		if len(s.inputs) > before {
			t.Errorf("the node has begun to forget a listed member: %+v", s.inputs[before:])
		}
	})
}

// A node marks itself as provisional just after it has joined.
func TestTheReplyOfANodeThatHasBecomeProvisionalForgetsNoMember(t *testing.T) {
	for _, provisional := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s := newTestService(t)
			a, c := newTestMember(1, "a"), newTestMember(3, "c", down)
			s.setMembers(a, newTestMember(2, "new"), c)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go s.ForgetWithdrawn(ctx, listsNothing{}, slog.New(slog.DiscardHandler))
			time.Sleep(members.ForgetEvery)
			synctest.Wait()
			ping, added := s.started(), newTestMember(2, "new")
			added.Entry.Provisional = provisional
			s.setMembers(a, added, c)
			s.addVerdict(ping.Ref, 1, protocol.Replied, protocol.ExecutedYes, "")
			s.addVerdict(ping.Ref, 2, protocol.Replied, protocol.ExecutedYes, "")
			s.addVerdict(ping.Ref, 3, protocol.Down, protocol.ExecutedNo, "")
			s.Handle(protocol.CallDone{Ref: ping.Ref})
			synctest.Wait()
			if _, forgot := s.inputs[len(s.inputs)-1].(protocol.Forget); forgot == provisional {
				t.Errorf("the new node is provisional: %t; forgotten: %t", provisional, forgot)
			}
		})
	}
}

func TestResultsOfUnknownNodesHaveAName(t *testing.T) {
	for sent, want := range map[string]string{"new": "new", "": nodeID(9).String()} {
		s := newTestService(t)
		a := s.app("app")
		call := s.start(a, multicall(1, &starlingv1.MulticallRequest{Method: "m"}))
		s.Handle(protocol.CallVerdict{Ref: call.Ref, Node: nodeID(9), Verdict: protocol.Replied, Executed: protocol.ExecutedYes, Extra: true, Name: sent})
		s.Handle(protocol.CallDone{Ref: call.Ref})
		if got := s.done(a).GetMulticall().GetExtra()[0].GetName(); got != want {
			t.Errorf("the name is %q, want %q", got, want)
		}
	}
}
