package retry

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// A Caller makes the attempts of a multicall.
type Caller struct {
	// Send sends the request with a timeout.
	Send func(r *starlingv1.MulticallRequest, timeout time.Duration) (*starlingv1.MulticallResponse, error)
	// FateOf explains an error of Send.
	FateOf func(error) Fate
}

// Multicall asks the nodes again whose handler did not run, and merges the results. It changes the request. It returns
// an error only if no attempt has results.
func (c Caller) Multicall(
	ctx context.Context, r *starlingv1.MulticallRequest, timeout time.Duration,
) (*starlingv1.MulticallResponse, error) {
	began, attempts := time.Now(), Within(timeout)
	targets, minReplies := r.GetTargets(), r.GetMinReplies()
	r.AwaitRestarts = true // between two sidecars, an instance has no failure to retry
	r.RetryId = rand.Text()

	merged, err := c.Send(r, timeout)
	for err != nil {
		if c.FateOf(err) != RefusedForNow {
			return nil, err
		}
		left, ok := attempts.Next(ctx, Reserve(timeout))
		if !ok {
			return nil, err
		}
		merged, err = c.Send(r, left)
	}

	for {
		open, replied := notExecuted(merged), api.RepliedNodes(merged.GetVerdicts())
		hasEnough := minReplies > 0 && replied >= minReplies
		if len(open) == 0 || hasEnough {
			return merged, nil
		}
		left, ok := attempts.Next(ctx, 0)
		if !ok {
			return merged, nil
		}
		r.Targets = targetsOf(open, targets, minReplies)
		r.MinReplies = minReplies - min(replied, minReplies)
		r.IsRetry = true
		r.ExcuseDropped = len(targets.GetNodes()) == 0
		newer, err := c.Send(r, left)
		if err != nil {
			switch c.FateOf(err) {
			case Abandoned:
				return merged, nil // the results so far are worth more than the error
			case RefusedForNow, Refused:
				continue
			case MayHaveRun:
				newer = unanswered(open, err)
			}
		}
		merged = merge(merged, newer, r.GetExpect())
		merged.Summary.ElapsedSeconds = time.Since(began).Seconds()
	}
}

// notExecuted returns the failed results of the members on which no process has run the handler, or will run it.
func notExecuted(r *starlingv1.MulticallResponse) []*starlingv1.NodeVerdict {
	mayRun := map[string]bool{}
	for _, v := range slices.Concat(r.GetVerdicts(), r.GetExtra()) {
		if v.GetExecuted() != protocol.ExecutedNo.String() || v.GetFollowUp() == "repetition" {
			mayRun[v.GetName()] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(r.GetVerdicts()), func(v *starlingv1.NodeVerdict) bool {
		isMember := v.GetNodeId() != "" // the sidecar has already waited for any other instance
		needsCall := !v.GetExcused() && !mayRun[v.GetName()]
		return !isMember || !needsCall
	})
}

// targetsOf selects the nodes of some results again: by name, unless the first attempt selected them by ID.
func targetsOf(open []*starlingv1.NodeVerdict, first *starlingv1.Selector, minReplies uint32) *starlingv1.Selector {
	var nodes []string
	for _, v := range open {
		if len(first.GetNodes()) == 0 || slices.Contains(first.GetNodes(), v.GetName()) {
			nodes = append(nodes, v.GetName())
		} else {
			nodes = append(nodes, v.GetNodeId())
		}
	}
	applications := first.GetApplications()
	if first.GetSample() > 0 || minReplies > 0 {
		applications = cmp.Or(applications, "one") // their default, which the sidecar cannot derive from a list of nodes
	}
	return &starlingv1.Selector{Nodes: slices.Compact(nodes), Applications: applications, Require: first.GetRequire()}
}

// unanswered returns the results of a retry that may have been sent, and whose response did not arrive.
func unanswered(open []*starlingv1.NodeVerdict, err error) *starlingv1.MulticallResponse {
	r := &starlingv1.MulticallResponse{}
	for _, v := range open {
		v = proto.CloneOf(v)
		v.Verdict = protocol.Unreachable.String()
		v.Executed = protocol.ExecutedMaybe.String()
		v.Stage = protocol.StageSent.String()
		v.Reason = "a retry got no response: " + err.Error()
		r.Verdicts = append(r.Verdicts, v)
	}
	return r
}

// merge replaces the results of the nodes that were asked again, and counts all results again. A node that discovery
// has dropped keeps its result, and is excused. merge changes neither response, because an embedded node shares them.
func merge(older, newer *starlingv1.MulticallResponse, expect uint32) *starlingv1.MulticallResponse {
	wasAsked := map[string]bool{}
	for _, v := range newer.GetVerdicts() {
		wasAsked[v.GetName()] = true
	}
	verdicts := slices.Clone(newer.GetVerdicts())
	for _, v := range older.GetVerdicts() {
		if wasAsked[v.GetName()] {
			continue
		}
		if slices.Contains(newer.GetSummary().GetDropped(), v.GetName()) {
			v = proto.CloneOf(v)
			v.Excused = true
		}
		verdicts = append(verdicts, v)
	}
	slices.SortStableFunc(verdicts, func(a, b *starlingv1.NodeVerdict) int {
		return strings.Compare(a.GetName(), b.GetName())
	})

	first := older.GetSummary()
	sum := &starlingv1.Summary{Waits: first.GetWaits(), LeftOut: first.GetLeftOut(), LeftOutCount: first.GetLeftOutCount()}
	for _, v := range verdicts {
		api.Tally(sum, v)
	}
	api.SetOutcome(sum, older.GetSnapshot(), api.CountNodes(verdicts))
	sum.Outcome, sum.Problem = api.Outcome(sum, api.RepliedNodes(verdicts), expect)
	return &starlingv1.MulticallResponse{
		Verdicts: verdicts, Extra: slices.Concat(older.GetExtra(), newer.GetExtra()),
		Snapshot: older.GetSnapshot(), Summary: sum,
	}
}
