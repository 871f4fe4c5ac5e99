package node

import "github.com/starlingmesh/starling/discovery"

var sourceName = label{name: "source", means: "the name of the discovery source in the configuration"}

// perSource returns a function that reads one value from each discovery source.
func perSource(get func(*discovery.Health) float64) func(*sample, setter) {
	return func(s *sample, set setter) {
		for i := range s.sources {
			set(get(&s.sources[i]), s.sources[i].Source)
		}
	}
}

func discoveryMetrics() []metric {
	by := []label{sourceName}
	return []metric{
		{
			name: "discovery_source_ok", kind: gauge, help: "1 if the last query of the discovery source succeeded, else 0.", labels: by,
			watch: "0: run `starling check` for the reason. The last known addresses stay in use.",
			read:  perSource(func(h *discovery.Health) float64 { return boolean(h.State == discovery.StateOK) }),
		},
		{
			name: "discovery_candidates", kind: gauge, help: "Addresses that the discovery source lists.", labels: by,
			watch: "0 although the cluster has other nodes: run `starling discover` to see what the source returns.",
			read:  perSource(func(h *discovery.Health) float64 { return float64(h.Listed) }),
		},
		{
			name: "discovery_held_back", kind: gauge, help: "Addresses whose removal is delayed, because the source removed suspiciously many at once.", labels: by,
			watch: "Above 0: run `starling discover` to see what the source returns.",
			read:  perSource(func(h *discovery.Health) float64 { return float64(h.Held) }),
		},
		{
			name: "discovery_self_missing", kind: gauge, help: "1 if the discovery source should list this node but does not, else 0.", labels: by,
			watch: "1: other nodes cannot find this node. Check the selector, name and port of the source.",
			read:  perSource(func(h *discovery.Health) float64 { return boolean(h.SelfMissing) }),
		},
		{
			name: "discovery_observations_total", kind: counter, help: "Results that the discovery source returned.", labels: by,
			read: perSource(func(h *discovery.Health) float64 { return float64(h.Observations) }),
		},
		{
			name: "discovery_failures_total", kind: counter, help: "Failed queries of the discovery source, by class of error.",
			watch:  "`auth` means missing permissions, `config` means invalid options. Both need a change of the configuration.",
			labels: []label{sourceName, {name: "class", values: named(discovery.Unavailable, discovery.Misconfigured)}},
			read: func(s *sample, set setter) {
				for _, h := range s.sources {
					for _, class := range named(discovery.Unavailable, discovery.Misconfigured) {
						set(float64(h.Failures[class.name]), h.Source, class.name)
					}
				}
			},
		},
		{
			name: "discovery_restarts_total", kind: counter, help: "Restarts of the discovery source after an error that ended it.", labels: by,
			read: perSource(func(h *discovery.Health) float64 { return float64(h.Restarts) }),
		},
		{
			name: "discovery_rejected_total", kind: counter, help: "Invalid addresses that the discovery source returned.", labels: by,
			read: perSource(func(h *discovery.Health) float64 { return float64(h.Rejected) }),
		},
		{
			name: "discovery_strategy_total", kind: counter, help: "Events that the discovery source counts itself.",
			labels: []label{sourceName, {name: "what", means: "the event; the page of the [source](discovery.md) describes it"}},
			read: func(s *sample, set setter) {
				for _, h := range s.sources {
					for what, n := range h.Counters {
						set(float64(n), h.Source, what)
					}
				}
			},
		},
	}
}

// named returns the names of the classes of errors from first to last.
func named(first, last discovery.Class) []value {
	var list []value
	for c := first; c <= last; c++ {
		list = append(list, value{name: c.String()})
	}
	return list
}
