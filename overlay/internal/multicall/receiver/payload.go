package receiver

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A large request is not part of the CALL. The node requests it with PULL from the node that the CALL came from, and gets
// it with CALL_BODY. Only then it forwards the call and runs the handler. So a slow node does not delay others: when it has
// the request, its neighbors have it from other nodes.
//
// A node can also become slow after it has sent the CALL. Then the request is fetched from a second one. When this happens
// depends on how long earlier requests took, so that the payload is sent only once, even if the network is slow for all
// nodes.
//
//	A -> B  CALL (200 KB)       B -> A  CALL_ACCEPTED, PULL
//	C -> B  CALL (200 KB)       B -> C  CALL_DUPLICATE
//	   nothing arrives from A for 180 ms
//	B -> C  PULL                C -> B  CALL_BODY
//	B -> A  ECHO (no results)   B has left A, and reports to the caller directly
//
// A node that does not run the call forwards it at once, and fetches the payload when another node requests it. If no
// neighbor has the payload, the node requests it from the caller.

const (
	// patienceMin is the least time before a second node is asked for a payload.
	patienceMin = 100 * time.Millisecond
	// firstPace is the assumed time for a KiB before any payload was fetched: 10 MB/s.
	firstPace = 100 * time.Microsecond
	// sourcesMax limits the nodes that a payload can be fetched from, and those that wait for it here.
	sourcesMax = 64
	// payloadFor is how long a call waits for another source if no node can send its payload.
	payloadFor = 10 * time.Second
	// pulledMax limits the bytes that are requested over one link at a time. Further calls try again after
	// pullPause. If it is too large, a burst fills the queue of the link at the source, which closes it.
	pulledMax, pullPause = 8 << 20, 5 * time.Millisecond
)

// payload is the state of fetching the payload of a call.
type payload struct {
	tried   int               // how many of the call's sources were asked
	asked   []asked           // sources that have not responded
	caller  bool              // the caller was asked, too
	nextAt  time.Time         // the next source is asked then; zero while there is none
	waiting []protocol.LinkID // nodes that want the payload from this one
}

// asked is a source that was asked for a payload.
type asked struct {
	link protocol.LinkID // 0: the caller, over any connection
	at   time.Time
}

// find returns the index of the source that is at the other end of a link, or -1.
func (p *payload) find(on protocol.LinkID, isCaller bool) int {
	return slices.IndexFunc(p.asked, func(a asked) bool { return a.link == on || a.link == 0 && isCaller })
}

// addSource records that a call has arrived over one more link, so that the payload can be fetched over it.
func (r *Calls) addSource(now time.Time, c *call, on protocol.LinkID, out *protocol.Out) {
	if c.open && !c.complete() && len(c.sources) < sourcesMax {
		c.sources = append(c.sources, on)
		r.fetchPayload(now, c, out)
	}
}

// preferSource is addSource for an ASK. The caller has the payload and has lost its patience, so it is asked at once,
// unless a transfer makes progress. The other sources may all be waiting for one node that hangs.
func (r *Calls) preferSource(now time.Time, c *call, on protocol.LinkID, out *protocol.Out) {
	if len(c.payload.asked) == 0 || len(c.sources) >= sourcesMax {
		r.addSource(now, c, on, out)
	} else if c.open && !c.complete() {
		c.sources = slices.Insert(c.sources, c.payload.tried, on)
		r.nextSourceDue(now, c, out)
	}
}

// fetchPayload requests the payload if it is needed, and plans to ask the next source if the present one does not respond.
func (r *Calls) fetchPayload(now time.Time, c *call, out *protocol.Out) {
	switch {
	case c.complete() || c.state != incomplete && len(c.payload.waiting) == 0: // not needed
	case len(c.payload.asked) == 0:
		r.askSource(now, c, out)
	default:
		r.setPatience(c)
	}
}

