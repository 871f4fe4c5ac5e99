package api

import (
	"testing"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestARowNamesItsWorkerAndCallsNoKilledInstanceTerminating(t *testing.T) {
	for want, v := range map[string]*starlingv1.NodeVerdict{
		"(worker 7)":           {Verdict: "replied", Application: "web", Pid: 7},
		"":                     {Verdict: "replied", Pid: 7, ApplicationsNotAsked: 2},
		"reported down":        {Verdict: "down", State: "terminating", Reason: "reported down"},
		"(terminating) drains": {Verdict: "rejected", State: "terminating", Reason: "drains"},
	} {
		if got := DescribeResult(v); got != want {
			t.Errorf("%v: got %q, want %q", v, got, want)
		}
	}
}
