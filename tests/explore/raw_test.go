package explore

import (
	"slices"
	"testing"
	"time"
)

// The raw counts compare the outcome of each call with the runs of its handlers, and with nothing else. They know no
// exemption, so they are never zero, and they fail no test. They show whether a change of the product misses more or
// fails more for the same seeds. Never add a condition to them.
const (
	// A call succeeded without a process that had served for rawServeTime before it, and throughout it.
	rawMiss kind = "raw-miss"
	// A call failed, although each process that served at its start or at its end ran it.
	rawFailure kind = "raw-failure"

	rawServeTime = 5 * time.Second
)

var raw = []kind{rawMiss, rawFailure}

// rawKind returns the raw count to which a call belongs, or an empty kind.
func rawKind(c *call) kind {
	if c.ended == nil {
		return ""
	}
	before, after := servingAt(c.began), servingAt(c.ended)
	lacksRun := func(p *process) bool { return len(p.RunsOf(c.payload)) == 0 }
	isMissed := func(p *process) bool {
		return lacksRun(p) && slices.Contains(after, p) && c.began.At.Sub(p.AdmittedAt) >= rawServeTime
	}
	switch {
	case c.hasSucceeded() && slices.ContainsFunc(before, isMissed):
		return rawMiss
	case !c.hasSucceeded() && !slices.ContainsFunc(slices.Concat(before, after), lacksRun):
		return rawFailure
	default:
		return ""
	}
}

func servingAt(at *moment) (all []*process) {
	for _, f := range at.Machines {
		all = append(all, f.Serving...)
	}
	return all
}

func TestTheRawCountsKnowNoExemption(t *testing.T) {
	for line, want := range map[string]kind{
		"seeds agent 2 1 0s seldom: add new 1s":                              "",
		"seeds agent 2 1 0s seldom port: shutdown 1 1s, cut 1 0s, boot 1 6s": rawMiss,
		"seeds agent 2 1 0s seldom: power-off 1 1s":                          rawFailure,
	} {
		found, _ := run(t, mustParse(t, line), false)
		if got := found.worst(raw); got != want || found.worst(faults) != "" {
			t.Errorf("%s: want the raw count %q and no fault, got %v", line, want, found)
		}
	}
}
