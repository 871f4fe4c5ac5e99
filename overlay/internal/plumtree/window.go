package plumtree

import (
	"cmp"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// key identifies a sequence of broadcasts: those of one origin in one stream. If the origin has begun a new series of numbers, that is
// another sequence.
type key struct {
	origin peer.ID
	stream uint8
	series uint64
}

func keyOf(origin peer.ID, stream uint8, seq uint64) key {
	return key{origin, stream, protocol.SeriesOf(seq)}
}

// reportUnknown reports that broadcasts are skipped although they may be younger than a subscription on this node.
func (k key) reportUnknown(out *protocol.Out) {
	if !isCompared(k.stream) {
		out.Add(protocol.Gap{Origin: k.origin, Stream: k.stream})
	}
}

func (k key) compare(o key) int {
	return cmp.Or(cmp.Compare(k.stream, o.stream), k.origin.Compare(o.origin), cmp.Compare(k.series, o.series))
}

// window is the state of one sequence. Broadcasts up to done are ignored, so each one is delivered at most once
// (P2).
type window struct {
	key
	timer   deadline.Timer[*window]
	heard   bool      // a broadcast has arrived; otherwise other nodes have only announced some
	done    uint64    // all numbers up to this one were delivered, reported as missing, or are older than this node
	heardAt time.Time // when the last broadcast arrived
	begun   bool      // a broadcast was delivered

	waiting      []waiting // received broadcasts above done, ascending
	waitingBytes int

	missing   []missing // broadcasts that this node requests, ascending
	missingAt time.Time // the first deadline of them, or an earlier time

	// startUnknown is set when this node receives the first broadcast of an origin and its number is not 1. The
	// earlier ones may be on their way, or older than this node. Nothing is delivered until this node has waited
	// for them. first is the lowest known number.
	startUnknown time.Time
	first        uint64

	lastSeq    uint64 // the last number according to the origin
	lastRepeat uint8
	holdsLast  bool      // the last number was not forwarded yet
	giveUpAt   time.Time // when to give up the missing broadcasts up to lastSeq
	refused    uint64    // the highest last number that was too high; see series.go
	final      uint64    // the number in the farewell, until it is reached

	asked []asked
}

// waiting is a received broadcast that waits for a missing one. In the directory's stream it is delivered already,
// and body is nil.
type waiting struct {
	span
	body  protocol.Body
	size  int
	hops  uint16
	early bool      // it was published before the first link of this node
	since time.Time // never earlier than that of a lower number
}

// findWaiting returns the index of the first waiting broadcast that has this number or a higher one.
func (w *window) findWaiting(seq uint64) int {
	i, _ := slices.BinarySearchFunc(w.waiting, seq, func(a waiting, seq uint64) int { return cmp.Compare(a.to, seq) })
	return i
}

// lacks returns the first consecutive numbers of a span that were neither handled nor received, and whether there are any. Each
// waiting broadcast that it passes is subtracted from left.
func (w *window) lacks(s span, left *int) (span, bool) {
	s.from = max(s.from, w.done+1)
	for _, a := range w.waiting[w.findWaiting(s.from):] {
		if a.from > s.from || s.from > s.to {
			s.to = min(s.to, a.from-1)
			break
		}
		s.from = a.to + 1
		*left--
	}
	return s, s.from <= s.to
}

// has reports whether a number was handled or received.
func (w *window) has(seq uint64) bool {
	i := w.findWaiting(seq)
	return seq <= w.done || i < len(w.waiting) && w.waiting[i].from <= seq
}

// highest returns the highest number that was handled or received.
func (w *window) highest() uint64 {
	if i := len(w.waiting); i > 0 {
		return w.waiting[i-1].to
	}
	return w.done
}

// isOrdered reports whether broadcasts are delivered in order. The directory does not need that.
func (w *window) isOrdered() bool { return w.stream != protocol.DirStream }

// isIdle reports whether the window has nothing to do.
func (w *window) isIdle() bool {
	return len(w.waiting) == 0 && len(w.missing) == 0 && w.startUnknown.IsZero() && w.giveUpAt.IsZero()
}

// openWindow returns the window of a sequence, and creates it if necessary. seq is a number of the sequence that this
// node knows now. It returns nil if there are too many windows.
func (t *Tree) openWindow(now time.Time, k key, seq uint64, out *protocol.Out) (w *window, isNew bool) {
	if w := t.windows[k]; w != nil {
		if !w.startUnknown.IsZero() {
			w.first = min(w.first, seq)
		}
		return w, false
	}
	if len(t.windows) >= t.cfg.WindowsMax {
		oldest := t.queue.Peek().Owner
		if !oldest.isIdle() {
			return nil, false
		}
		t.closeWindow(oldest)
	}
	t.endPrevious(k, seq, out)
	w = &window{key: k, heardAt: now, done: seq - protocol.CountOf(seq)}
	w.timer.Owner = w
	old, known := t.marks.seqs[k]
	switch {
	case known:
		w.done, w.heard = old.seq, old.heard
	case protocol.CountOf(seq) == 1:
	case t.isNew(now) && !t.learnsAges(k.stream):
		w.done = seq - 1
		k.reportUnknown(out)
	default:
		w.startUnknown, w.first = now, seq
	}
	t.windows[k] = w
	t.reschedule(w)
	return w, true
}

// hear is called with the first broadcast of a sequence. If a higher number was announced before, the broadcast seems to be older than this node. But a
// hostile node can have invented the announcement, so the sequence begins with the broadcast if that is known to be recent.
func (w *window) hear(seq uint64, recent bool) {
	if !w.heard && seq <= w.done {
		if !recent {
			return
		}
		w.done, w.lastSeq, w.lastRepeat, w.giveUpAt = seq-1, 0, 0, time.Time{}
	}
	w.heard = true
}

// isNew reports whether this node is new. Then unknown broadcasts are probably older than the node.
func (t *Tree) isNew(now time.Time) bool {
	return t.firstUp.IsZero() || now.Sub(t.firstUp) < t.cfg.NewFor
}

// isTooHigh reports whether a number is more than JumpMax ahead.
func (t *Tree) isTooHigh(w *window, seq uint64) bool {
	return w.startUnknown.IsZero() && seq > w.done && seq-w.done > t.cfg.JumpMax
}

// waitsUntil returns the end of the waiting for missing broadcasts that began at the given time. It is GiveUpAfter
// while any peer may still send the first one, and otherwise T1 + T1/2 of the slowest link.
func (t *Tree) waitsUntil(w *window, since time.Time) time.Time {
	requested := len(w.missing) > 0 && (len(w.waiting) == 0 || w.missing[0].from < w.waiting[0].from)
	if requested || !w.isOrdered() {
		return since.Add(t.cfg.GiveUpAfter)
	}
	timeout := t.graftAfter()
	for _, n := range t.neighbors {
		timeout = max(timeout, t.timeout(n))
	}
	return since.Add(min(timeout+timeout/2, t.cfg.GiveUpAfter))
}

// receive adds a new broadcast to its window, and delivers all broadcasts that do not wait for a missing one.
func (t *Tree) receive(now time.Time, w *window, e *cached, out *protocol.Out) {
	a := waiting{span: e.span(), body: e.body, size: e.size, hops: e.hops, since: now, early: t.isBeforeFirstLink(now, e.age)}
	if len(w.waiting) == 0 && a.from == w.done+1 && w.startUnknown.IsZero() { // the usual case
		w.done = a.to
		w.deliver(a, out)
		t.deliverNext(w, out)
		return
	}
	if !w.isOrdered() {
		w.deliver(a, out)
		a.body, a.size = nil, 0
	}
	i := w.findWaiting(a.from)
	if i < len(w.waiting) {
		a.since = w.waiting[i].since // the same broadcasts are missing
	}
	w.waiting = slices.Insert(w.waiting, i, a)
	w.waitingBytes += a.size
	t.waitingBytes += a.size
	t.deliverNext(w, out)
	for len(w.waiting) > t.cfg.OrderCount || w.waitingBytes > t.cfg.OrderBytes && len(w.waiting) > 1 || t.waitingBytes > t.cfg.OrderTotal && len(w.waiting) > 0 {
		t.skipMissing(w, out)
	}
}

// deliverNext delivers the broadcasts that directly follow done.
func (t *Tree) deliverNext(w *window, out *protocol.Out) {
	for len(w.waiting) > 0 && w.waiting[0].from == w.done+1 {
		if !w.startUnknown.IsZero() {
			t.startAt(w, w.done+1)
		}
		a := w.waiting[0]
		w.waiting[0] = waiting{}
		w.waiting = w.waiting[1:]
		w.waitingBytes -= a.size
		t.waitingBytes -= a.size
		w.done = a.to
		if a.body != nil {
			w.deliver(a, out)
		}
	}
	if len(w.waiting) == 0 {
		w.waiting = nil
	}
	if w.lastSeq <= w.done {
		w.giveUpAt = time.Time{}
	}
	w.finish(out)
	t.removeMissingUpTo(w, w.done)
}

func (w *window) deliver(a waiting, out *protocol.Out) {
	if a.early && !w.begun && !isCompared(w.stream) { // the previous process of this node may have delivered it
		w.reportUnknown(out)
		return
	}
	w.begun = true
	out.Add(protocol.DeliverBody{ID: protocol.MsgID{Origin: w.origin, Stream: w.stream, Seq: a.from}, Body: a.body, Hops: a.hops})
}

// skipMissing gives up the missing broadcasts before the first one that waits.
func (t *Tree) skipMissing(w *window, out *protocol.Out) {
	mustHold(len(w.waiting) > 0, "a broadcast waits for the missing ones")
	t.startAtFirst(w, out)
	if len(w.waiting) > 0 {
		t.giveUp(w, w.waiting[0].from-1, out)
	}
	t.deliverNext(w, out)
}

// startAtFirst skips the broadcasts below the lowest known number. They may be older than this node.
func (t *Tree) startAtFirst(w *window, out *protocol.Out) {
	if !w.startUnknown.IsZero() {
		if w.first > w.done+1 {
			w.reportUnknown(out)
		}
		t.startAt(w, w.first)
		t.removeMissingUpTo(w, w.done)
	}
}

// startAt sets the number with which a sequence begins. Until then, this node could not notice that a number is too high. A hostile node can have
// sent such a number, and all broadcasts up to it would be ignored.
func (t *Tree) startAt(w *window, first uint64) {
	w.startUnknown, w.done = time.Time{}, first-1
	if t.isTooHigh(w, w.lastSeq) {
		w.lastSeq, w.lastRepeat, w.giveUpAt = 0, 0, time.Time{}
	}
	for i := len(w.waiting) - 1; i >= 0 && t.isTooHigh(w, w.waiting[i].from); i-- {
		w.waitingBytes -= w.waiting[i].size
		t.waitingBytes -= w.waiting[i].size
		w.waiting = w.waiting[:i]
	}
}

// giveUp reports the missing broadcasts up to a number as a gap.
func (t *Tree) giveUp(w *window, seq uint64, out *protocol.Out) {
	if seq <= w.done {
		return
	}
	if w.holdsLast && w.lastRepeat > 0 {
		w.holdsLast = false
		last := protocol.MsgID{Origin: w.origin, Stream: w.stream, Seq: w.lastSeq}
		t.flood(protocol.Last{ID: last, Repeat: w.lastRepeat}, 0, out)
	}
	w.heard = true // a broadcast that is reported as missing must not arrive later
	if w.isOrdered() {
		out.Add(protocol.Gap{Origin: w.origin, Stream: w.stream, Count: seq - w.done})
	}
	w.done = seq
	t.removeMissingUpTo(w, seq)
}

// wakeWindow does everything that is due in a window.
func (t *Tree) wakeWindow(now time.Time, w *window, out *protocol.Out) {
	if t.isArriving(now, w) {
		t.keepWaiting(now, w)
	}
	t.requestDue(now, w)
	if !w.startUnknown.IsZero() && !now.Before(t.waitsUntil(w, w.startUnknown)) {
		t.startAtFirst(w, out)
		t.deliverNext(w, out)
	}
	for w.startUnknown.IsZero() && len(w.waiting) > 0 && !now.Before(t.waitsUntil(w, w.waiting[0].since)) {
		t.skipMissing(w, out)
	}
	if deadline.Due(now, w.giveUpAt) {
		w.giveUpAt = time.Time{}
		if len(w.waiting) > 0 { // these have their own deadlines
			w.giveUpAt = now.Add(t.cfg.GiveUpAfter)
		} else {
			t.startAtFirst(w, out)
			t.giveUp(w, w.lastSeq, out)
			w.finish(out)
		}
	}
	if w.isIdle() && !now.Before(w.heardAt.Add(t.cfg.WindowFor)) {
		t.closeWindow(w)
		return
	}
	t.reschedule(w)
}

// reschedule sets the timer of a window. It must be called after each change.
func (t *Tree) reschedule(w *window) {
	next := deadline.Earliest(w.giveUpAt, w.missingAt)
	switch {
	case w.isIdle():
		next = w.heardAt.Add(t.cfg.WindowFor)
	case !w.startUnknown.IsZero():
		next = deadline.Earliest(next, t.waitsUntil(w, w.startUnknown))
	case len(w.waiting) > 0:
		next = deadline.Earliest(next, t.waitsUntil(w, w.waiting[0].since))
	}
	mustHold(!next.IsZero(), "P6: each window has a timer")
	t.queue.Set(&w.timer, next)
	t.checkWindow(w, checkedMax)
}

// closeWindow deletes an idle window. Its highest number is kept.
func (t *Tree) closeWindow(w *window) {
	mustHold(w.isIdle(), "a window is idle when it is closed")
	t.marks.set(w.key, mark{seq: w.done, heard: w.heard, sentBy: w.heardAt}, t.cfg.MarksMax)
	delete(t.windows, w.key)
	t.queue.Set(&w.timer, time.Time{})
}

// sortedWindows returns some of the windows. There can be tens of thousands, so to sort all of them takes too long when peers come and go.
func (t *Tree) sortedWindows(which func(*window) bool) (list []*window) {
	for _, w := range t.windows { // any order: sorted below
		if which(w) {
			list = append(list, w)
		}
	}
	slices.SortFunc(list, func(a, b *window) int { return a.compare(b.key) })
	return list
}
