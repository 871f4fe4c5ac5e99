package node

import (
	"maps"
	"slices"
	"time"

	"github.com/starlingmesh/starling/extras/recovery"
)

// recoverySeriesMax limits the series of pending recoveries.
const recoverySeriesMax = 100

// pendingRecoveries returns those that are worth an alert.
func pendingRecoveries(s *sample) []recovery.Pending {
	return slices.DeleteFunc(s.recoverer.pending(), func(p recovery.Pending) bool { return p.IsDropped || p.IsKept })
}

func recoveryMetrics() []metric {
	return []metric{
		{
			name: "rpc_recoveries_pending", kind: gauge,
			help: "Recoveries that wait for instances which have missed calls of this node.",
			watch: "Above 0, instances can serve old data. `starling check` shows what each recovery waits for. " +
				"Without a complete list of instances, a removed one counts until it is forgotten.",
			read: func(s *sample, set setter) { set(float64(len(pendingRecoveries(s)))) },
		},
		{
			name: "recovery_writes_total", kind: counter,
			help: "Writes of this node to the replicated state about missed and slow calls. Every node receives each one.",
			read: func(s *sample, set setter) { set(float64(s.recoverer.writeCount())) },
		},
		{
			name: "rpc_recovery_pending_seconds", kind: gauge,
			help: "Time since an instance first missed a call, for the 100 oldest pending recoveries.",
			labels: []label{
				{name: "target", means: "the name of the instance"},
				{name: "method", means: "the method that recovers it"},
			},
			read: func(s *sample, set setter) {
				marks := pendingRecoveries(s)
				for _, m := range marks[:min(len(marks), recoverySeriesMax)] {
					set(time.Since(m.Since).Seconds(), m.Instance, m.Recovery)
				}
			},
		},
	}
}

func repetitionMetrics() []metric {
	return []metric{
		{
			name: "repeat_kept_requests", kind: gauge,
			help:  "Missed requests that this node keeps to repeat them. A request counts once for each instance.",
			watch: "Above 0, instances can serve old data. `starling check` names them.",
			read: func(s *sample, set setter) {
				kept := 0
				for _, p := range s.recoverer.pending() {
					if p.IsKept && !p.IsDropped {
						kept += p.Calls()
					}
				}
				set(float64(kept))
			},
		},
		{
			name: "repeat_kept_bytes", kind: gauge,
			help: "Memory of the kept requests.",
			read: func(s *sample, set setter) { set(float64(s.recoverer.stats().KeptBytes)) },
		},
		{
			name: "repeat_delivered_total", kind: counter,
			help: "Kept requests that have reached their instance.",
			read: func(s *sample, set setter) { set(float64(s.recoverer.stats().Repeated)) },
		},
		{
			name: "repeat_replaced_total", kind: counter,
			help:   "Times that an instance got a recovery instead of a repetition of its missed requests.",
			watch:  "Each one can cost a warm cache.",
			labels: []label{{name: "reason", means: "why the requests were not repeated", values: reasonValues()}},
			read: func(s *sample, set setter) {
				replaced := s.recoverer.stats().Replaced
				for reason := range recovery.Reasons {
					set(float64(replaced[reason]), string(reason))
				}
			},
		},
	}
}

func reasonValues() (values []value) {
	for _, reason := range slices.Sorted(maps.Keys(recovery.Reasons)) {
		values = append(values, value{string(reason), reason.Text()})
	}
	return values
}
