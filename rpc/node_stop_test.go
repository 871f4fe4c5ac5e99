package rpc

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/instances"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// A call with a plan and no target has no round that the overlay could refuse.
func TestASidecarThatHasLeftRefusesAMulticallWithoutTargets(t *testing.T) {
	s := newTestService(t)
	a := s.app("caller")
	s.Leave()
	s.EndFollowed(t.Context())
	s.setMembers(newTestMember(1, "a", func(m *protocol.Member) { m.Status = protocol.StatusLeft }))

	rolling := &starlingv1.MulticallRequest{Method: "m", Rolling: &starlingv1.Rolling{Batch: "1"}}
	if got := s.refusal(a, multicall(1, rolling)); got != api.CallRefused {
		t.Errorf("got %q, want %q", got, api.CallRefused)
	}
}

func TestAStoppingSidecarRefusesCallsForItsInstanceOnlyIfASuccessorIsExpected(t *testing.T) {
	serving := &starlingv1.MulticallRequest{Method: "m", Targets: &starlingv1.Selector{Require: "serving"}}
	for _, returns := range []bool{false, true} {
		s := newTestService(t)
		a := s.app("caller", "m")
		s.PlanReturn(func([]string) bool { return returns })
		s.Leave()
		s.start(a, multicall(1, serving))

		s.EndFollowed(t.Context())
		if !returns {
			s.start(a, multicall(2, serving))
		} else if got := s.refusal(a, multicall(2, serving)); got != api.CallRefused {
			t.Errorf("got %q, want %q", got, api.CallRefused)
		}
	}
}

// Such an abcast has sent nothing, so the overlay can refuse it as a whole.
func TestAStoppingSidecarDoesNotWaitForAnAbcastThatWaitsForDiscovery(t *testing.T) {
	serving := &starlingv1.AbcastRequest{
		Method: "m", Confirm: "handler", Targets: &starlingv1.Selector{Require: "serving"},
	}
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t, func(cfg *Config) {
			cfg.Instances = func() *instances.List { return &instances.List{Unanswered: "dns", Starting: true} }
		})
		a := s.app("caller", "m")
		if err := a.start(abcast(1, serving)); err != nil {
			t.Fatal(err)
		}
		s.PlanReturn(func([]string) bool { return true })
		s.Leave()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began := time.Now()

		s.EndFollowed(ctx)

		if took := time.Since(began); took > 0 {
			t.Errorf("the stop has waited for %v", took)
		}
	})
}

// The overlay begins to leave after EndFollowed. It would then run the abcast on all instances except this one.
func TestAStoppingSidecarStartsAnAcceptedAbcastBeforeItLeaves(t *testing.T) {
	serving := &starlingv1.AbcastRequest{
		Method: "m", Confirm: "handler", Targets: &starlingv1.Selector{Require: "serving"},
	}
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t)
		a := s.app("caller", "m")
		s.PlanReturn(func([]string) bool { return true })
		s.Leave()
		if err := a.start(abcast(1, serving)); err != nil {
			t.Fatal(err)
		}
		header := s.inputs[len(s.inputs)-1].(protocol.Publish)

		ended := make(chan struct{})
		go func() {
			s.EndFollowed(t.Context())
			close(ended)
		}()
		synctest.Wait()
		select {
		case <-ended:
			t.Fatal("the overlay may leave, although it has only the header of the abcast")
		default:
		}
		s.Handle(protocol.Published{Ref: header.Ref})
		<-ended
		s.started()
	})
}
