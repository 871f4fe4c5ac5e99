package page

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/rpc"
)

// record records a call with one result for each verdict.
func record(r *Recorder, ref uint64, method string, verdicts ...string) {
	start := time.Now()
	r.Observe(&rpc.Step{Type: rpc.CallRequested, Ref: ref, Method: method, Start: start})
	r.Observe(&rpc.Step{Type: rpc.CallStarted, Ref: ref, Method: method, Start: start, Targets: len(verdicts)})
	for _, v := range verdicts {
		r.Observe(&rpc.Step{Type: rpc.CallResult, Ref: ref, Name: "node", Verdict: v, Start: start})
	}
	r.Observe(&rpc.Step{Type: rpc.CallEnded, Ref: ref, Start: start})
}

// shown returns the methods of the recorded calls.
func shown(t *testing.T, r *Recorder) map[string]int {
	t.Helper()
	s := state{}
	if err := r.describe(s); err != nil {
		t.Fatal(err)
	}
	methods := map[string]int{}
	for key, text := range s {
		var c call
		if strings.HasPrefix(key, "call/") && json.Unmarshal(text, &c) == nil {
			methods[c.Method]++
		}
	}
	return methods
}

func TestAFailureStaysVisibleAmongManyCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Recorder
		record(&r, 1, "before", "down")
		r.start()
		record(&r, 2, "failed", "replied", "unreachable")
		record(&r, 3, "starling.ping", "replied")
		for ref := range uint64(10_000) {
			time.Sleep(budgetTime / 100)
			record(&r, 10+ref, "good", "replied")
		}
		if got := shown(t, &r); len(got) != 2 || got["failed"] != 1 || got["good"] != callsMax {
			t.Errorf("the page shows %v, want the failure and %d good calls", got, callsMax)
		}
		r.stop()
		if got := shown(t, &r); len(got) > 0 || r.bytes != 0 {
			t.Errorf("after the page has closed, there are %v and %d bytes", got, r.bytes)
		}
	})
}

func TestEachMethodHasABudgetForItsFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Recorder
		r.start()

		// The failures of one method arrive at once, in the middle of a flood from another method.
		const flood = 10_000
		for ref := range uint64(flood) {
			time.Sleep(budgetTime / 100)
			record(&r, 10+ref, "frequent", "down")
			if ref == flood/2 {
				record(&r, 1, "rare", "down")
				record(&r, 2, "rare", "down")
				record(&r, 3, "rare", "down")
			}
		}
		for ref := range uint64(budgetCalls + 1) {
			record(&r, 10+flood+ref, "good", "replied")
		}

		if got := shown(t, &r); got["rare"] != 3 || got["frequent"] != callsMax-3 || got["good"] != budgetCalls {
			t.Errorf("the page shows %v, want all 3 rare failures, and %d good calls", got, budgetCalls)
		}
		failed := flood + 3 - callsMax
		if want := (unlisted{Calls: failed + 1, Failed: failed}); r.skipped != want {
			t.Errorf("the calls that are not listed are %+v, want %+v", r.skipped, want)
		}
	})
}

func TestACallWithGoodResultsCanHaveFailed(t *testing.T) {
	const leftOut = "cart-2 was left out"
	for _, c := range []struct {
		name, verdict, outcome, problem, incomplete, want string
	}{
		{"a success", "replied", "all", "", "", ""},
		{"one is abandoned", "abandoned", "some", "1 failed", "", "1 failed"},
		{"one is left out", "replied", "unknown", "incomplete: " + leftOut, leftOut, "incomplete: " + leftOut},
		{"another fails too", "down", "some", "1 failed", leftOut, "1 failed; " + leftOut},
	} {
		r := &Recorder{}
		r.start()
		r.Observe(&rpc.Step{Type: rpc.CallRequested, Ref: 1})
		r.Observe(&rpc.Step{Type: rpc.CallResult, Ref: 1, Verdict: c.verdict})
		r.Observe(&rpc.Step{Type: rpc.CallEnded, Ref: 1, Outcome: c.outcome, Problem: c.problem, Incomplete: c.incomplete})

		if got := slices.Concat(r.ended[:]...)[0]; got.Problem != c.want || got.Failed != (c.want != "") {
			t.Errorf("%s: the page shows %+v, want the problem %q", c.name, got, c.want)
		}
	}
}

func TestAFailureThatDoesNotCountDoesNotFailACall(t *testing.T) {
	for name, c := range map[string]struct {
		request, second rpc.Step
		outcome         string
		wantFailed      bool
	}{
		"it counts":      {outcome: "some", wantFailed: true},
		"it is excused":  {second: rpc.Step{IsExcused: true}, outcome: "all"},
		"it has joined":  {second: rpc.Step{IsExtra: true}, outcome: "all"},
		"enough replies": {request: rpc.Step{MinReplies: 1, Expect: 1}, outcome: "some"},
		"too few":        {request: rpc.Step{MinReplies: 1, Expect: 2}, outcome: "some", wantFailed: true},
	} {
		r := &Recorder{}
		r.start()
		c.request.Type, c.request.Ref = rpc.CallRequested, 1
		c.second.Type, c.second.Ref, c.second.Verdict = rpc.CallResult, 1, "rejected"

		r.Observe(&c.request)
		r.Observe(&rpc.Step{Type: rpc.CallResult, Ref: 1, Name: "first", Verdict: "replied"})
		r.Observe(&c.second)
		r.Observe(&rpc.Step{Type: rpc.CallEnded, Ref: 1, Outcome: c.outcome})

		if got := slices.Concat(r.ended[:]...)[0]; got.Failed != c.wantFailed || got.Outcome != c.outcome {
			t.Errorf("%s: the page shows %+v", name, got)
		}
	}
}

