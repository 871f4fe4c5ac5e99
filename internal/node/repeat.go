package node

import (
	"context"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/internal/recovery"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc"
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

// repeat sends a kept request again, and then the next ones for its instance as long as they succeed.
func (r *recoverer) repeat(ctx context.Context, order recovery.Repeat) {
	ctx = rpc.WithCaller(ctx, rpc.Caller{Origin: recoveryOrigin})
	for hasNext := true; hasNext; {
		// The original timeout can be what was left after a wait.
		timeout := max(order.Request.Timeout, rpc.DefaultTimeout)
		asUser := api.WithUser(ctx, order.Request.User)
		response, err := r.node.calls.Repeat(asUser, &order.Request.Request, order.Member.Entry.ID, timeout)
		delivery := deliveryOf(order.Request, response, err)
		r.update(func(m *recovery.Machine) { order, hasNext = m.Repeated(time.Now(), order, delivery) })
	}
}

func deliveryOf(request *recovery.Request, response *starlingv1.MulticallResponse, err error) recovery.Delivery {
	isOpen := func(v *starlingv1.NodeVerdict) bool {
		return v.GetExecuted() != protocol.ExecutedYes.String() || api.IsUnavailable(v)
	}
	switch outcome := outcomeOf(response, err); {
	case outcome.Problem == "", slices.ContainsFunc(response.GetVerdicts(), isRefusedVerdict):
		return recovery.HasRun
	case api.LacksSidecar(outcome.Verdict):
		return recovery.IsCutOff
	case len(response.GetVerdicts()) == 0, outcome.Verdict == protocol.TimedOut.String():
		return recovery.IsUnanswered
	case request.IsUnsent && !slices.ContainsFunc(response.GetVerdicts(), isOpen):
		return recovery.HasRun // the error is as final as it would have been in the call, and must not flush all caches
	default: // also an error of the application, because the sender does not learn of this one
		return recovery.HasFailed
	}
}

func isRefusedVerdict(v *starlingv1.NodeVerdict) bool {
	return isRefused(rpc.Result{Verdict: v.GetVerdict(), Reason: v.GetReason()})
}

func (r *recoverer) stats() recovery.Stats {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machine.Stats()
}
