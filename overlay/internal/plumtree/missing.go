package plumtree

import (
	"cmp"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/deadline"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// missing is a broadcast that was announced and has not arrived. Each one has one deadline (P6). While it exists, the
// broadcast may still arrive, and later broadcasts of the sequence wait for it.
type missing struct {
	seq  uint64
	at   time.Time // when the next source is asked, or the broadcast is given up
	ends time.Time // when it is given up at the latest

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

func (w *window) findMissing(seq uint64) (int, bool) {
	return slices.BinarySearchFunc(w.missing, seq, func(m missing, seq uint64) int { return cmp.Compare(m.seq, seq) })
}

// addMissing notes that a peer has a missing broadcast, or may have it (guess). If it does not arrive until the given
// time, it is requested. addMissing returns false if there are too many missing broadcasts. The caller calls reschedule.
func (t *Tree) addMissing(now time.Time, w *window, seq uint64, n *neighbor, guess bool, at time.Time) bool {
	i, found := w.findMissing(seq)
	if found {
		m := &w.missing[i]
		m.addSource(source{n.link, guess})
		if m.tried && m.asked == 0 && m.turn < len(m.sources) {
			t.askNext(now, w, m)
		}
		return true
	}
	if t.missing >= t.cfg.MissingMax || n.missing >= t.cfg.MissingMax/4 {
		return false
	}
	w.missingAt = deadline.Earliest(w.missingAt, at)
	w.missing = slices.Insert(w.missing, i, missing{seq: seq, at: at, ends: now.Add(t.cfg.GiveUpAfter), sources: []source{{n.link, guess}}, counted: n.link})
	n.missing++
	t.missing++
	return true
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
		n.setEager(w.stream)
		t.grafts.add(n.link, protocol.MsgID{Origin: w.origin, Stream: w.stream, Seq: m.seq})
		m.asked = n.link
		m.at = deadline.Earliest(m.ends, now.Add(n.timeout(&t.cfg)/2))
		return
	}
	m.asked = 0
	m.at = m.ends
	if len(m.sources) == 0 {
		m.at = deadline.Earliest(m.ends, now.Add(t.cfg.GraftAfter/2))
	}
}

// requestDue requests the missing broadcasts whose deadline has passed, and gives up those that no peer can send.
func (t *Tree) requestDue(now time.Time, w *window) {
	w.missingAt = time.Time{}
	arriving, highest := w.heardAt.Add(t.cfg.GraftAfter), w.highest()
	for i := 0; i < len(w.missing); {
		m := &w.missing[i]
		if !m.tried && m.seq > highest { // announcements overtake broadcasts, so it is on its way while earlier ones arrive
			m.at = deadline.Earliest(m.ends, deadline.Later(m.at, arriving))
		}
		if n := t.neighbor(m.asked); n != nil { // while the peer is sending other requested broadcasts, this one can follow
			m.at = deadline.Earliest(m.ends, deadline.Later(m.at, n.responded.Add(n.timeout(&t.cfg)/2)))
		}
		if !now.Before(m.at) {
			if !now.Before(m.ends) || m.tried && m.asked == 0 && m.turn == len(m.sources) {
				t.removeMissing(w, i)
				continue
			}
			t.askNext(now, w, m)
		}
		w.missingAt = deadline.Earliest(w.missingAt, m.at)
		i++
	}
}

// removeMissing removes the i-th missing broadcast. If it has not arrived, the peers that requested it must ask another
// node.
func (t *Tree) removeMissing(w *window, i int) {
	m := &w.missing[i]
	id := protocol.MsgID{Origin: w.origin, Stream: w.stream, Seq: m.seq}
	for _, link := range m.askers {
		if t.neighbor(link) != nil && t.cache.get(id) == nil {
			t.misses.add(link, id)
		}
	}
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

func (t *Tree) removeMissingUpTo(w *window, seq uint64) {
	for len(w.missing) > 0 && w.missing[0].seq <= seq {
		t.removeMissing(w, 0)
	}
}

// sourceFailed removes a source, and asks the next one if this node was waiting for it.
func (t *Tree) sourceFailed(now time.Time, w *window, m *missing, link protocol.LinkID) {
	m.removeSource(link)
	if m.asked == link || m.tried && m.asked == 0 && len(m.sources) == 0 && m.at.Equal(m.ends) {
		t.askNext(now, w, m)
	}
}

// sendLater is called when a peer requests a broadcast that this node misses too. The peer receives the broadcast when it
// arrives, or a GraftMiss when this node gives it up. sendLater returns false if the node does not expect the broadcast.
func (t *Tree) sendLater(now time.Time, n *neighbor, id protocol.MsgID) bool {
	w := t.windows[keyOf(id.Origin, id.Stream, id.Seq)]
	if w == nil || w.has(id.Seq) || t.isTooHigh(w, id.Seq) {
		return false
	}
	defer t.reschedule(w)
	i, found := w.findMissing(id.Seq)
	if !found && (!w.startUnknown.IsZero() || !t.addMissing(now, w, id.Seq, n, true, now.Add(n.timeout(&t.cfg)))) {
		return false
	}
	m := &w.missing[i]
	m.addAsker(n.link)
	if !w.startUnknown.IsZero() { // the broadcast may be older than both nodes
		t.sourceFailed(now, w, m, n.link)
		return true
	}
	// The peer does not have the broadcast now, but it may receive it first. So it counts as asked.
	m.removeSource(n.link)
	if len(m.sources) < sourcesMax {
		m.sources = slices.Insert(m.sources, m.turn, source{n.link, true})
		m.turn++
	}
	return true
}