// askSource requests the payload from the next source.
func (r *Calls) askSource(now time.Time, c *call, out *protocol.Out) {
	p := &c.payload
	p.nextAt = time.Time{}
	// A payload that another node waits for does not wait, because that node may be the source of the others.
	if len(p.asked) == 0 && len(p.waiting) == 0 && r.isNextSourceBusy(c) {
		p.nextAt = now.Add(pullPause)
		return
	}
	for p.tried < len(c.sources) {
		source := c.sources[p.tried]
		if p.tried++; r.links.IsOpen(source) {
			p.asked = append(p.asked, asked{source, now})
			out.Add(protocol.Send{Link: source, Msg: protocol.Pull{ID: c.ID}})
			r.setPatience(c)
			return
		}
	}
	switch {
	case len(p.asked) > 0:
	case p.caller:
		c.stopAt = deadline.Earliest(c.stopAt, now.Add(payloadFor))
	default:
		p.caller = true
		p.asked = append(p.asked, asked{0, now})
		out.Add(protocol.SendTo{Owner: protocol.OwnerCalls, Peer: c.From, Msg: protocol.Pull{ID: c.ID}})
	}
}

// pull is a payload that counts for the limit of a link.
type pull struct {
	link  protocol.LinkID
	bytes int
}

// countPulled counts the payload of a call for the source that was asked first, or for none.
func (r *Calls) countPulled(c *call) {
	var next pull
	if asked := c.payload.asked; len(asked) > 0 {
		next = pull{asked[0].link, int(c.Size)}
	}
	if next == c.pulled {
		return
	}
	r.pulled[next.link] += next.bytes
	r.pulled[c.pulled.link] -= c.pulled.bytes
	c.pulled = next
	maps.DeleteFunc(r.pulled, func(_ protocol.LinkID, bytes int) bool { return bytes == 0 })
}

// isNextSourceBusy reports whether too much is requested from the source that a call would ask next. A source that
// hangs is not busy for long, because its payloads come from other sources.
func (r *Calls) isNextSourceBusy(c *call) bool {
	left := c.sources[c.payload.tried:]
	i := slices.IndexFunc(left, r.links.IsOpen)
	return i >= 0 && r.pulled[left[i]] >= pulledMax
}

// setPatience sets when the next source is asked, if there is one: after four times the usual time, and after eight times as
// long for each further source. If this node itself is slow, more sources make it slower.
func (r *Calls) setPatience(c *call) {
	p := &c.payload
	if p.tried < len(c.sources) && p.nextAt.IsZero() {
		last := p.asked[len(p.asked)-1]
		usual := r.links.RTT(last.link) + time.Duration(c.Size/1024)*r.pace
		p.nextAt = last.at.Add((patienceMin + 4*usual) << min(3*(len(p.asked)-1), 12))
	}
}

// nextSourceDue asks the next source, unless the payload can be on its way over a busy link. A source other than the
// caller has only half of the time until the deadline, because it may be the only slow one.
func (r *Calls) nextSourceDue(now time.Time, c *call, out *protocol.Out) {
	var until time.Time
	for _, a := range c.payload.asked {
		node := cmp.Or(r.links.NodeOf(a.link), c.ID.Caller)
		busy := r.links.NodeBusyUntil(node)
		if half := a.at.Add(c.Deadline.Sub(a.at) / 2); node != c.ID.Caller && busy.After(half) {
			busy = half
		}
		until = deadline.Later(until, busy)
	}
	if now.Before(until) {
		c.payload.nextAt = until
		return
	}
	r.askSource(now, c, out)
}

// sourceFailed removes a source. If no other one was asked, the next is asked at once.
func (r *Calls) sourceFailed(now time.Time, c *call, on protocol.LinkID, isCaller bool, out *protocol.Out) {
	p := &c.payload
	if i := p.find(on, isCaller); i >= 0 {
		if p.asked = slices.Delete(p.asked, i, i+1); len(p.asked) == 0 {
			r.askSource(now, c, out)
		}
	}
}

