package node

import (
	"context"
	"slices"
	"time"

	"github.com/starlingmesh/starling/extras/recovery"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// keptShare is the part of the memory budget that kept requests can have, as a divisor.
const keptShare = 8

// countKeptLocked keeps the memory budget in step with the kept requests.
func (r *recoverer) countKeptLocked() {
	if r.memory == nil {
		return
	}
	r.memory.Add(r.machine.KeptBytes() - r.keptBytes)
	r.keptBytes = r.machine.KeptBytes()
	r.machine.LimitKept(int(r.memory.Max() / keptShare)) // the limit of the process can change
}

// callsFor returns one call for each request. A late call can miss a hundred instances, and a hundred calls for it
// would make the next one late too.
func (r *recoverer) callsFor(orders []recovery.Repeat) (calls []func(context.Context)) {
	byRequest := map[*recovery.Request]map[string]recovery.Repeat{}
	for _, order := range orders {
		if byRequest[order.Request] == nil {
			byName := map[string]recovery.Repeat{}
			byRequest[order.Request] = byName
			calls = append(calls, func(ctx context.Context) { r.repeat(ctx, order.Request, byName) })
		}
		byRequest[order.Request][order.Instance] = order
	}
	return calls
}

// repeated is the result of a repetition on one instance.
type repeated struct {
	name     string
	delivery recovery.Delivery
}

// repeat sends a kept request again, and then starts the next ones for the instances on which it has succeeded. These
// go on together, but wait only for a moment for a slow one.
func (r *recoverer) repeat(ctx context.Context, request *recovery.Request, open map[string]recovery.Repeat) {
	var next []recovery.Repeat
	end := func(order recovery.Repeat, delivery recovery.Delivery) {
		delete(open, order.Instance)
		r.update(func(m *recovery.Machine) {
			if following, hasNext := m.Repeated(time.Now(), order, delivery); hasNext {
				next = append(next, following)
			}
		})
	}
	moments := time.Tick(rpc.SlowAfter)
	results := r.send(ctx, request, open)
	for {
		select {
		case <-moments:
			r.start(ctx, r.callsFor(next)...)
			next = nil
		case result, isRunning := <-results:
			if !isRunning {
				for _, order := range open {
					end(order, recovery.IsUnanswered)
				}
				r.start(ctx, r.callsFor(next)...)
				return
			}
			if order, isOpen := open[result.name]; isOpen {
				end(order, result.delivery)
			}
		}
	}
}

// send begins the call of a repetition. It closes the channel at its end, at which results can be missing.
func (r *recoverer) send(
	ctx context.Context, request *recovery.Request, orders map[string]recovery.Repeat,
) <-chan repeated {
	var nodes []string
	for _, order := range orders {
		nodes = append(nodes, order.Member.Entry.Name)
	}
	results := make(chan repeated, len(nodes))
	caller := rpc.Caller{Origin: recoveryOrigin, AsksOnce: true}
	caller.OnResult = func(name string, verdicts []*starlingv1.NodeVerdict) {
		select {
		case results <- repeated{name, deliveryOf(request, verdicts)}:
		default: // there is room for each target, but the event loop must never wait
		}
	}
	r.start(rpc.WithCaller(api.WithUser(ctx, request.User), caller), func(ctx context.Context) {
		defer close(results)
		// The original timeout can be what was left after a wait.
		r.node.calls.Repeat(ctx, &request.Request, nodes, max(request.Timeout, rpc.DefaultTimeout))
	})
	return results
}

func deliveryOf(request *recovery.Request, verdicts []*starlingv1.NodeVerdict) recovery.Delivery {
	isOpen := func(v *starlingv1.NodeVerdict) bool {
		return v.GetExecuted() != protocol.ExecutedYes.String() || api.IsUnavailable(v)
	}
	switch outcome := outcomeOf(&starlingv1.MulticallResponse{Verdicts: verdicts}, nil); {
	case outcome.Problem == "", slices.ContainsFunc(verdicts, isRefusedVerdict):
		return recovery.HasRun
	case api.LacksSidecar(outcome.Verdict):
		return recovery.IsCutOff
	case outcome.Verdict == protocol.TimedOut.String() && !slices.ContainsFunc(verdicts, hasReply):
		return recovery.IsUnanswered
	case request.IsUnsent && !slices.ContainsFunc(verdicts, isOpen):
		return recovery.HasRun // the error is as final as it would have been in the call, and must not flush all caches
	default: // also an error of the application, because the sender does not learn of this one
		return recovery.HasFailed
	}
}

// hasReply reports whether at least one worker has replied, so that the instance does not hang.
func hasReply(v *starlingv1.NodeVerdict) bool {
	return v.GetExecuted() == protocol.ExecutedYes.String() || v.GetCause() == protocol.CodePartlyReplied
}

func isRefusedVerdict(v *starlingv1.NodeVerdict) bool { return isRefused(v.GetCause()) }

func (r *recoverer) stats() recovery.Stats {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.Stats()
}
