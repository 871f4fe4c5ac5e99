package rpc

import (
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestEachApplicationOfANodeHasItsOwnResult(t *testing.T) {
	s := newTestService(t)
	apps := map[string]*App{}
	for _, name := range []string{"fast", "failing", "slow", "busy", "gone"} {
		apps[name] = s.app(name, "served")
	}
	apps["busy"].requests.credit = 0
	id := protocol.CallID{Caller: nodeID(2), Seq: 1}
	s.Handle(protocol.Dispatch{ID: id, Budget: time.Minute, Request: protocol.Request{Mode: protocol.ModeCall, Method: "served", Meta: []protocol.Tag{{Key: applicationsKey, Value: "all"}}}})
	s.reply(apps["fast"], s.takeRequest(apps["fast"]).GetId(), "10")
	failed := &starlingv1.AppError{Code: "broken"}
	if _, err := apps["failing"].Reply(&starlingv1.Reply{Id: s.takeRequest(apps["failing"]).GetId(), Outcome: &starlingv1.Reply_Error{Error: failed}}); err != nil {
		t.Fatal(err)
	}
	apps["gone"].Detach(api.Errorf(api.ShuttingDown, "gone"))
	slow := s.takeRequest(apps["slow"])
	if len(slow.GetMetadata()) > 0 {
		t.Errorf("the application sees fields of the sidecar: %v", slow.GetMetadata())
	}
	s.wantNoResult(id)
	if n := s.Drain(false); n != 1 {
		t.Errorf("%d requests are open, want 1", n)
	}
	s.Handle(protocol.CancelDispatch{ID: id, Why: "the deadline has passed"})
	result := s.result(id)
	s.reply(apps["slow"], slow.GetId(), "too late")

	caller := s.app("caller")
	call := s.start(caller, multicall(1, &starlingv1.MulticallRequest{Method: "served", Targets: &starlingv1.Selector{Applications: "all"}}))
	if attribute(&call.Request, applicationsKey) != "all" {
		t.Error("the request does not ask for all applications")
	}
	s.Handle(protocol.CallVerdict{Ref: call.Ref, Node: nodeID(2), Verdict: result.Outcome, Executed: result.Executed, Stage: result.Stage, Result: result})
	s.addVerdict(call.Ref, 3, protocol.Replied, protocol.ExecutedYes, "the sidecar itself replies")
	s.addVerdict(call.Ref, 1, protocol.NoHandler, protocol.ExecutedNo, "")
	s.Handle(protocol.CallDone{Ref: call.Ref})
	done := s.done(caller).GetMulticall()
	want := map[string][3]string{
		"fast": {"b", "replied", "yes"}, "failing": {"b", "app_error", "yes"}, "slow": {"b", "timed_out", "maybe"},
		"busy": {"b", "timed_out", "no"}, "gone": {"b", "no_handler", "no"},
	}
	for _, v := range done.GetVerdicts() {
		if app := v.GetApplication(); app != "" && want[app] != [3]string{v.GetName(), v.GetVerdict(), v.GetExecuted()} {
			t.Errorf("the result is %v, want %v", v, want[app])
		}
	}
	if sum := done.GetSummary(); len(done.GetVerdicts()) != 7 || sum.GetAsked() != 7 || sum.GetReplied() != 2 || done.GetSnapshot().GetCoverage() != 1 {
		t.Errorf("%d results, summary %v, coverage %v; want 7 results of 3 nodes", len(done.GetVerdicts()), sum, done.GetSnapshot().GetCoverage())
	}
	if s.refusal(caller, multicall(2, &starlingv1.MulticallRequest{Method: "served", Metadata: map[string]string{applicationsKey: "all"}})) != api.BadRequest {
		t.Error("an application can set a field of the sidecar")
	}
	if s.refusal(caller, multicall(2, &starlingv1.MulticallRequest{Method: "served", Targets: &starlingv1.Selector{Applications: "some"}})) != api.BadRequest {
		t.Error("an unknown value of applications is accepted")
	}
}

func TestANodePublishesTheTagsOfItsApplications(t *testing.T) {
	s := newTestService(t, func(c *Config) { c.Tags = []protocol.Tag{{Key: "rack", Value: "7"}} })
	published := func() map[string]string {
		t.Helper()
		for _, in := range slices.Backward(s.inputs) {
			if self, ok := in.(protocol.UpdateSelf); ok {
				return protocol.TagMap(self.Tags)
			}
		}
		t.Fatal("nothing was published")
		return nil
	}
	first := s.connect("first", &starlingv1.Register{Tags: map[string]string{"http": "10.0.0.1:80", "rack": "8"}})
	s.connect("second", &starlingv1.Register{Tags: map[string]string{"http": "10.0.0.1:81"}})
	if got := published(); len(got) != 2 || got["http"] != "10.0.0.1:80" || got["rack"] != "7" {
		t.Errorf("the tags are %v, want those of the configuration and of the first application", got)
	}
	first.Detach(api.Errorf(api.ShuttingDown, "gone"))
	if got := published(); got["http"] != "10.0.0.1:81" {
		t.Errorf("the tags are %v, want that of the second application", got)
	}
}

func TestTheFirstEventOfASubscriptionSaysThatEarlierOnesAreUnknown(t *testing.T) {
	s := newTestService(t)
	a := s.subscriber("a", "prices")
	send := func() *starlingv1.Event {
		t.Helper()
		s.Handle(protocol.Deliver{ID: protocol.MsgID{Origin: nodeID(2)}, Body: protocol.CastBody{Method: "prices", Payload: []byte("1")}})
		return s.take(a)[0].GetEvent()
	}
	if first, second := send(), send(); !first.GetEarlierUnknown() || second.GetEarlierUnknown() {
		t.Errorf("the first event says %v and the second %v", first, second)
	}
	for _, topics := range [][]string{nil, {"prices"}} {
		if err := a.Register(&starlingv1.Register{Topics: topics}); err != nil {
			t.Fatal(err)
		}
	}
	if !send().GetEarlierUnknown() {
		t.Error("after the application subscribed again, the first event does not say that earlier ones are unknown")
	}
}
