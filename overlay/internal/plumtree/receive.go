package plumtree

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// The functions for received messages return the reason if the message is ignored.

// gossip handles a broadcast. n is nil if the link is not in the active view.
func (t *Tree) gossip(now time.Time, link protocol.LinkID, n *neighbor, m protocol.Gossip, out *protocol.Out) (why string) {
	id := m.ID
	if id.Stream >= protocol.Streams || !isValid(protocol.Range{Origin: id.Origin, From: id.Seq, To: id.Seq}) || m.Body == nil {
		return WhyMalformed
	}
	t.compare(now, n, id, false, out)
	if w := t.windows[keyOf(id.Origin, id.Stream, id.Seq)]; w == nil || w.has(id.Seq) { // otherwise it is not in the cache
		if e := t.cache.get(id); e != nil {
			t.duplicate(now, n, e, out)
			return WhyDuplicate
		}
	}
	if id.Origin == t.self {
		if t.neverSent(now, id.Stream, id.Seq) {
			return WhyOwn
		}
		return WhyOld
	}
	size := sizeOf(m.Body)
	if size > t.cfg.BodyMax+overhead {
		return WhyTooBig
	}
	w, isNew := t.openWindow(now, keyOf(id.Origin, id.Stream, id.Seq), id.Seq, out)
	if w == nil {
		return WhyWindowsFull
	}
	age := t.ageOf(now, n, &m)
	w.hear(id.Seq, isCompared(id.Stream) || age.exact && !t.isBeforeFirstLink(now, age))
	switch {
	case w.has(id.Seq):
		return WhyOld
	case !isNew && t.isTooHigh(w, id.Seq):
		return WhyJump
	}
	w.heardAt = now
	e := newCached(now, id, m.Body, size, m.Round)
	e.parent, e.age = link, age
	e.setAt(link)
	t.cache.add(e, &t.cfg)
	t.arrived(now, w, e)
	t.noteSender(now, id)
	t.forward(now, e, out)
	t.receive(now, w, e, out)
	t.addMissingBelow(now, w, n, id.Seq)
	t.reschedule(w)
	return ""
}

// arrived removes a broadcast from the missing ones.
func (t *Tree) arrived(now time.Time, w *window, e *cached) {
	i, found := w.findMissing(e.id.Seq)
	if !found {
		return
	}
	m := &w.missing[i]
	for _, s := range m.sources {
		if !s.guess {
			e.setAt(s.link)
		}
	}
	if i := m.findSource(e.parent); i >= 0 && i < m.turn {
		if n := t.neighbor(e.parent); n != nil {
			n.responded = now
		}
	}
	t.removeMissing(w, i)
}

// gapMax is the maximum number of broadcasts below a received one that are requested. A node that misses more of them has
// a new link, and receives announcements for them.
const gapMax = 4096

// asked has the number up to which a peer counts as a source of missing broadcasts, because it sent a later one.
type asked struct {
	link protocol.LinkID
	upTo uint64
}

// addMissingBelow requests the missing broadcasts before one that has arrived. Its sender probably has them.
func (t *Tree) addMissingBelow(now time.Time, w *window, n *neighbor, seq uint64) {
	if n == nil || w.done+1 >= seq {
		return
	}
	i := slices.IndexFunc(w.asked, func(a asked) bool { return a.link == n.link })
	if i < 0 {
		if len(w.asked) == sourcesMax {
			w.asked = slices.Delete(w.asked, 0, 1)
		}
		w.asked = append(w.asked, asked{link: n.link})
		i = len(w.asked) - 1
	}
	next := max(w.done+1, w.asked[i].upTo, seq-min(seq, gapMax))
	at := now.Add(n.timeout(&t.cfg))
	for ; next < seq; next++ {
		if !w.has(next) && !t.addMissing(now, w, next, n, true, at) {
			break
		}
	}
	w.asked[i].upTo = max(w.asked[i].upTo, next)
}

