package plumtree

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// neighbor is a link of the active view.
type neighbor struct {
	link protocol.LinkID
	peer peer.ID
	met  time.Time // when its first link came up, as far as this node remembers
	lazy uint32    // bit i is set if the link is lazy for stream i; so each link is eager or lazy (P1)

	announce   []*cached // for the next IHave
	announceAt time.Time // when it is sent; zero: nothing to announce

	requested []numbered // by the peer, and not sent yet because of its rate limit
	sendAt    time.Time  // when to continue; zero: nothing is requested
	sent      bucket     // bytes that were sent on request

	missing   int                         // missing broadcasts that this node knows because of the peer's messages
	responded time.Time                   // when the peer last sent a requested broadcast
	pruned    [protocol.Streams]time.Time // when this node last sent Prune
	compared  [protocol.Streams]time.Time // when this node last compared the numbers of the peer's own broadcasts

	rtts []time.Duration // the last round trips, at most rttsMax
	rtt  time.Duration   // their median

	clock peerClock
}

// rttsMax is the number of round trips whose median determines T1.
const rttsMax = 9

func (n *neighbor) isLazy(stream uint8) bool { return n.lazy&(1<<stream) != 0 }
func (n *neighbor) setLazy(stream uint8)     { n.lazy |= 1 << stream }
func (n *neighbor) setEager(stream uint8)    { n.lazy &^= 1 << stream }

// timeout returns T1 of the link: three round trips, within the configured limits. A single slow round trip does not count, because
// the node would request missing broadcasts so late that its peers do not have them any more.
func (n *neighbor) timeout(cfg *Config) time.Duration {
	return min(max(cfg.GraftAfter, 3*n.rtt), cfg.GraftAfterMax)
}

// bucket is a token bucket. It refills with the rate per second up to burst. The zero bucket is full.
type bucket struct {
	used float64
	at   time.Time
}

// left returns the number of tokens that are left.
func (b *bucket) left(now time.Time, rate, burst int) float64 {
	if now.After(b.at) {
		b.used = max(0, b.used-now.Sub(b.at).Seconds()*float64(rate))
		b.at = now
	}
	return float64(burst) - b.used
}

func (b *bucket) take(n int) { b.used += float64(n) }

// refillAt returns the time at which a token is left again.
func (b *bucket) refillAt(now time.Time, rate, burst int) time.Time {
	short := max(0, b.used-float64(burst)) + 1
	return now.Add(max(time.Millisecond, time.Duration(short/float64(rate)*float64(time.Second))))
}

// NeighborUp is called when a link was added to the active view. The recent broadcasts are announced over it.
func (t *Tree) NeighborUp(now time.Time, link protocol.LinkID, id peer.ID, out *protocol.Out) {
	mustHold(link != 0 && t.neighbor(link) == nil, "a link comes up once")
	if t.firstUp.IsZero() {
		t.firstUp = now
	}
	n := &neighbor{link: link, peer: id, met: now}
	t.neighbors = append(t.neighbors, n)
	t.cache.expire(now.Add(-t.cfg.CacheFor))
	var recent []numbered
	for _, e := range t.cache.queue {
		if e.id.Origin != id {
			recent = append(recent, numbered{e.id, protocol.RoundHistory})
		}
	}
	ranges(recent, func(stream uint8, list []protocol.Range) {
		out.Add(protocol.Send{Link: link, Msg: protocol.IHave{Stream: stream, Ranges: list}})
	})
	t.reconnected(now, n, out)
}

// NeighborDown is called when a link has left the active view. Broadcasts that were requested over it are
// requested from other peers.
func (t *Tree) NeighborDown(now time.Time, link protocol.LinkID, out *protocol.Out) {
	if t.neighbor(link) == nil {
		return
	}
	t.remember(t.neighbor(link))
	t.neighbors = slices.DeleteFunc(t.neighbors, func(n *neighbor) bool { return n.link == link })
	t.cache.forgetLink(link)
	for _, w := range t.sortedWindows(func(w *window) bool { return len(w.missing) > 0 }) {
		for i := range w.missing {
			t.sourceFailed(now, w, &w.missing[i], link)
		}
		t.reschedule(w)
	}
	t.sendRequests(out)
}

