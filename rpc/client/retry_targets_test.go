package client

import "testing"

func TestARetrySkipsEachNameThatHasRunTheCallOrWill(t *testing.T) {
	r := Results{
		Verdicts: []NodeVerdict{
			{Name: "open", NodeID: "1", Executed: No},
			{Name: "restarted", NodeID: "2", Executed: No},
			{Name: "kept", NodeID: "3", Executed: No, FollowUp: "repetition"},
			{Name: "workers", NodeID: "5", Executed: No, PID: 1},
			{Name: "workers", NodeID: "5", Executed: Yes, PID: 2, Verdict: Replied},
		},
		Extra: []NodeVerdict{{Name: "restarted", NodeID: "4", Executed: Yes}},
	}
	if open := r.notExecuted(); len(open) != 1 || open[0].Name != "open" {
		t.Errorf("the retry is for %+v", open)
	}
}
