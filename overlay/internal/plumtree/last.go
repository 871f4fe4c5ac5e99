package plumtree

import (
	"math"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A later broadcast shows that an earlier one is missing. To detect a missing last broadcast, its origin repeats its last
// sequence number after some time. The directory and the replicated state do not need that, because they compare their data.
//
// A node that was cut off does not receive these messages. When it returns, its first peer sends it the last sequence number of
// every origin.

// isCompared reports whether nodes compare the data of a stream, and so notice what they missed.
func isCompared(streamNo uint8) bool {
	return streamNo == protocol.DirStream || streamNo == protocol.StateStream
}

// lastDue returns the time at which this node repeats its last sequence number of a stream, or zero.
func (t *Tree) lastDue(streamNo uint8) time.Time {
	s := &t.streams[streamNo]
	if isCompared(streamNo) || s.seq == 0 || s.repeats == len(t.cfg.LastAfter) {
		return time.Time{}
	}
	return s.sentAt.Add(t.cfg.LastAfter[s.repeats])
}

func (t *Tree) repeatLast(now time.Time, out *protocol.Out) {
	for i := range t.streams {
		if !deadline.Due(now, t.lastDue(uint8(i))) {
			continue
		}
		s := &t.streams[i]
		s.repeats++
		t.flood(protocol.Last{ID: protocol.MsgID{Origin: t.self, Stream: uint8(i), Seq: s.seq}, Repeat: uint8(s.repeats)}, 0, out)
	}
}

// A node inherits at most Config.LastsMax numbers. Once a cluster has had more, nodes of different ages know different
// old ones. If they passed these on, each join would flood them, and nodes would report losses from before their own
// start. So all but the newest quarter are then archived: a new node stores them, and forwards them only to a peer
// that has shown many losses.

// repeatArchived replaces the number of repeats in an archived number.
const repeatArchived = math.MaxUint8

// Returned is called after NeighborUp if the peer is new or was cut off. It sends the last sequence number of every known origin, so that the peer
// reports what it missed, also if the origin sends nothing more. From the number of repeats, the peer knows the minimum age of the last
// broadcast. The origin itself will still repeat a recent one.
func (t *Tree) Returned(now time.Time, link protocol.LinkID, out *protocol.Out) {
	if n := t.neighbor(link); n != nil {
		t.sendLasts(now, n, time.Time{}, out)
	}
}

// formerPeer is a peer whose link has ended.
type formerPeer struct {
	id  peer.ID
	met time.Time
}

// formerMax is the number of former peers that a node remembers.
const formerMax = 32

func (t *Tree) remember(n *neighbor) {
	if len(t.former) == formerMax {
		t.former = slices.Delete(t.former, 0, 1)
	}
	t.former = append(t.former, formerPeer{n.peer, n.met})
}

// reconnected sends last sequence numbers to a former peer. Under overload, links can break for many seconds although no node is declared
// down. Broadcasts from before its first link are left out, because they can be older than the peer.
func (t *Tree) reconnected(now time.Time, n *neighbor, out *protocol.Out) {
	if i := slices.IndexFunc(t.former, func(f formerPeer) bool { return f.id == n.peer }); i >= 0 {
		n.met = t.former[i].met
		t.former = slices.Delete(t.former, i, i+1)
		t.sendLasts(now, n, n.met, out)
	}
}

// sendLasts sends the last number of each sequence that had a broadcast since a time, the newest one first.
func (t *Tree) sendLasts(now time.Time, n *neighbor, from time.Time, out *protocol.Out) {
	type dated struct {
		protocol.Last
		sentBy time.Time
	}
	var lasts []dated
	add := func(k key, seq uint64, since time.Time) {
		repeat := uint8(0)
		for _, after := range t.cfg.LastAfter {
			if now.Sub(since) >= after {
				repeat++
			}
		}
		exists := isValid(protocol.Range{Origin: k.origin, From: seq, To: seq}) // not the number before the first one of a series
		if repeat > 0 && !since.Before(from) && exists && !isCompared(k.stream) && k.origin != n.peer {
			id := protocol.MsgID{Origin: k.origin, Stream: k.stream, Seq: seq}
			lasts = append(lasts, dated{protocol.Last{ID: id, Repeat: repeat}, since})
		}
	}
	for k, m := range t.marks.all() {
		if !from.IsZero() || len(lasts) == t.cfg.LastsMax {
			break
		}
		if t.windows[k] == nil {
			add(k, m.seq, m.sentBy)
		}
	}
	for i := range t.streams {
		add(key{origin: t.self, stream: uint8(i)}, t.streams[i].seq, t.streams[i].sentAt)
	}
	for _, w := range t.sortedWindows(func(w *window) bool { return !isCompared(w.stream) }) {
		add(w.key, max(w.done, w.lastSeq), w.heardAt)
	}
	slices.SortStableFunc(lasts, func(a, b dated) int { return b.sentBy.Compare(a.sentBy) })
	t.hasArchive = t.hasArchive || len(lasts) >= t.cfg.LastsMax
	for i, l := range lasts[:min(len(lasts), t.cfg.LastsMax)] {
		if t.hasArchive && i >= t.cfg.LastsMax/4 && t.isLastRepeat(l.Last) {
			if t.isOlderThanNode(now, l.Last) { // this node is new, and would only return what its peers have sent
				return
			}
			l.Repeat = repeatArchived
		}
		out.Add(protocol.Send{Link: n.link, Msg: l.Last})
	}
}

// isLastRepeat reports whether the origin will not repeat a number again.
func (t *Tree) isLastRepeat(m protocol.Last) bool { return int(m.Repeat) >= len(t.cfg.LastAfter) }

// inherit stores a number from before this node joined. The other peers get a recent one too, because this node may
// connect two sides of a partition. Peers that know the number do not forward it.
func (t *Tree) inherit(n *neighbor, k key, m protocol.Last, out *protocol.Out) {
	if len(t.marks.seqs) >= t.cfg.MarksMax {
		return
	}
	t.marks.inherit(k, m.ID.Seq)
	if m.Repeat != repeatArchived {
		t.flood(m, n.link, out)
		return
	}
	for _, other := range t.neighbors {
		if other != n && t.needsArchive(other) {
			t.sendInherited(other, k, out)
		}
	}
}

// openArchive is called when a peer requests a broadcast. If this node has only inherited its number, the peer was
// behind a partition. After many such requests, it gets all inherited numbers.
func (t *Tree) openArchive(n *neighbor, requested key, seq uint64, out *protocol.Out) {
	isInherited := func(k key, m mark) bool { return m.sentBy.IsZero() && t.windows[k] == nil }
	if m := t.marks.seqs[requested]; t.needsArchive(n) || seq > m.seq || !isInherited(requested, m) {
		return
	}
	n.oldLosses++
	if !t.needsArchive(n) {
		return
	}
	for k, m := range t.marks.all() {
		if t.hasArchive && isInherited(k, m) {
			t.sendInherited(n, k, out)
		}
	}
}

// needsArchive reports whether a peer has missed enough of the newest sequences to lack archived ones too.
// For a peer with few losses, the archive would only cause gaps from before its own start.
func (t *Tree) needsArchive(n *neighbor) bool { return n.oldLosses > t.cfg.LastsMax/8 }

func (t *Tree) sendInherited(n *neighbor, k key, out *protocol.Out) {
	id := protocol.MsgID{Origin: k.origin, Stream: k.stream, Seq: t.marks.seqs[k].seq}
	out.Add(protocol.Send{Link: n.link, Msg: protocol.Last{ID: id, Repeat: uint8(len(t.cfg.LastAfter))}})
}

// showsLoss reports whether an archived number proves that this node has missed broadcasts. Peers send their newest
// numbers first, so an unknown sequence that follows a loss is from the same absence.
func (t *Tree) showsLoss(k key, seq uint64, followsLoss bool) bool {
	if w := t.windows[k]; w != nil {
		return seq > w.done
	}
	if old, known := t.marks.seqs[k]; known {
		return seq > old.seq
	}
	return followsLoss
}

func (t *Tree) flood(m protocol.Last, except protocol.LinkID, out *protocol.Out) {
	for _, n := range t.neighbors {
		if n.link != except && !n.isSide && n.peer != m.ID.Origin {
			out.Add(protocol.Send{Link: n.link, Msg: m})
		}
	}
}

// last handles the last sequence number of an origin. Missing broadcasts are requested at once, unless they are on their way.
func (t *Tree) last(now time.Time, n *neighbor, m protocol.Last, out *protocol.Out) (why string) {
	id := m.ID
	if id.Stream >= protocol.Streams || isCompared(id.Stream) || m.Repeat < 1 ||
		!isValid(protocol.Range{Origin: id.Origin, From: id.Seq, To: id.Seq}) {
		return WhyMalformed
	}
	if id.Origin == t.self {
		return ""
	}
	t.hasArchive = t.hasArchive || m.Repeat == repeatArchived
	followsLoss := n.showedLoss
	n.showedLoss = false
	t.compare(now, n, id, true, out)
	k := keyOf(id.Origin, id.Stream, id.Seq)
	if t.windows[k] == nil {
		switch old, known := t.marks.seqs[k]; {
		case known && id.Seq < old.seq:
			return WhyOld
		case known && id.Seq == old.seq: // all nodes on this side of a former partition have it
			return ""
		case !known && t.isOlderThanNode(now, m) && t.isLastRepeat(m):
			t.inherit(n, k, m, out)
			return ""
		case !known && t.isOlderThanNode(now, m):
			t.marks.set(k, mark{seq: id.Seq}, t.cfg.MarksMax)
		}
	}
	if m.Repeat == repeatArchived {
		if !t.showsLoss(k, id.Seq, followsLoss) {
			return ""
		}
		m.Repeat = uint8(len(t.cfg.LastAfter)) // the nodes behind this one have the same loss
	}
	w, isNew := t.openWindow(now, k, id.Seq, out)
	n.showedLoss = w != nil && id.Seq > w.done
	switch {
	case w == nil:
		return WhyWindowsFull
	case !isNew && t.isTooHigh(w, id.Seq):
		if id.Seq > w.refused { // a node that had no window may have accepted it, so the origin must learn about it
			w.refused = id.Seq
			t.flood(m, n.link, out)
		}
		return WhyJump
	case id.Seq < w.lastSeq || id.Seq == w.lastSeq && m.Repeat <= w.lastRepeat: // forwarded before
		return ""
	}
	if id.Seq > w.done && id.Seq > w.lastSeq {
		w.giveUpAt = now.Add(t.cfg.GiveUpAfter)
	}
	w.lastSeq, w.lastRepeat = id.Seq, m.Repeat
	t.addMissingBelow(now, w, n, id.Seq+1, 0)
	// The nodes behind this one cannot see that the broadcast is on its way, and would give it up.
	w.holdsLast = t.isArriving(now, w)
	if !w.holdsLast {
		t.flood(m, n.link, out)
	}
	for i := range w.missing {
		if m := &w.missing[i]; !m.tried && m.from <= w.lastSeq && !now.Before(t.pushedUntil(now, w, m)) {
			t.askNext(now, w, m)
		}
	}
	t.reschedule(w)
	return ""
}

// isOlderThanNode reports whether the last broadcast of an origin was sent before the first link of this node came up.
func (t *Tree) isOlderThanNode(now time.Time, m protocol.Last) bool {
	i := min(int(m.Repeat), len(t.cfg.LastAfter)) - 1
	return i >= 0 && now.Sub(t.firstUp) < t.cfg.LastAfter[i]
}
