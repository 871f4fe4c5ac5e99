package page

import (
	"cmp"
	"slices"
	"strings"

	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// judge decides whether a call has failed. It agrees with the caller: a call can fail although all its results are
// good, if it has left out an instance. And it can succeed despite a failure, if that is excused or enough nodes have
// replied.
func (c *call) judge() {
	hasFailure := slices.ContainsFunc(c.Results, result.failsCall)
	c.IsEnough = c.minReplies > 0 && c.repliedNodes() >= c.expect
	switch {
	case c.Error != "", c.IsCanceled:
		c.Failed = true
	case c.IsEnough:
		c.Failed = false
	case c.Outcome == api.OutcomeUnknown, c.Outcome == api.OutcomeNone:
		c.Failed = true
	default:
		c.Failed = hasFailure && c.Outcome != api.OutcomeAll
	}
	if !c.Failed {
		c.Problem = ""
	} else if !strings.Contains(c.Problem, c.incomplete) {
		c.Problem += "; " + c.incomplete
	}
}

// failsCall reports whether a result is a failure that counts.
func (r result) failsCall() bool {
	return !r.Excused && !r.Extra && !api.Succeeded(r.asVerdict())
}

func (r result) asVerdict() *starlingv1.NodeVerdict {
	return &starlingv1.NodeVerdict{Name: r.Name, Verdict: cmp.Or(r.Verdict, "replied"), Excused: r.Excused}
}

// verdicts returns the results of the targets.
func (c *call) verdicts() (list []*starlingv1.NodeVerdict) {
	for _, r := range c.Results {
		if !r.Extra {
			list = append(list, r.asVerdict())
		}
	}
	return list
}

func (c *call) repliedNodes() int { return int(api.RepliedNodes(c.verdicts())) }

// deriveOutcome sets the outcome and the problem from the results, as a caller does after a retry.
func (c *call) deriveOutcome() {
	summary, verdicts := &starlingv1.Summary{}, c.verdicts()
	for _, v := range verdicts {
		api.Tally(summary, v)
	}
	api.SetOutcome(summary, &starlingv1.Snapshot{Incomplete: c.incomplete}, api.CountNodes(verdicts))
	c.Outcome, c.Problem = api.Outcome(summary, api.RepliedNodes(verdicts), uint32(c.expect))
}