func TestACallThatItsCallerGaveUpHasFailed(t *testing.T) {
	r := &Recorder{}
	r.start()

	r.Observe(&rpc.Step{Type: rpc.CallRequested, Ref: 1})
	r.Observe(&rpc.Step{Type: rpc.CallResult, Ref: 1, Verdict: "replied"})
	r.Observe(&rpc.Step{Type: rpc.CallEnded, Ref: 1, IsCanceled: true})

	if len(r.ended[1]) != 1 {
		t.Errorf("the call is among the successes: %+v", r.ended[0])
	}
}

func TestOnlyARetryReplacesAFailedCall(t *testing.T) {
	whole, partial := rpc.Retry{ID: "a"}, rpc.Retry{ID: "a", IsPartial: true}
	for name, c := range map[string]struct {
		first, second rpc.Retry
		isRefused     bool
		want          string // of each row: failed, results and retries
	}{
		"a retry":                  {whole, partial, false, "false 2 1;"},
		"a retry that is refused":  {whole, partial, true, "true 2 1;"},
		"a whole attempt":          {whole, whole, false, "false 1 1;"},
		"calls without retries":    {rpc.Retry{}, rpc.Retry{}, false, "false 1 0;true 2 0;"},
		"another call":             {whole, rpc.Retry{ID: "b"}, false, "false 1 0;true 2 0;"},
		"another call is refused":  {whole, rpc.Retry{}, true, "true 2 0;true 0 0;"},
		"a retry of an unseen one": {rpc.Retry{ID: "b"}, partial, false, "true 2 0;"},
	} {
		r := &Recorder{}
		r.start()
		r.Observe(&rpc.Step{Type: rpc.CallRequested, Ref: 1, Retry: c.first})
		r.Observe(&rpc.Step{Type: rpc.CallResult, Ref: 1, Name: "cart-1", Verdict: "replied"})
		r.Observe(&rpc.Step{Type: rpc.CallResult, Ref: 1, Name: "cart-2", Verdict: "down", Executed: "no"})
		r.Observe(&rpc.Step{Type: rpc.CallEnded, Ref: 1, Outcome: "some"})

		if c.isRefused {
			r.Observe(&rpc.Step{Type: rpc.CallRefused, Ref: 2, Retry: c.second, Reason: "too many calls"})
		} else {
			r.Observe(&rpc.Step{Type: rpc.CallRequested, Ref: 2, Retry: c.second})
			r.Observe(&rpc.Step{Type: rpc.CallResult, Ref: 2, Name: "cart-2", Verdict: "replied"})
			r.Observe(&rpc.Step{Type: rpc.CallEnded, Ref: 2, Retry: c.second, Outcome: "all"})
		}

		got, bytes := "", 0
		for _, row := range slices.Concat(r.ended[:]...) {
			got += fmt.Sprint(row.Failed, len(row.Results), row.Retries, ";")
			bytes += row.bytes
		}
		if got != c.want || bytes != r.bytes || len(r.running) > 0 {
			t.Errorf("%s: the rows are %q with %d of %d bytes, want %q", name, got, bytes, r.bytes, c.want)
		}
	}
}

func TestCallsHaveAMemoryLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Recorder
		r.start()
		many := make([]string, 5000)
		for ref := range uint64(20) {
			time.Sleep(budgetTime)
			record(&r, 1+ref, "large", many...)
			if r.bytes > callBytes {
				t.Fatalf("%d bytes, more than %d", r.bytes, callBytes)
			}
		}
		if got := shown(t, &r)["large"]; got < 2 || got > 5 {
			t.Errorf("it keeps %d large calls", got)
		}
		record(&r, 100, "too large", make([]string, 100_000)...)
		if r.bytes != 0 || len(r.running) != 0 {
			t.Errorf("after a call that exceeds the limit alone, %d bytes and %d calls are left", r.bytes, len(r.running))
		}
	})
}

func TestABroadcastIsNotACallWithoutTargets(t *testing.T) {
	for _, selects := range []bool{false, true} {
		r := &Recorder{}
		r.start()
		r.Observe(&rpc.Step{Type: rpc.CallRequested, Ref: 1, Kind: "abcast", Method: "prices", Count: 7})
		if selects {
			r.Observe(&rpc.Step{Type: rpc.CallStarted, Ref: 1})
		}
		r.Observe(&rpc.Step{Type: rpc.CallEnded, Ref: 1})
		if c := r.ended[0][0]; c.Broadcast == selects || c.Count != 7 {
			t.Errorf("with a selection: %v; the page shows %+v", selects, c)
		}
	}
}
