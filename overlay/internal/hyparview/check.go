package hyparview

import "time"

// check panics if the views are inconsistent. It runs after each change, also in production. The invariants H4 (random walks get
// shorter), H5 (refusals have reasons) and H8 (no request during a cool-down) are checked where the messages are sent.
func (v *Views) check() {
	mustHold(!v.active.Has(v.self.ID) && !v.passive.Has(v.self.ID), "H1: a node is not in its own views")
	mustHold(v.ordinary() <= v.cfg.Active, "H2: the active view has a limit")
	mustHold(v.active.Len()-v.ordinary() <= v.cfg.Bridges, "H2: the number of bridges has a limit")
	mustHold(v.passive.Len() <= v.cfg.Passive, "H2: the passive view has a limit")
	mustHold(v.cooling.Len() <= coolingMax, "H2: the number of cool-downs has a limit")
	mustHold(len(v.preferred) <= v.cfg.Redirect, "H2: the number of preferred nodes has a limit")
	mustHold(v.pending((*attempt).needsPlace) <= v.cfg.Requests, "H2: the number of requests has a limit")

	active := 0
	for i, l := range v.links {
		mustHold(i == 0 || v.links[i-1].id < l.id, "links are sorted")
		waits := l.state == stateIdle || l.state == stateRequested || l.state == stateDraining
		mustHold(waits == !l.deadline.IsZero(), "a link has a deadline if and only if it waits")
		if l.state == stateActive {
			active++
		}
	}
	mustHold(active == v.active.Len(), "H3: each peer has one active link")
	for id, l := range v.active.All() {
		mustHold(l.state == stateActive && l.peer.ID == id && v.find(l.id) == l, "H3: the link of a peer is open")
		mustHold(!v.passive.Has(id), "H1: no node is in both views")
		mustHold(v.peerWithNameOf(&l.peer) == nil, "H1: each peer has another name")
	}
}

// checkAttempt panics if this node must not ask another one.
func (v *Views) checkAttempt(now time.Time, a *attempt) {
	mustHold(!v.leaving, "a node that leaves sends no requests")
	if a.purpose == forContact || a.purpose == forProbe {
		return
	}
	mustHold(a.peer.ID != v.self.ID && !v.active.Has(a.peer.ID), "H1: a node asks neither itself nor a peer")
	mustHold(v.active.Len() == 0 || !v.isCooling(now, a.peer.ID), "H8: a node with peers asks no node during its cool-down")
}

func mustHold(ok bool, condition string) {
	if !ok {
		panic("hyparview: this must always hold: " + condition)
	}
}
