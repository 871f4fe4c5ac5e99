package plumtree

import (
	"cmp"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// missing is a span of broadcasts that were announced and have not arrived. Each one has one deadline (P6). While it exists, the
// broadcasts may still arrive, and later broadcasts of the sequence wait for them.
type missing struct {
	span
	size    int       // of the largest one in bytes, as far as it is known
	since   time.Time // when this node learned about them
	at      time.Time // when the next source is asked, or the broadcasts are given up
	ends    time.Time // when they are given up at the latest
	askedAt time.Time // when the last source was asked; zero: none was

	sources []source          // peers that may have it, at most sourcesMax
	turn    int               // sources below this index were asked
	asked   protocol.LinkID   // the last one that was asked and may still respond; 0: none
	tried   bool              // the time for the first request has come
	refused []protocol.LinkID // peers that reported that they do not have it, at most sourcesMax

	counted protocol.LinkID   // the link whose limit includes it
	askers  []protocol.LinkID // peers that requested it from this node, at most sourcesMax
}

// source is a peer that may have a missing broadcast.
type source struct {
	link protocol.LinkID
	// guess is set if the peer did not announce the broadcast, but sent a later one. It may miss it too.
	guess bool
}

// sourcesMax is larger than the number of links in an active view.
const sourcesMax = 16

// findMissing returns the index of the first span that has this number or a higher one.
func (w *window) findMissing(seq uint64) int {
	i, _ := slices.BinarySearchFunc(w.missing, seq, func(m missing, seq uint64) int { return cmp.Compare(m.to, seq) })
	return i
}

// insertMissing adds a span, which counts for the limit of a link. It returns false if there are too many.
func (t *Tree) insertMissing(w *window, i int, m missing, n *neighbor) bool {
	if n == nil || t.missing >= t.cfg.MissingMax || n.missing >= t.cfg.MissingMax/4 {
		return false
	}
	m.counted = n.link
	w.missingAt = deadline.Earliest(w.missingAt, m.at)
	w.missing = slices.Insert(w.missing, i, m)
	n.missing++
	t.missing++
	return true
}

// splitMissing divides the span that has a number, so that a span begins with it. It does nothing if there are too many.
func (t *Tree) splitMissing(w *window, seq uint64, n *neighbor) {
	i := w.findMissing(seq)
	if i == len(w.missing) || w.missing[i].from >= seq {
		return
	}
	upper := w.missing[i]
	upper.from, upper.sources, upper.refused, upper.askers = seq, slices.Clone(upper.sources), slices.Clone(upper.refused), slices.Clone(upper.askers)
	if t.insertMissing(w, i+1, upper, n) {
		w.missing[i].to = seq - 1
	}
}

// missingWithin returns the missing broadcasts of a span about which a peer has sent something. If there are too many spans, the first and
// the last ones can be left out.
func (t *Tree) missingWithin(w *window, s span, n *neighbor) []missing {
	t.splitMissing(w, s.from, n)
	t.splitMissing(w, s.to+1, n)
	list := w.missing[w.findMissing(s.from):w.findMissing(s.to+1)]
	if len(list) > 0 && list[0].from < s.from {
		return list[1:]
	}
	return list
}

// hint is the knowledge that a peer has missing broadcasts, or may have them (guess).
type hint struct {
	peer  *neighbor
	guess bool
	size  int // of the largest one in bytes; 0: small or unknown
}

// addLacking calls addMissing for the numbers of a span that the window lacks. left limits the work. It returns the reason if it has
// stopped early. The caller calls reschedule.
func (t *Tree) addLacking(now time.Time, w *window, s span, h hint, left *int) (why string) {
	for s.from <= s.to {
		if *left <= 0 {
			return WhyTooWide
		}
		part, ok := w.lacks(s, left)
		if !ok {
			break
		}
		if !t.addMissing(now, w, part, h, left) {
			return WhyMissingFull
		}
		s.from = part.to + 1
	}
	return ""
}

// addMissing notes a source of missing broadcasts. If they do not arrive within T1, they are requested. addMissing returns false if there are
// too many.
func (t *Tree) addMissing(now time.Time, w *window, s span, h hint, left *int) bool {
	from := source{h.peer.link, h.guess}
	list := t.missingWithin(w, s, h.peer)
	for i := range list {
		m := &list[i]
		m.addSource(from)
		if m.size = max(m.size, h.size); m.tried && m.asked == 0 && m.turn < len(m.sources) {
			t.askNext(now, w, m)
		}
	}
	*left -= len(list) + 1
	return t.fillMissing(now, w, s, h)
}

// fillMissing adds the numbers of a span that are not known to be missing yet. It returns false if there are too many spans.
func (t *Tree) fillMissing(now time.Time, w *window, s span, h hint) bool {
	for i := w.findMissing(s.from); s.from <= s.to; i++ {
		if i == len(w.missing) || w.missing[i].from > s.from {
			m := missing{
				span: s, size: h.size, since: now, at: now.Add(t.timeout(h.peer)), ends: now.Add(t.cfg.GiveUpAfter),
				sources: []source{{h.peer.link, h.guess}},
			}
			if i < len(w.missing) {
				m.to = min(m.to, w.missing[i].from-1)
			}
			if !t.insertMissing(w, i, m, h.peer) {
				return false
			}
		}
		s.from = w.missing[i].to + 1
	}
	return true
}

// arrived removes a broadcast from the missing ones. n is its sender, or nil.
func (t *Tree) arrived(now time.Time, w *window, n *neighbor, e *cached) {
	for i := w.findMissing(e.id.Seq); i < len(w.missing) && w.missing[i].from <= e.to; i = w.findMissing(e.id.Seq) {
		m := &w.missing[i]
		for _, s := range m.sources {
			if !s.guess && m.covers(e.span()) {
				e.setAt(s.link)
			}
		}
		if j := m.findSource(e.parent); j >= 0 && j < m.turn && n != nil {
			n.responded = now
		}
		e.asked = e.asked || !m.askedAt.IsZero()
		switch {
		case m.from < e.id.Seq:
			t.splitMissing(w, e.to+1, n) // if there are too many spans, the higher numbers are not requested
			w.missing[i].to = e.id.Seq - 1
		case m.to > e.to:
			m.from = e.to + 1
		default:
			t.removeMissing(w, i)
		}
	}
}

// addSource adds a peer. A peer that announces the broadcast after it was asked did not have it before, so it is asked
// again.
func (m *missing) addSource(s source) {
	i := m.findSource(s.link)
	switch {
	case i < 0 && len(m.sources) < sourcesMax:
		m.sources = append(m.sources, s)
	case i < 0 || s.guess:
	case i < m.turn:
		m.sources = append(slices.Delete(m.sources, i, i+1), s)
		m.turn--
	default:
		m.sources[i] = s
	}
}

func (m *missing) removeSource(link protocol.LinkID) {
	i := m.findSource(link)
	if i < 0 {
		return
	}
	m.sources = slices.Delete(m.sources, i, i+1)
	if i < m.turn {
		m.turn--
	}
}

func (m *missing) findSource(link protocol.LinkID) int {
	return slices.IndexFunc(m.sources, func(s source) bool { return s.link == link })
}

// addAsker notes that a peer requested the broadcast from this node.
func (m *missing) addAsker(link protocol.LinkID) {
	if len(m.askers) < sourcesMax && !slices.Contains(m.askers, link) {
		m.askers = append(m.askers, link)
	}
}

// askNext requests the broadcast from the next source ("when the timer expires … a GRAFT to the first announcement's
// sender … another timer is started", section 3.5 of the paper). After the last source it waits, because a response can be
// late but is not lost. Without sources it asks all other peers. If all of them refused, it waits a short time for a copy or
// an announcement that is on its way.
func (t *Tree) askNext(now time.Time, w *window, m *missing) {
	m.tried = true
	defer func() { w.missingAt = deadline.Earliest(w.missingAt, m.at) }()
	if len(m.sources) == 0 && w.isOrdered() && w.startUnknown.IsZero() {
		for _, n := range t.neighbors {
			if len(m.sources) < sourcesMax && !slices.Contains(m.refused, n.link) {
				m.sources = append(m.sources, source{n.link, true})
			}
		}
	}
	for m.turn < len(m.sources) {
		n := t.neighbor(m.sources[m.turn].link)
		if n == nil {
			m.removeSource(m.sources[m.turn].link)
			continue
		}
		m.turn++
		t.sentGraft(n, w.stream, w.origin)
		t.grafts.add(n.link, w.key, m.span)
		m.asked, m.askedAt = n.link, now
		m.at = deadline.Earliest(m.ends, now.Add(t.timeout(n)/2))
		return
	}
	m.asked = 0
	m.at = m.ends
	if len(m.sources) == 0 {
		m.at = deadline.Earliest(m.ends, now.Add(t.graftAfter()/2))
	}
}

// requestDue requests the missing broadcasts whose deadline has passed, and gives up those that no peer can send.
func (t *Tree) requestDue(now time.Time, w *window) {
	w.missingAt = time.Time{}
	arriving := w.heardAt.Add(t.graftAfter())
	highest := w.highest()
	for i := 0; i < len(w.missing); {
		m := &w.missing[i]
		if !m.tried && m.from > highest { // announcements overtake broadcasts, so it is on its way while earlier ones arrive
			m.at = deadline.Earliest(m.ends, deadline.Later(m.at, arriving))
		}
		if n := t.neighbor(m.asked); n != nil { // while the peer is sending other requested broadcasts, this one can follow
			m.at = deadline.Earliest(m.ends, deadline.Later(m.at, n.responded.Add(t.timeout(n)/2)))
		}
		if !now.Before(m.at) {
			m.at = deadline.Earliest(m.ends, deadline.Later(m.at, t.recheckAt(now, w, m)))
		}
		if !now.Before(m.at) {
			if !now.Before(m.ends) || m.tried && m.asked == 0 && m.turn == len(m.sources) {
				t.refuseAskers(w, m, m.span)
				t.removeMissing(w, i)
				continue
			}
			t.askNext(now, w, m)
		}
		w.missingAt = deadline.Earliest(w.missingAt, m.at)
		i++
	}
}

// refuseAskers is called when missing broadcasts are given up. The peers that requested them must ask another node.
func (t *Tree) refuseAskers(w *window, m *missing, s span) {
	for _, link := range m.askers {
		if t.neighbor(link) != nil {
			t.misses.add(link, w.key, s)
		}
	}
}

// removeMissing removes the i-th span.
func (t *Tree) removeMissing(w *window, i int) {
	m := &w.missing[i]
	if n := t.neighbor(m.counted); n != nil {
		n.missing--
	}
	t.missing--
	if i < len(w.missing)/2 || i == 0 { // usually one of the first
		copy(w.missing[1:], w.missing[:i])
		w.missing[0] = missing{}
		w.missing = w.missing[1:]
	} else {
		w.missing = slices.Delete(w.missing, i, i+1)
	}
	if len(w.missing) == 0 {
		w.missing, w.missingAt = nil, time.Time{}
	}
}

// removeMissingUpTo gives up the missing broadcasts up to a number.
func (t *Tree) removeMissingUpTo(w *window, seq uint64) {
	for len(w.missing) > 0 && w.missing[0].from <= seq {
		m := &w.missing[0]
		if t.refuseAskers(w, m, span{m.from, min(m.to, seq)}); m.to > seq {
			m.from = seq + 1
		} else {
			t.removeMissing(w, 0)
		}
	}
}

// sourceFailed removes a source, and asks the next one if this node was waiting for it.
func (t *Tree) sourceFailed(now time.Time, w *window, m *missing, link protocol.LinkID) {
	m.removeSource(link)
	if m.asked == link || m.tried && m.asked == 0 && len(m.sources) == 0 && m.at.Equal(m.ends) {
		t.askNext(now, w, m)
	}
}

// sendLater is called when a peer requests broadcasts that are not in the cache. It receives those that this node misses too when they
// arrive, or a GraftMiss when this node gives them up. For the others it receives a GraftMiss now. left limits the work.
func (t *Tree) sendLater(now time.Time, n *neighbor, k key, s span, left *int) {
	if w := t.windows[k]; w != nil && s.from <= s.to {
		for *left > 0 {
			part, ok := w.lacks(s, left)
			if !ok || t.isTooHigh(w, part.to) {
				break
			}
			if w.startUnknown.IsZero() {
				t.fillMissing(now, w, part, hint{peer: n, guess: true})
			}
			list := t.missingWithin(w, part, n)
			for i := range list {
				if m := &list[i]; m.from > s.from {
					t.misses.add(n.link, k, span{s.from, m.from - 1})
				}
				t.expect(now, w, &list[i], n)
				s.from = list[i].to + 1
			}
			if s.from <= part.to {
				t.misses.add(n.link, k, span{s.from, part.to})
			}
			s.from, *left = part.to+1, *left-len(list)-1
		}
		t.reschedule(w)
	}
	if s.from <= s.to {
		t.misses.add(n.link, k, s)
	}
}

// expect notes that a peer has requested missing broadcasts.
func (t *Tree) expect(now time.Time, w *window, m *missing, n *neighbor) {
	m.addAsker(n.link)
	if !w.startUnknown.IsZero() { // the broadcasts may be older than both nodes
		t.sourceFailed(now, w, m, n.link)
		return
	}
	// The peer does not have the broadcasts now, but it may receive them first. So it counts as asked.
	m.removeSource(n.link)
	if len(m.sources) < sourcesMax {
		m.sources = slices.Insert(m.sources, m.turn, source{n.link, true})
		m.turn++
	}
}
