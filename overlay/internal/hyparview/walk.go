package hyparview

import (
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// startForwardJoins sends a forward join for a new peer to all other peers (HyParView, section 4.2).
func (v *Views) startForwardJoins(joiner *link, out *protocol.Out) {
	for id, l := range v.active.All() {
		if id != joiner.peer.ID {
			out.Add(protocol.Send{Link: l.id, Msg: protocol.ForwardJoin{Joiner: joiner.peer, TTL: v.cfg.ARWL}})
		}
	}
}

// walkForSelf sends a forward join for this node itself. It does so below the floor, if other nodes are known but
// are full or in a cool-down. The node at the end of the walk accepts it and evicts a peer.
func (v *Views) walkForSelf(now time.Time, out *protocol.Out) {
	n := v.active.Len()
	if n == 0 || n >= v.cfg.Floor || v.passive.Len() == 0 || now.Before(v.walkAt) || len(v.self.Addrs) == 0 {
		return
	}
	if v.refusals < v.cfg.Requests && v.freeRequests() <= 0 {
		return
	}
	v.walkAt = now.Add(v.cfg.RefillEvery)
	_, l := v.active.At(v.rng.IntN(n))
	out.Add(protocol.Send{Link: l.id, Msg: protocol.ForwardJoin{Joiner: v.self, TTL: v.cfg.ARWL}})
}

// forwardJoin handles a ForwardJoin. A node with a free place connects to the joining node. A full node forwards the
// message, and connects to the joining node only at the end of the walk.
func (v *Views) forwardJoin(now time.Time, from *link, msg protocol.ForwardJoin, out *protocol.Out) {
	joiner, ttl := msg.Joiner, min(msg.TTL, v.cfg.ARWL)
	if joiner.ID == v.self.ID || joiner.ID.IsZero() || len(joiner.Addrs) == 0 {
		ignore(out, "random_walk_without_node", from.peer.ID)
		return
	}
	mayAsk := !v.leaving && v.mayAsk(now, &joiner)
	// At the first hop, the link would close a triangle with the contact, which adds no new path to a large cluster.
	closesTriangle := ttl == v.cfg.ARWL && v.isLarge()
	if mayAsk && v.freeRequests() > 0 && !closesTriangle {
		v.dial(now, attempt{purpose: forNeighbor, peer: joiner}, joiner.Addrs, protocol.LinkOverlay, out)
		return
	}
	if ttl == v.cfg.PRWL {
		v.hearOf(now, joiner)
	}
	if ttl > 0 {
		if next := v.nextHop(from.peer.ID, joiner.ID); next != nil {
			v.forward(next, protocol.ForwardJoin{Joiner: joiner, TTL: ttl - 1}, ttl, ttl-1, out)
			return
		}
	}
	v.hearOf(now, joiner)
	full := v.active.Len() >= v.cfg.Active
	if mayAsk && full && v.pendingFor(forSplit) == 0 && v.victim(joiner.ID) != nil {
		v.dial(now, attempt{purpose: forSplit, peer: joiner}, joiner.Addrs, protocol.LinkOverlay, out)
	}
}

// forward sends the next message of a random walk.
func (v *Views) forward(next *link, msg protocol.Message, receivedTTL, sentTTL uint8, out *protocol.Out) {
	mustHold(sentTTL < receivedTTL, "H4: a random walk gets shorter with each hop")
	out.Add(protocol.Send{Link: next.id, Msg: msg})
}

// nextHop returns a random peer for a random walk, but not the sender and not the origin. It returns nil if there is
// none.
func (v *Views) nextHop(from, origin peer.ID) *link {
	var others []*link
	for id, l := range v.active.All() {
		if id != from && id != origin {
			others = append(others, l)
		}
	}
	if len(others) == 0 {
		return nil
	}
	return others[v.rng.IntN(len(others))]
}

// shuffleDue plans the next shuffle, and starts this one if it is worth its handshakes.
func (v *Views) shuffleDue(now time.Time, out *protocol.Out) {
	v.shuffleAt = now.Add(v.cfg.ShuffleEvery*4/5 + v.upTo(v.cfg.ShuffleEvery*2/5))
	if v.savesHandshakes() || (v.isCalm() && v.rng.IntN(protocol.CalmFactor) > 0) {
		return
	}
	v.shuffle(now, out)
}

// shuffle starts a shuffle, and probes a node of the passive view.
func (v *Views) shuffle(now time.Time, out *protocol.Out) {
	if n := v.active.Len(); n > 0 {
		_, l := v.active.At(v.rng.IntN(n))
		v.shuffleWith(now, l, out)
	}
	v.probe(now, out)
}

// isCalm reports whether the passive view is at least half full, and has only living members.
func (v *Views) isCalm() bool {
	living := 0
	for _, e := range v.members {
		if v.passive.Has(e.ID) {
			living++
		}
	}
	isStocked := 2*living >= min(v.cfg.Passive, len(v.members)-v.active.Len())
	return len(v.members) > 0 && living == v.passive.Len() && isStocked
}

// shuffleWith sends random nodes of both views over a link (HyParView, section 4.4).
func (v *Views) shuffleWith(now time.Time, l *link, out *protocol.Out) {
	var nodes []protocol.PeerInfo
	for _, i := range v.sample(v.active.Len(), v.cfg.ShuffleActive) {
		if id, other := v.active.At(i); id != l.peer.ID {
			nodes = append(nodes, other.peer)
		}
	}
	passive := v.recentlyMet(now)
	for _, i := range v.sample(len(passive), v.cfg.ShufflePassive) {
		nodes = append(nodes, passive[i])
	}
	v.shuffled = now
	out.Add(protocol.Send{Link: l.id, Msg: protocol.Shuffle{Origin: v.self, TTL: v.cfg.ARWL, Peers: nodes}})
}

// probe connects to the node of the passive view with which this node has not communicated for the longest time.
// Nodes that are not living members come first: no other node detects that a process is down if it never became a
// member. The directory watches the members, so they are probed only to stay recently met. Each probe costs two nodes a
// handshake.
func (v *Views) probe(now time.Time, out *protocol.Out) {
	if v.pendingFor(forProbe) > 0 {
		return
	}
	var living peer.Set
	for _, e := range v.members {
		if v.passive.Has(e.ID) {
			living.Add(e.ID)
		}
	}
	var first candidate
	for _, i := range v.sample(v.passive.Len(), v.passive.Len()) {
		id, c := v.passive.At(i)
		isMember, firstIsMember := living.Has(id), living.Has(first.info.ID)
		if age := now.Sub(c.met); age < v.cfg.ShuffleEvery || isMember && age < v.metFor()/2 {
			continue
		}
		if first.info.ID.IsZero() || (!isMember && firstIsMember) || (isMember == firstIsMember && c.met.Before(first.met)) {
			first = c
		}
	}
	if p := first.info; !p.ID.IsZero() {
		v.dial(now, attempt{purpose: forProbe, peer: p}, p.Addrs, protocol.LinkProbe, out)
	}
}

// forwardShuffle handles a Shuffle. At the end of the random walk it sends random nodes of both views to the origin.
func (v *Views) forwardShuffle(now time.Time, from *link, msg protocol.Shuffle, out *protocol.Out) {
	origin, ttl := msg.Origin, min(msg.TTL, v.cfg.ARWL)
	if origin.ID == v.self.ID || origin.ID.IsZero() {
		ignore(out, "own_shuffle_returned", from.peer.ID)
		return
	}
	nodes := msg.Peers[:min(len(msg.Peers), protocol.MaxPeers)]
	if ttl > 1 && v.active.Len() > 1 {
		if next := v.nextHop(from.peer.ID, origin.ID); next != nil {
			v.forward(next, protocol.Shuffle{Origin: origin, TTL: ttl - 1, Peers: nodes}, ttl, ttl-1, out)
			return
		}
	}
	var reply []protocol.PeerInfo
	all := append(v.activeInfos(), v.recentlyMet(now)...)
	for _, i := range v.sample(len(all), v.cfg.ShuffleActive+v.cfg.ShufflePassive) {
		if all[i].ID != origin.ID {
			reply = append(reply, all[i])
		}
	}
	if len(origin.Addrs) > 0 {
		out.Add(protocol.SendTo{Owner: protocol.OwnerViews, Peer: origin, Msg: protocol.ShuffleReply{Peers: reply}})
	}
	v.hearOf(now, origin)
	for _, info := range nodes {
		v.hearOf(now, info)
	}
}

// shuffleReply handles a ShuffleReply. It is ignored if this node has not sent a Shuffle lately.
func (v *Views) shuffleReply(now time.Time, from peer.ID, msg protocol.ShuffleReply, out *protocol.Out) {
	if v.shuffled.IsZero() || now.Sub(v.shuffled) > v.cfg.ShuffleEvery {
		ignore(out, "unexpected_shuffle_reply", from)
		return
	}
	for _, info := range msg.Peers[:min(len(msg.Peers), protocol.MaxPeers)] {
		v.hearOf(now, info)
	}
}
