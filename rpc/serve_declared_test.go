package rpc

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// workers connects applications that serve "m". Only the first one declares it, as in the middle of a deployment.
func (s *testService) workers(count int) (apps []*App) {
	s.t.Helper()
	for n := range count {
		r := &starlingv1.Register{Methods: []string{"m"}}
		if n == 0 {
			r.ForAllApplications = r.GetMethods()
		}
		apps = append(apps, s.connectWith(&starlingv1.Hello{Application: fmt.Sprint("worker-", n)}, r))
	}
	return apps
}

// act lets a worker do one thing with the request in its queue.
func (s *testService) act(a *App, action string) {
	s.t.Helper()
	switch action {
	case "replies":
		s.reply(a, s.takeRequest(a).GetId(), "")
	case "fails":
		failed := &starlingv1.Reply_Error{Error: &starlingv1.AppError{Code: "broken"}}
		if _, err := a.Reply(&starlingv1.Reply{Id: s.takeRequest(a).GetId(), Outcome: failed}); err != nil {
			s.t.Fatal(err)
		}
	case "hangs":
		s.takeRequest(a)
	case "crashes":
		s.takeRequest(a)
		a.Detach(api.ErrShuttingDown())
	case "rejects":
		a.Reject(s.takeRequest(a).GetId(), "too large")
	case "disconnects":
		a.Detach(api.ErrShuttingDown())
	case "unregisters":
		a.Retire()
	case "waits":
	default:
		s.t.Fatalf("the action %q is unknown", action)
	}
}

func TestOneResultStandsForAllWorkers(t *testing.T) {
	for actions, want := range map[string]string{
		"replies replies":         "replied yes",
		"replies fails":           "app_error yes",
		"replies crashes":         "handler_gone maybe",
		"replies disconnects":     "handler_gone maybe",
		"replies rejects":         "handler_gone maybe",
		"replies hangs":           "timed_out maybe",
		"replies waits":           "timed_out maybe",
		"replies unregisters":     "replied yes",
		"fails disconnects":       "handler_gone maybe",
		"fails waits":             "timed_out maybe",
		"fails unregisters":       "app_error yes",
		"crashes rejects":         "handler_gone maybe",
		"waits waits":             "timed_out no",
		"waits unregisters":       "timed_out no",
		"disconnects disconnects": "no_handler no",
		"unregisters unregisters": "no_handler no",
	} {
		first, second, _ := strings.Cut(actions, " ")
		for _, order := range [][]string{{first, second}, {second, first}} {
			s := newTestService(t)
			workers := s.workers(2)
			id := s.receiveCall(protocol.ModeCall, "m", time.Minute)

			s.act(workers[0], order[0])
			s.wantNoResult(id)
			s.act(workers[1], order[1])
			s.Handle(protocol.CancelDispatch{ID: id, Why: protocol.DeadlinePassed})

			if r := s.result(id); fmt.Sprint(r.Outcome, " ", r.Executed) != want {
				t.Errorf("%v: the result is %v %v (%s), want %s", order, r.Outcome, r.Executed, r.Reason, want)
			}
		}
	}
}

func TestACauseShowsWhetherSomeWorkersHaveReplied(t *testing.T) {
	late := gaveUp("busy (1 of 2)")
	for _, c := range []struct {
		results []protocol.Result
		ending  string
		want    bool
	}{
		{[]protocol.Result{late, queued, queued}, " (1 of 3 applications failed)", true},
		{[]protocol.Result{late, late}, " (2 of 2 applications failed)", false},
		{[]protocol.Result{late}, "", false},
	} {
		merged := mergeResults(c.results, 1000)
		v := newVerdict(merged.Outcome, &merged)
		if v.GetReason() != late.Reason+c.ending || (v.GetCause() == protocol.CodePartlyReplied) != c.want {
			t.Errorf("got %v, want the ending %q and %t", v, c.ending, c.want)
		}
	}
}

func TestTheRepliesOfWorkersBecomeAnArray(t *testing.T) {
	const json, text, limit = "application/json", "text/plain; charset=utf-8", 24
	for _, c := range []struct {
		replies []string // a content type and a payload for each
		want    string
	}{
		{[]string{json, "7"}, "[7]"},
		{[]string{json, "7", "application/geo+json", `{"a":1}`}, `[7,{"a":1}]`},
		{[]string{text, `<"a">`, text, "", text, "null"}, `["<\"a\">","","null"]`},
		{[]string{"", "abc", text, "\xff", json, "{"}, `["YWJj","/w==","ew=="]`},
		{[]string{json, "null", "", "", json, "0"}, "[null,null,0]"},
		{[]string{json, "{}", json, "null\n", text, ""}, "{}"},
		{[]string{"", "", json, "null"}, ""},
		{[]string{text, strings.Repeat("a", limit-4)}, `["` + strings.Repeat("a", limit-4) + `"]`},
		{[]string{text, strings.Repeat("a", limit-3)}, "result_lost"},
	} {
		var results []protocol.Result
		for i := 0; i < len(c.replies); i += 2 {
			results = append(results, protocol.Result{
				Outcome: protocol.Replied, Executed: protocol.ExecutedYes,
				ContentType: c.replies[i], Payload: []byte(c.replies[i+1]),
			})
		}
		merged := mergeResults(results, limit)
		got := string(merged.Payload)
		if merged.Outcome != protocol.Replied {
			got = merged.Outcome.String()
		}
		if got != c.want || merged.Executed != protocol.ExecutedYes {
			t.Errorf("%q become %s with executed %v, want %s with yes", c.replies, got, merged.Executed, c.want)
		}
	}
}

func TestACastCountsAsMissedOnlyIfItsWorkerMayStillNeedIt(t *testing.T) {
	for actions, want := range map[string]uint32{
		"unregisters replies":     0,
		"disconnects replies":     1,
		"unregisters unregisters": 1,
	} {
		s := newTestService(t)
		workers := s.workers(2)
		s.wantResult(s.receiveCall(protocol.ModeCast, "m", time.Minute), protocol.Replied, protocol.ExecutedMaybe)

		first, second, _ := strings.Cut(actions, " ")
		s.act(workers[1], second)
		s.act(workers[0], first)

		if missed, _ := s.Missed(); missed["m"] != want {
			t.Errorf("%s: %d casts were missed, want %d", actions, missed["m"], want)
		}
	}
}

func TestADeclarationEndsWithItsWorker(t *testing.T) {
	s := newTestService(t)
	workers := s.workers(3)
	workers[0].Retire()

	s.receiveCall(protocol.ModeCall, "m", time.Minute)

	if got := len(s.take(workers[1])) + len(s.take(workers[2])); got != 1 {
		t.Errorf("%d workers got the request, want one", got)
	}
}

func TestOnlyAServedMethodCanBeDeclared(t *testing.T) {
	err := newTestService(t).app("a").Register(&starlingv1.Register{ForAllApplications: []string{"m"}})
	if err == nil || err.Reason != api.BadRequest {
		t.Errorf("the error is %v, want BAD_REQUEST", err)
	}
}
