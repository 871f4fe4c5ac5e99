package mutations

// links has mutations of the active and passive views.
var links = []mutation{
	{
		"H1", "a peer is also in the passive view", "overlay/internal/hyparview/passive.go",
		`len(info.Addrs) == 0 || v.active.Has(info.ID) {`,
		`len(info.Addrs) == 0 {`,
		swarm(1), "",
	},
	{
		"H2", "a full view accepts every request", "overlay/internal/hyparview/receive.go",
		`if !bridge && v.active.Len() >= v.cfg.Active && !v.makeRoom(now, l, r.high || joinsRunning, out) {`,
		`if !bridge && v.active.Len() > 64 && !v.makeRoom(now, l, r.high || joinsRunning, out) {`,
		swarm(1), "",
	},
	{
		"H3", "a node stays a peer when its link breaks", "overlay/internal/hyparview/links.go",
		"v.active.Delete(l.peer.ID)\n\t\tv.failed(now, l.peer)\n\t\tout.Add(",
		"v.failed(now, l.peer)\n\t\tout.Add(",
		swarm(1), "",
	},
	{
		"H3", "a request continues although the request of the other node was accepted", "overlay/internal/hyparview/receive.go",
		"\tv.cancelRequestTo(l.peer.ID, out)\n",
		"\t_ = v.cancelRequestTo\n",
		test("overlay/internal/explore", "TestLinksAreSymmetricWhateverBreaks"), "H3: no request is sent to a peer",
	},
	{
		"H4", "a forward join never ends", "overlay/internal/hyparview/walk.go",
		`v.forward(next, protocol.ForwardJoin{Joiner: joiner, TTL: ttl - 1}`,
		`v.forward(next, protocol.ForwardJoin{Joiner: joiner, TTL: ttl}`,
		swarm(1), "",
	},
	{
		"H5", "a full node refuses without a reason", "overlay/internal/hyparview/receive.go",
		"if !high {\n\t\tv.refuse(now, l, protocol.RefuseFull, out)",
		"if !high {\n\t\tv.refuse(now, l, 0, out)",
		swarm(2), "",
	},
	{
		"H6", "a peer whose link failed moves to the passive view", "overlay/internal/hyparview/links.go",
		"v.failed(now, l.peer)\n\t\tout.Add(protocol.NeighborDown{Link: l.id, Peer: l.peer.ID, Why: protocol.DownFailed",
		"v.addPassive(l.peer, now)\n\t\tout.Add(protocol.NeighborDown{Link: l.id, Peer: l.peer.ID, Why: protocol.DownFailed",
		swarm(1), "",
	},
	{
		"H7", "the end of an old link ends the current one", "overlay/internal/hyparview/links.go",
		"case stateIdle, stateClosing:\n\tcase stateRequested:\n\t\tif down.Why",
		"case stateIdle:\n\tcase stateClosing:\n\t\tif current, ok := v.active.Get(l.peer.ID); ok {\n\t\t\tv.replace(current, \"failed\", out)\n\t\t}\n\tcase stateRequested:\n\t\tif down.Why",
		test("overlay/internal/hyparview", "TestMessagesAndTheEndOfAReplacedLinkAreIgnored"), "",
	},
	{
		"H8", "a node is asked during its cool-down", "overlay/internal/hyparview/request.go",
		`!v.active.Has(info.ID) && !v.isCooling(now, info.ID) && !v.isRequested(info.ID)`,
		`!v.active.Has(info.ID) && !v.isRequested(info.ID)`,
		swarm(1), "",
	},
	{
		"H9", "a request without a response is not withdrawn", "overlay/internal/hyparview/links.go",
		`v.withdraw(l, protocol.ByeTrimmed, "no response", out)`,
		`l.state, l.deadline = stateClosing, time.Time{}`,
		swarm(70), "",
	},
	{
		"H10", "no bridge to another part of the cluster is opened", "overlay/internal/core/route.go",
		`if !w.Bridge.ID.IsZero() {`,
		`if false {`,
		test("overlay/internal/sim", "TestHalvesThatWereCutApartAreOneWithinAMinute/4_and_4,_remembered"), "",
	},
	{
		"H11", "the active view is filled only with two peers", "overlay/internal/hyparview/request.go",
		`return min(v.cfg.Requests, v.cfg.Active-v.active.Len()) - n`,
		`return min(v.cfg.Requests, 2-v.active.Len()) - n`,
		swarm(5), "",
	},
	{
		"H12", "a member that is down stays in the passive view", "overlay/internal/hyparview/views.go",
		"v.passive.Delete(id)\n\tv.startCoolDown(now, id, v.cfg.CoolDown, max(1, incarnation))",
		"v.startCoolDown(now, id, v.cfg.CoolDown, max(1, incarnation))",
		swarm(12), "",
	},
	{
		"H13", "every request has high priority", "overlay/internal/hyparview/request.go",
		`return v.active.Len() <= 1 && v.refusals >= 2*v.cfg.Requests`,
		`return true`,
		swarm(2), "",
	},
}
