package plumtree

import (
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// Broadcasts are not signed. So a hostile member can send one in the name of another node, with a number that is far ahead. Then all nodes
// ignore the next broadcasts of that node, because they have lower numbers. The neighbors of the node notice the difference and
// announce the highest number that they know. The node has never used it, so its next broadcast begins a new series of numbers.
//
// A node accepts any number after it has closed the window of a sequence. Others, which still have the window, reject a number that is more than
// JumpMax ahead. They remember and forward it, because otherwise the origin would not learn that some nodes ignore its broadcasts.

const (
	// compareEvery is the minimum time between two comparisons on a link. A broadcast that overtakes another one looks the same.
	compareEvery = time.Second
	// seriesFor is the minimum duration of a series. Each one needs a window on every node.
	seriesFor = 10 * time.Second
)

// compare is called with a number that a peer has sent. If this node knows a higher one, the peer is notified if it is the origin. If isLast is set, the
// number is the last one according to the origin, and other peers are notified too. They forward the higher number to all nodes, and so to the
// neighbors of the origin.
func (t *Tree) compare(now time.Time, n *neighbor, id protocol.MsgID, isLast bool, out *protocol.Out) {
	if n == nil || n.peer != id.Origin && !isLast || now.Sub(n.compared[id.Stream]) < compareEvery {
		return
	}
	k := keyOf(id.Origin, id.Stream, id.Seq)
	highest := t.marks.seqs[k].seq
	if w := t.windows[k]; w != nil {
		if n.peer != id.Origin && now.Sub(w.heardAt) < compareEvery {
			return // the next broadcast has probably overtaken this number
		}
		highest = max(w.highest(), w.lastSeq, w.refused)
	}
	if n.peer == id.Origin || highest > id.Seq {
		n.compared[id.Stream] = now
	}
	switch {
	case highest <= id.Seq:
	case n.peer == id.Origin:
		known := protocol.Range{Origin: id.Origin, From: highest, To: highest, Round: protocol.RoundHistory}
		out.Add(protocol.Send{Link: n.link, Msg: protocol.IHave{Stream: id.Stream, Ranges: []protocol.Range{known}}})
	default:
		out.Add(protocol.Send{Link: n.link, Msg: protocol.Last{ID: protocol.MsgID{Origin: id.Origin, Stream: id.Stream, Seq: highest}, Repeat: 1}})
	}
}

// neverSent reports whether this node has not used a number of its present series, although another node knows it. Then the next broadcast
// begins a new series.
func (t *Tree) neverSent(now time.Time, streamNo uint8, seq uint64) bool {
	s := &t.streams[streamNo]
	if seq <= s.seq || protocol.SeriesOf(seq) != protocol.SeriesOf(s.seq) {
		return false
	}
	s.forged = now.Sub(s.begunAt) >= seriesFor
	return true
}

// take returns the first one of the next count numbers of this node.
func (s *stream) take(now time.Time, count uint64) uint64 {
	if s.forged {
		s.seq, s.begunAt, s.forged = protocol.NewSeries(now), now, false
	}
	if end := protocol.EndOfSeries(s.seq); end-s.seq <= count {
		s.seq, s.begunAt = end+1, now
	}
	s.seq += count
	s.sentAt, s.repeats = now, 0
	return s.seq - count + 1
}

// endPrevious is called when a sequence begins. A busy origin uses up a series within days, and continues with the next one. Then
// no broadcast of the previous series may follow, and its last ones may be lost.
func (t *Tree) endPrevious(k key, seq uint64, out *protocol.Out) {
	end := seq - protocol.CountOf(seq) - 1
	w := t.windows[keyOf(k.origin, k.stream, end)]
	if w == nil || w.done >= end-1 || end-w.highest() > t.cfg.JumpMax {
		return
	}
	for len(w.waiting) > 0 {
		t.skipMissing(w, out)
	}
	w.reportUnknown(out)
	w.done, w.heard, w.startUnknown = end-1, true, time.Time{}
	t.deliverNext(w, out)
	t.reschedule(w)
}
