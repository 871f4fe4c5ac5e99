package direct

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/links"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// HelpMax limits the requests that a node sends for others at the same time.
const HelpMax = 1024

// Helper sends requests for neighbors that cannot reach a target, and returns the answers. It is not safe for concurrent
// use.
type Helper struct {
	links *links.Table
	open  []help
}

// help is a request that this node has sent for a neighbor.
type help struct {
	id     protocol.CallID
	target peer.ID
	on     protocol.LinkID // the neighbor's link
	until  time.Time
}

// NewHelper returns the helper of a node.
func NewHelper(table *links.Table) *Helper { return &Helper{links: table} }

// Len returns the number of requests without a result.
func (h *Helper) Len() int { return len(h.open) }

// Help sends a request to a target for a neighbor. It sends no invalid request, because the target would take this node for a hostile one.
func (h *Helper) Help(now time.Time, on protocol.LinkID, from peer.ID, m protocol.Help, out *protocol.Out) {
	ask := m.Ask
	if id := ask.Call.ID; !id.Target.IsZero() && id.Target != m.Target.ID {
		out.Add(protocol.Ignored{Why: "call_for_wrong_node", Peer: from})
		return
	}
	if !ask.Call.HasValidSize() {
		out.Add(protocol.Ignored{Why: "call_invalid_size", Peer: from})
		return
	}
	ask.Call = h.links.Delayed(now, ask.Call, h.links.Age(now, on, ask.Call.Stamp))
	one := help{ask.Call.ID, m.Target.ID, on, now.Add(ask.Call.Remaining)}
	h.open = slices.DeleteFunc(h.open, func(o help) bool { return now.After(o.until) })
	if len(h.open) >= HelpMax {
		one.failed(out)
		return
	}
	h.open = append(h.open, one)
	out.Add(protocol.SendTo{Owner: protocol.OwnerCalls, Peer: m.Target, Msg: ask})
}

// Answer returns an answer of a target. The one with the result is the last.
func (h *Helper) Answer(m protocol.Answer, out *protocol.Out) {
	h.open = slices.DeleteFunc(h.open, func(o help) bool {
		if o.id != m.ID || o.target != m.Node {
			return false
		}
		out.Add(protocol.Send{Link: o.on, Msg: m})
		return m.Result != nil
	})
}

// NotSent handles a request that this node could not send either.
func (h *Helper) NotSent(id protocol.CallID, target peer.ID, out *protocol.Out) {
	h.open = slices.DeleteFunc(h.open, func(o help) bool {
		match := o.id == id && o.target == target
		if match {
			o.failed(out)
		}
		return match
	})
}

// LinkDown handles the end of a connection, to a neighbor or to a target.
func (h *Helper) LinkDown(id protocol.LinkID, node peer.ID, out *protocol.Out) {
	h.open = slices.DeleteFunc(h.open, func(o help) bool {
		if o.on != id && o.target == node {
			o.failed(out)
		}
		return o.on == id || o.target == node
	})
}

// failed sends the same reason for every failure. Otherwise the neighbor could use this node to find open ports.
func (o help) failed(out *protocol.Out) {
	out.Add(protocol.Send{Link: o.on, Msg: protocol.Helpless{ID: o.id, Target: o.target, Why: protocol.DialNetwork}})
}
