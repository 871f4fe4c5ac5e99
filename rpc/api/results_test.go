package api

import (
	"strings"
	"testing"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestTheLineOfAResultKeepsItsCause(t *testing.T) {
	reason := strings.Repeat("a step failed: ", 60) + "connection refused"
	lost := &starlingv1.NodeVerdict{Verdict: "lost", State: "terminating", Excused: true, Reason: reason}
	if got := DescribeResult(lost); got != "(terminating, does not count) "+reason {
		t.Errorf("a reason became %q", got)
	}

	traceback := "Traceback:\n" + strings.Repeat("  File \"shop.py\", line 12\n", 35) + "KeyError: tiemout\n"
	got := DescribeResult(&starlingv1.NodeVerdict{
		Verdict: "app_error", State: "starting", Error: &starlingv1.AppError{Code: "exit_1", Message: traceback},
	})
	const begins = "(starting) exit_1: "
	hasEnds := strings.HasPrefix(got, begins+"Traceback: File") && strings.HasSuffix(got, "12 KeyError: tiemout")
	if !hasEnds || len(got) > len(begins)+400 {
		t.Errorf("an error became %q", got)
	}
}

func TestTheLineOfAReplyHasOnlyItsBeginning(t *testing.T) {
	reply := &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: []byte(strings.Repeat("é", 1000))}}
	got := DescribeResult(&starlingv1.NodeVerdict{Verdict: "replied", Payload: reply})
	if got != strings.Repeat("é", 99)+"…" {
		t.Errorf("got %q", got)
	}
}