// payloadLinkDown handles the end of a connection for the payload of a call.
func (r *Calls) payloadLinkDown(now time.Time, c *call, id protocol.LinkID, node peer.ID, out *protocol.Out) {
	c.payload.waiting = without(c.payload.waiting, id)
	isCaller := node == c.ID.Caller
	c.payload.caller = c.payload.caller && !isCaller // it can be asked again
	r.sourceFailed(now, c, id, isCaller, out)
}

// PullFailed handles a PULL to the caller that could not be sent.
func (r *Calls) PullFailed(now time.Time, m protocol.Pull, out *protocol.Out) {
	if c := r.calls[m.ID]; c != nil {
		r.sourceFailed(now, c, 0, true, out)
		r.update(now, c, out)
	}
}

// Pull handles PULL: another node wants the payload.
func (r *Calls) Pull(now time.Time, on protocol.LinkID, m protocol.Pull, out *protocol.Out) {
	c := r.calls[m.ID]
	switch {
	case c == nil || !c.open || !c.complete() && len(c.payload.waiting) >= sourcesMax:
		out.Add(protocol.Send{Link: on, Msg: protocol.CallBody{ID: m.ID, Gone: true}})
	case c.complete():
		r.sendPayload(c, on, out)
	default:
		c.payload.waiting = append(c.payload.waiting, on)
		r.fetchPayload(now, c, out)
		r.update(now, c, out)
	}
}

func (r *Calls) sendPayload(c *call, on protocol.LinkID, out *protocol.Out) {
	r.stats.Payloads++
	out.Add(protocol.Send{Link: on, Msg: protocol.CallBody{ID: c.ID, Payload: c.Request.Payload}})
}

// CallBody handles CALL_BODY.
func (r *Calls) CallBody(now time.Time, on protocol.LinkID, from peer.ID, m protocol.CallBody, out *protocol.Out) {
	c := r.calls[m.ID]
	if c == nil || !c.open || c.complete() {
		return
	}
	switch {
	case m.Gone || len(m.Payload) != int(c.Size):
		out.Add(protocol.Ignored{Why: "call_payload_unavailable", Peer: c.ID.Caller})
		r.sourceFailed(now, c, on, from == c.ID.Caller, out)
	case !r.hasRoom(c.ID.Caller, len(m.Payload)):
		r.dropPayload(now, c, out)
	default:
		i := c.payload.find(on, from == c.ID.Caller)
		if i >= 0 {
			took := now.Sub(c.payload.asked[i].at) - r.links.RTT(on)
			r.pace = (r.pace + max(0, took)*1024/time.Duration(c.Size)) / 2
		}
		if i > 0 && c.relay != nil {
			c.relay.Leave(out)
		}
		r.setPayload(c, m.Payload, from)
		r.payloadArrived(now, c, out)
	}
	r.update(now, c, out)
}

// dropPayload is called when a payload has arrived and there is no memory for it any more. The call is rejected.
func (r *Calls) dropPayload(now time.Time, c *call, out *protocol.Out) {
	out.Add(protocol.Ignored{Why: "call_payload_without_memory", Peer: c.ID.Caller})
	for _, l := range c.payload.waiting {
		out.Add(protocol.Send{Link: l, Msg: protocol.CallBody{ID: c.ID, Gone: true}})
	}
	c.payload = payload{}
	if c.state == incomplete {
		r.finish(now, c, r.Overloaded().Result, out)
	}
}

// payloadArrived continues with a call whose request is complete.
func (r *Calls) payloadArrived(now time.Time, c *call, out *protocol.Out) {
	r.forward(now, c, out)
	for _, l := range c.payload.waiting {
		r.sendPayload(c, l, out)
	}
	c.payload = payload{}
	if !c.stopAt.IsZero() {
		c.stopAt = c.Deadline
	}
	if c.state == incomplete {
		c.state = undecided
		r.decide(now, c, out)
	}
}
