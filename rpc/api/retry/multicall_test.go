package retry

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

type refusal api.Reason

func (r refusal) Error() string { return string(r) }

var errAbandoned = errors.New("abandoned")

// scripted answers each attempt with its next step, and repeats the last one. A step is an error, or the value of
// executed for the only node.
func scripted(steps []any) Caller {
	send := func(*starlingv1.MulticallRequest, time.Duration) (*starlingv1.MulticallResponse, error) {
		step := steps[0]
		if len(steps) > 1 {
			steps = steps[1:]
		}
		if err, ok := step.(error); ok {
			return nil, err
		}
		result := &starlingv1.NodeVerdict{NodeId: "1", Name: "a", Executed: fmt.Sprint(step)}
		return &starlingv1.MulticallResponse{Verdicts: []*starlingv1.NodeVerdict{result}}, nil
	}
	return Caller{Send: send, FateOf: func(err error) Fate {
		if code, ok := errors.AsType[refusal](err); ok {
			return FateOf(api.Reason(code))
		}
		if errors.Is(err, errAbandoned) {
			return Abandoned
		}
		return MayHaveRun
	}}
}

func TestARetryGoesOnAfterARefusalThatCanPass(t *testing.T) {
	leaving, closed, unknown := refusal(api.CallRefused), refusal(api.ShuttingDown), refusal(api.NodeUnknown)
	for name, test := range map[string]struct {
		steps []any
		want  string
	}{
		"before the first attempt":  {[]any{leaving, closed, refusal(api.NotJoined), "yes"}, "yes"},
		"between two attempts":      {[]any{"no", leaving, closed, unknown, "yes"}, "yes"},
		"no successor at all":       {[]any{closed}, "SHUTTING_DOWN"},
		"no successor for a retry":  {[]any{"no", closed}, "no"},
		"a name that never existed": {[]any{unknown, "yes"}, "NODE_UNKNOWN"},
		"too many open calls":       {[]any{refusal(api.TooManyCalls), "yes"}, "yes"},
		"another refusal":           {[]any{refusal(api.NotAllowed), "yes"}, "NOT_ALLOWED"},
		"the first may have run":    {[]any{errors.New("EOF"), "yes"}, "EOF"},
		"a retry may have run":      {[]any{"no", errors.New("EOF"), "yes"}, "maybe"},
		"the caller must not wait":  {[]any{"no", errAbandoned, "yes"}, "no"},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()

			response, err := scripted(test.steps).Multicall(t.Context(), &starlingv1.MulticallRequest{}, 5*time.Second)

			got := fmt.Sprint(err)
			if err == nil {
				got = response.GetVerdicts()[0].GetExecuted()
			}
			if took := time.Since(began); got != test.want || took > 5*time.Second {
				t.Errorf("%s: got %s after %v, want %s within the timeout", name, got, took, test.want)
			}
		})
	}
}

func TestARetrySkipsEachNameThatHasRunTheCallOrWill(t *testing.T) {
	open := notExecuted(&starlingv1.MulticallResponse{
		Verdicts: []*starlingv1.NodeVerdict{
			{Name: "open", NodeId: "1", Executed: "no"},
			{Name: "restarted", NodeId: "2", Executed: "no"},
			{Name: "kept", NodeId: "3", Executed: "no", FollowUp: "repetition"},
			{Name: "workers", NodeId: "5", Executed: "no", Pid: 1},
			{Name: "workers", NodeId: "5", Executed: "yes", Pid: 2, Verdict: "replied"},
		},
		Extra: []*starlingv1.NodeVerdict{{Name: "restarted", NodeId: "4", Executed: "yes"}},
	})
	if len(open) != 1 || open[0].GetName() != "open" {
		t.Errorf("the retry is for %v", open)
	}
}