// duplicate handles a copy of a broadcast in the cache. It makes one of the two links lazy, if the broadcast is recent and
// its parent is still an eager link. Otherwise a node could lose all its eager links when several nodes send.
func (t *Tree) duplicate(now time.Time, n *neighbor, e *cached, out *protocol.Out) {
	if n == nil {
		return
	}
	e.setAt(n.link)
	if now.Sub(e.at) > t.cfg.RecentFor {
		return
	}
	stream := e.id.Stream
	if e.parent != 0 {
		parent := t.neighbor(e.parent)
		if parent == nil || parent == n || parent.isLazy(stream) {
			return
		}
	}
	t.prune(now, n, stream, out)
}

// prune makes a link lazy on both nodes. It sends at most one Prune within T1, because other copies can be on their way.
func (t *Tree) prune(now time.Time, n *neighbor, stream uint8, out *protocol.Out) {
	if last := n.pruned[stream]; !last.IsZero() && now.Sub(last) < n.timeout(&t.cfg) {
		return
	}
	n.setLazy(stream)
	n.pruned[stream] = now
	out.Add(protocol.Send{Link: n.link, Msg: protocol.Prune{Stream: stream}})
}

// iHave handles announcements.
func (t *Tree) iHave(now time.Time, n *neighbor, m protocol.IHave, out *protocol.Out) (why string) {
	if !areValid(m.Stream, m.Ranges) {
		return WhyMalformed
	}
	left := t.cfg.CacheCount
	for _, r := range m.Ranges {
		t.notePeerHas(now, n, m.Stream, r, out)
		if r.Origin == t.self {
			t.neverSent(now, m.Stream, r.To)
			continue
		}
		t.compare(now, n, protocol.MsgID{Origin: r.Origin, Stream: m.Stream, Seq: r.To}, false, out)
		if why := t.announced(now, n, keyOf(r.Origin, m.Stream, r.From), r, &left, out); why != "" {
			return why
		}
	}
	return ""
}

// announced adds the missing broadcasts of an announced range. left is the number of broadcasts that this message may still
// announce.
func (t *Tree) announced(now time.Time, n *neighbor, k key, r protocol.Range, left *int, out *protocol.Out) (why string) {
	if t.windows[k] == nil {
		old, known := t.marks.seqs[k]
		switch {
		case known && r.To <= old.seq:
			return ""
		case !known && r.Round == protocol.RoundHistory && t.isNew(now): // probably older than this node
			t.marks.set(k, mark{seq: r.To}, t.cfg.MarksMax)
			k.reportUnknown(out)
			return ""
		}
	}
	w, isNew := t.openWindow(now, k, r.From, out)
	if w == nil {
		return WhyWindowsFull
	}
	if !isNew && t.isTooHigh(w, r.To) {
		return WhyJump
	}
	defer t.reschedule(w)
	at := now.Add(n.timeout(&t.cfg))
	for s := max(r.From, w.done+1); s <= r.To; s++ {
		if *left--; *left < 0 {
			return WhyTooWide
		}
		if !w.has(s) && !t.addMissing(now, w, s, n, false, at) {
			return WhyMissingFull
		}
	}
	return ""
}

// announcedMax is the number of broadcasts of a range, from its end, that notePeerHas looks up.
const announcedMax = 64

// notePeerHas notes that a peer has the announced broadcasts. If the last one would have arrived over a much shorter path from
// this peer, the peer becomes the parent (section 3.8 of the paper).
func (t *Tree) notePeerHas(now time.Time, n *neighbor, stream uint8, r protocol.Range, out *protocol.Out) {
	var e *cached // the last one
	for s := max(r.From, r.To-min(r.To, announcedMax-1)); s <= r.To; s++ {
		if e = t.cache.get(protocol.MsgID{Origin: r.Origin, Stream: stream, Seq: s}); e != nil {
			e.setAt(n.link)
		}
	}
	if e == nil || e.parent == 0 || e.parent == n.link || now.Sub(e.at) > t.cfg.RecentFor {
		return
	}
	parent := t.neighbor(e.parent)
	if parent == nil || parent.isLazy(stream) || int(e.best)-int(r.Round) < t.swapHops(now, stream) {
		return
	}
	e.parent, e.best = n.link, nextRound(r.Round)
	n.setEager(stream)
	out.Add(protocol.Send{Link: n.link, Msg: protocol.Graft{Stream: stream}})
	t.prune(now, parent, stream, out)
}

