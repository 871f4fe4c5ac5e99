package state

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// silentAfter is the time after which a neighbor that does not respond is reported. A node that has failed is down much earlier.
const silentAfter = 30 * time.Second

// group is one state group of this node.
type group struct {
	*State
	name string
	self peer.ID

	ring      ring
	neighbors []neighbor
	lastLink  protocol.LinkID

	syncBegan time.Time // zero: the node waits for the member list
	syncAt    time.Time // when to pull again; zero: not at all
}

// neighbor is a node with which this one exchanges digests.
type neighbor struct {
	id         peer.ID
	link       protocol.LinkID // identifies the node for the State; it is no connection
	hasDigest  bool            // it has sent one
	unanswered time.Time       // when the first message was sent since the last one was received
	sent       time.Time       // when the last one was sent
}

// isSilent reports whether this node still sends messages to the neighbor, and has received none for silentAfter.
func (n *neighbor) isSilent(now time.Time) bool {
	return !n.unanswered.IsZero() && n.sent.Sub(n.unanswered) >= silentAfter && now.Sub(n.sent) < silentAfter
}

// find returns the neighbor with an ID, or nil.
func (g *group) find(id peer.ID) *neighbor {
	if i := slices.IndexFunc(g.neighbors, func(n neighbor) bool { return n.id == id }); i >= 0 {
		return &g.neighbors[i]
	}
	return nil
}

// learn computes the ring and the neighbors from the member list.
func (g *group) learn(now time.Time, members GroupMembers, out *protocol.Out) {
	var others []peer.ID
	for _, m := range othersIn(members.Roster(), g.name) {
		if m.TakesPart() {
			others = append(others, m.Entry.ID)
		}
	}
	g.ring = newRing(g.self, others)
	wanted := g.ring.neighbors()
	g.neighbors = slices.DeleteFunc(g.neighbors, func(n neighbor) bool {
		if wanted.Has(n.id) {
			return false
		}
		g.NeighborDown(now, n.link, out)
		return true
	})
	for _, id := range wanted.IDs() {
		if g.find(id) == nil {
			g.lastLink++
			g.neighbors = append(g.neighbors, neighbor{id: id, link: g.lastLink})
			g.NeighborUp(g.lastLink, out)
		}
	}
}

// sync pulls from the neighbors until this node has the entries of the group (R12).
func (g *group) sync(now time.Time, members GroupMembers, out *protocol.Out) {
	if !deadline.Due(now, g.syncAt) {
		return
	}
	g.syncAt = time.Time{}
	g.learn(now, members, out)
	switch {
	case !g.IsSyncing():
	case g.HasCopied(), g.IsFirst(members):
		g.Complete(out)
	default:
		g.syncAt = SyncAgain(now, g.syncBegan)
		g.PullFromAll(now, out)
	}
}

// receive handles a message of the group. Updates and pulls can come from any node, because a new node is not in all member lists yet.
func (g *group) receive(now time.Time, link protocol.LinkID, from peer.ID, msg protocol.Message, out *protocol.Out) {
	n := g.find(from)
	if n != nil {
		n.unanswered = time.Time{}
	}
	switch m := msg.(type) {
	case protocol.GroupUpdate:
		if m.Update.Size() > protocol.MaxGroupUpdate {
			out.Add(protocol.Ignored{Why: WhyTooLarge, Peer: from})
			return
		}
		g.forward(g.self, m, out)
		g.Update(now, m.Origin, m.Update, out)
	case protocol.StatePull:
		g.Receive(now, link, from, m, out) // the response uses the same connection
	default:
		if n == nil {
			return // the member lists differ for a moment
		}
		if _, isDigest := m.(protocol.StateDigest); isDigest && !n.hasDigest {
			n.hasDigest = true
			g.SendDigest(n.link, out) // the first one may have arrived before this node was a neighbor there
		}
		g.Receive(now, n.link, from, m, out)
		if g.HasCopied() && !g.syncAt.IsZero() {
			g.syncAt = now
		}
	}
}

// forward sends an update to the nodes between an ID and m.Until.
func (g *group) forward(after peer.ID, m protocol.GroupUpdate, out *protocol.Out) {
	for first, until := range g.ring.divide(after, m.Until) {
		m.Until = until
		sendTo(first, m, out)
	}
}

// route adds an output of the State to out. It addresses messages to the nodes of the group.
func (g *group) route(now time.Time, o protocol.Output, out *protocol.Out) {
	switch o := o.(type) {
	case protocol.PublishState:
		if o.Update.Size() <= protocol.MaxGroupUpdate { // otherwise the others pull it
			g.forward(g.self, protocol.GroupUpdate{Group: g.name, Origin: g.self, Until: g.self, Update: o.Update}, out)
		}
	case protocol.Send:
		if _, isResponse := o.Msg.(protocol.StateReplicas); isResponse {
			out.Add(o)
		} else if i := slices.IndexFunc(g.neighbors, func(n neighbor) bool { return n.link == o.Link }); i >= 0 {
			n := &g.neighbors[i]
			n.unanswered, n.sent = deadline.Earliest(n.unanswered, now), now
			sendTo(n.id, o.Msg, out)
		}
	default:
		out.Add(o)
	}
}

func sendTo(id peer.ID, m protocol.Message, out *protocol.Out) {
	out.Add(protocol.SendTo{Owner: protocol.OwnerState, Peer: protocol.PeerInfo{ID: id}, Msg: m})
}
