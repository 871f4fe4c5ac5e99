package hyparview

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A joining node takes the place of one of its contact's peers, and gets links to both. With fixed contacts (seeds),
// those peers are the previous newcomers, so the cluster would grow as a chain. Instead, a seed refuses the first Join
// and names random members, and the newcomer joins those. If they are silent, it returns to the seed, which accepts it.

// isLarge reports whether the cluster is so large that it matters where a node gets its links.
func (v *Views) isLarge() bool { return len(v.members) > v.cfg.Passive }

// refersToMembers reports whether this node sends a joining node to other members instead of evicting a peer for it.
// A seed recognizes itself by its peers, because all of them have joined here.
func (v *Views) refersToMembers(joiner peer.ID) bool {
	joined := 0
	for _, l := range v.active.All() {
		if l.joined {
			joined++
		}
	}
	hasReturned := v.cooling.Has(joiner)
	return v.isLarge() && joined >= v.cfg.Active && !hasReturned
}

// refer refuses a Join, and names random members. The cool-down records that the node was here.
func (v *Views) refer(now time.Time, l *link, out *protocol.Out) {
	msg := protocol.Refuse{Why: protocol.RefuseCoolDown}
	for _, i := range v.sample(len(v.members), v.cfg.Redirect) {
		if e := v.members[i]; e.ID != l.peer.ID && len(e.Addrs) > 0 {
			msg.Peers = append(msg.Peers, e.Info())
		}
	}
	v.startCoolDown(now, l.peer.ID, v.cfg.RefusalWait, alive)
	out.Add(protocol.Send{Link: l.id, Msg: msg})
	v.hangup(l, "refused", true, out)
}

// followReferral is called when a seed has refused a Join. The next one goes to a node that the seed has named.
func (v *Views) followReferral(now time.Time, seed peer.ID) {
	v.startCoolDown(now, seed, v.cfg.RefusalWait, alive)
	v.contacts.spread = min(v.contacts.spread+1, v.cfg.Spread)
	if v.contacts.returnAt.IsZero() {
		v.contacts.referrer = seed
		v.contacts.returnAt = now.Add(v.level.Timeout(v.cfg.RequestTimeout))
	}
}

// isReferred reports whether this node asks the nodes that its contacts have named, instead of more contacts.
func (v *Views) isReferred() bool { return !v.contacts.returnAt.IsZero() }

// endReferral joins the seed again if none of the named nodes has accepted.
func (v *Views) endReferral(now time.Time, out *protocol.Out) {
	c := &v.contacts
	c.returnAt = time.Time{}
	i := slices.IndexFunc(c.list, func(e contact) bool { return e.node == c.referrer && !v.isJoining(e.key) })
	if i >= 0 && v.active.Len() == 0 && v.freeRequests() > 0 {
		v.dialContact(now, &c.list[i], out)
	}
}

// takePreviousNewcomer returns, once after a referral, the member that started just before this node. Each Join gives
// two links, so newcomers keep one free place, and would ask many random members before they found each other.
func (v *Views) takePreviousNewcomer(now time.Time) (protocol.PeerInfo, bool) {
	if v.contacts.referrer.IsZero() || v.isReferred() {
		return protocol.PeerInfo{}, false
	}
	v.contacts.referrer = peer.ID{}
	var previous protocol.PeerInfo
	for _, e := range v.members {
		if previous.Incarnation < e.Incarnation && e.Incarnation < v.self.Incarnation {
			previous = e.Info()
		}
	}
	return previous, v.mayAsk(now, &previous)
}