// graft handles a request for broadcasts. The response to broadcasts that this node neither has nor expects is GraftMiss.
func (t *Tree) graft(now time.Time, n *neighbor, m protocol.Graft, out *protocol.Out) (why string) {
	if !areValid(m.Stream, m.Ranges) {
		return WhyMalformed
	}
	n.setEager(m.Stream)
	left := t.cfg.CacheCount
	var misses []protocol.Range
	for _, r := range m.Ranges {
		for s := r.From; s <= r.To; s++ {
			if left--; left < 0 {
				misses = append(misses, protocol.Range{Origin: r.Origin, From: s, To: r.To})
				break
			}
			id := protocol.MsgID{Origin: r.Origin, Stream: m.Stream, Seq: s}
			e := t.cache.get(id)
			switch {
			case e == nil && t.sendLater(now, n, id), e != nil && e.isAt(n.link):
			case e == nil || len(n.requested) >= t.cfg.MissingMax/4:
				misses = addMiss(misses, r.Origin, s)
			default:
				n.requested = append(n.requested, numbered{id: id})
			}
		}
	}
	t.sendRequested(now, n, out)
	for part := range slices.Chunk(misses, protocol.MaxRanges) {
		out.Add(protocol.Send{Link: n.link, Msg: protocol.GraftMiss{Stream: m.Stream, Ranges: part}})
	}
	return ""
}

// sendRequested sends requested broadcasts within the rate limit of the link.
func (t *Tree) sendRequested(now time.Time, n *neighbor, out *protocol.Out) {
	left := n.sent.left(now, t.cfg.GraftBytes, t.cfg.GraftBurst)
	for len(n.requested) > 0 && left > 0 {
		switch e := t.cache.get(n.requested[0].id); {
		case e == nil:
			t.misses.add(n.link, n.requested[0].id)
		case !e.isAt(n.link):
			t.push(now, e, n, out)
			n.sent.take(e.size)
			left -= float64(e.size)
		}
		n.requested = n.requested[1:]
	}
	n.sendAt = time.Time{}
	if len(n.requested) > 0 {
		n.sendAt = n.sent.refillAt(now, t.cfg.GraftBytes, t.cfg.GraftBurst)
	} else {
		n.requested = nil
	}
}

func addMiss(list []protocol.Range, origin peer.ID, seq uint64) []protocol.Range {
	if i := len(list) - 1; i >= 0 && list[i].Origin == origin && list[i].To+1 == seq {
		list[i].To = seq
		return list
	}
	return append(list, protocol.Range{Origin: origin, From: seq, To: seq})
}

// graftMiss requests the broadcasts that a peer does not have from the next source.
func (t *Tree) graftMiss(now time.Time, n *neighbor, m protocol.GraftMiss) (why string) {
	if !areValid(m.Stream, m.Ranges) {
		return WhyMalformed
	}
	for _, r := range m.Ranges {
		w := t.windows[keyOf(r.Origin, m.Stream, r.From)]
		if w == nil || len(w.missing) == 0 {
			continue
		}
		i, _ := w.findMissing(r.From)
		for ; i < len(w.missing) && w.missing[i].seq <= r.To; i++ {
			m := &w.missing[i]
			if len(m.refused) < sourcesMax && !slices.Contains(m.refused, n.link) {
				m.refused = append(m.refused, n.link)
			}
			t.sourceFailed(now, w, m, n.link)
		}
		t.reschedule(w)
	}
	return ""
}