// Timing stores a round trip time of a link.
func (t *Tree) Timing(link protocol.LinkID, rtt time.Duration) {
	if n := t.neighbor(link); n != nil {
		if len(n.rtts) == rttsMax {
			n.rtts = slices.Delete(n.rtts, 0, 1)
		}
		n.rtts = append(n.rtts, max(rtt, 0))
		n.rtt = slices.Sorted(slices.Values(n.rtts))[len(n.rtts)/2]
	}
}

// Links returns the links of the active view in the order in which they came up, and those of them that are
// eager in a stream.
func (t *Tree) Links(stream uint8) (all, eager []protocol.LinkID) {
	for _, n := range t.neighbors {
		all = append(all, n.link)
		if !n.isLazy(stream) {
			eager = append(eager, n.link)
		}
	}
	return all, eager
}

// Degree returns the number of links in the active view.
func (t *Tree) Degree() int { return len(t.neighbors) }

// neighbor returns a link of the active view, or nil.
func (t *Tree) neighbor(link protocol.LinkID) *neighbor {
	for _, n := range t.neighbors {
		if n.link == link {
			return n
		}
	}
	return nil
}

// forward sends a broadcast over the eager links, and announces it over the lazy ones.
func (t *Tree) forward(now time.Time, e *cached, out *protocol.Out) {
	for _, n := range t.neighbors {
		switch {
		case e.isAt(n.link):
		case n.peer == e.id.Origin:
		case n.isLazy(e.id.Stream):
			if len(n.announce) == 0 {
				n.announceAt = now.Add(t.cfg.AnnounceEvery)
			}
			n.announce = append(n.announce, e)
		default:
			t.push(now, e, n, out)
		}
	}
	for _, n := range t.neighbors {
		if len(n.announce) >= announceMax {
			n.sendAnnouncements(out)
		}
	}
}

// announceMax is the number of announcements that are sent without waiting for AnnounceEvery.
const announceMax = protocol.MaxRanges

// sendAnnouncements sends the collected announcements, except for broadcasts that the peer has received since.
func (n *neighbor) sendAnnouncements(out *protocol.Out) {
	n.announceAt = time.Time{}
	announce := make([]numbered, 0, len(n.announce))
	for _, e := range n.announce {
		if !e.isAt(n.link) {
			announce = append(announce, numbered{e.id, e.hops})
		}
	}
	ranges(announce, func(stream uint8, list []protocol.Range) {
		out.Add(protocol.Send{Link: n.link, Msg: protocol.IHave{Stream: stream, Ranges: list}})
	})
	clear(n.announce)
	n.announce = n.announce[:0]
}

// requests collects the IDs for the Graft or GraftMiss messages of one step.
type requests []request

type request struct {
	link protocol.LinkID
	id   protocol.MsgID
}

func (r *requests) add(link protocol.LinkID, id protocol.MsgID) { *r = append(*r, request{link, id}) }

// to returns the IDs for a link.
func (r requests) to(link protocol.LinkID) []numbered {
	var list []numbered
	for _, x := range r {
		if x.link == link {
			list = append(list, numbered{id: x.id})
		}
	}
	return list
}

// sendRequests sends the Graft and GraftMiss messages of this step.
func (t *Tree) sendRequests(out *protocol.Out) {
	if len(t.grafts) == 0 && len(t.misses) == 0 {
		return
	}
	for _, n := range t.neighbors {
		ranges(t.misses.to(n.link), func(stream uint8, list []protocol.Range) {
			out.Add(protocol.Send{Link: n.link, Msg: protocol.GraftMiss{Stream: stream, Ranges: list}})
		})
		ranges(t.grafts.to(n.link), func(stream uint8, list []protocol.Range) {
			out.Add(protocol.Send{Link: n.link, Msg: protocol.Graft{Stream: stream, Ranges: list}})
		})
	}
	t.misses, t.grafts = nil, nil
}
