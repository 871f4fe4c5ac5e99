package node

func stateMetrics() []metric {
	by := []label{{name: "group", means: "a name in `state.groups`"}}
	return []metric{
		{
			name: "state_entries", kind: gauge, help: "Entries of the replicated state in the memory of this node, including those of nodes that are down.",
			watch: "`starling_overlay_frames_total` with `message=\"state_pull\"` counts how often this node requested entries that it lacked.",
			read:  func(s *sample, set setter) { set(float64(s.overlay.Core.State.Entries)) },
		},
		{
			name: "state_bytes", kind: gauge, help: "Memory of these entries.",
			watch: "At the [limit](limits.md), `starling_rpc_refused_total` counts refused writes with the reason `STATE_FULL`, and this node lacks entries of others.",
			read:  func(s *sample, set setter) { set(float64(s.overlay.Core.State.Bytes)) },
		},
		{
			name: "state_group_nodes", kind: gauge, help: "Running nodes in a state group of this node, including this one.", labels: by,
			watch: "1: no other node has a copy. The entries of the group are lost with this node.",
			read: func(s *sample, set setter) {
				for _, g := range s.overlay.Core.State.Groups {
					set(float64(g.Nodes), g.Name)
				}
			},
		},
		{
			name: "state_group_bytes", kind: gauge, help: "Memory of the entries of a state group. It is a part of starling_state_bytes.", labels: by,
			watch: "The groups of a node share one [limit](limits.md).",
			read: func(s *sample, set setter) {
				for _, g := range s.overlay.Core.State.Groups {
					set(float64(g.Bytes), g.Name)
				}
			},
		},
	}
}
