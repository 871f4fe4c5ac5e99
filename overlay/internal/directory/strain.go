package directory

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
)

// If machines are short of CPU time, timeouts accuse members that only are slow. Each accusation causes broadcasts and
// handshakes, and these cause further timeouts, so the overload never ends. The health of Lifeguard is not enough to
// prevent that: a node with little work gets the CPU in time, and finds itself healthy.
//
// So a node also watches the others. If several members turn out to be slow but alive, the node is strained. Then it
// waits longer for each response, gives an accused member more time, and makes fewer probes. A member that is dead
// never responds, so it strains no node. A refused connection is evidence as always.

const (
	// lateBy is the delay, beyond the fastest round trip of a link, from which a Pong is late.
	lateBy = 300 * time.Millisecond
	// loadMin is the health from which a node counts as slow, itself and for its peers. A single pause causes less.
	loadMin = 3
	// slowMin members must be slow within slowWithin. With fewer, a single bad machine would slow down the detection of
	// all failures.
	slowMin    = 3
	slowWithin = 10 * time.Second
	// StrainFor is the time for which a node stays strained after that. If it is too short, the work that has waited
	// causes the next overload.
	StrainFor = 20 * time.Second
	// strainFactor multiplies the timeouts of a strained node.
	strainFactor = 5
	// strainPause is the minimum Roster.Pause of a strained node.
	strainPause = 5 * time.Second
	// joinFor is the time for which a node counts as joining after it was published.
	joinFor = 10 * time.Second
	// growthMin is the number of additional members from which a cluster is growing. They are counted again after
	// growthMax.
	growthMin = 4
	growthMax = time.Minute
	// crowdMin is the size above which joining nodes can overload a member without any earlier sign.
	crowdMin = 16
)

// strain has the signs of an overload.
type strain struct {
	slow  peer.Map[time.Time] // when members were last slow; at most slowMin
	until time.Time
}

// noteSlow is called when a member has responded late, has refuted an accusation, or reports that it is slow.
func (d *Directory) noteSlow(now time.Time, id peer.ID) {
	s := &d.strain
	s.slow.Put(id, now)
	s.slow.DeleteFunc(func(_ peer.ID, at time.Time) bool { return now.Sub(at) >= slowWithin })
	if s.slow.Len() >= slowMin {
		s.slow.Clear()
		s.until = now.Add(StrainFor)
	}
}

// noteLoad is called with the health that a member reports.
func (d *Directory) noteLoad(now time.Time, id peer.ID, health uint8) {
	if health >= loadMin {
		d.noteSlow(now, id)
	}
}

// noteRoundTrip is called with the time that a Pong of a peer has needed.
func (d *Directory) noteRoundTrip(now time.Time, l *link, rtt time.Duration) {
	if l.fastest == 0 || rtt < l.fastest {
		l.fastest = max(1, rtt)
	}
	if rtt-l.fastest >= lateBy {
		d.noteSlow(now, l.peer)
	}
}

func (d *Directory) isStrained() bool { return d.last.Before(d.strain.until) }

// Slowness returns the factor for the time in which this node expects a response. It is 1 for a healthy node.
func (d *Directory) Slowness() int {
	if d.isStrained() {
		return max(d.health+1, strainFactor)
	}
	return d.health + 1
}

// growth is a series of new members.
type growth struct {
	from        int // living members before it
	first, last time.Time
	joined      time.Time // when this node was published
}

// noteNew is called before a living member is added.
func (d *Directory) noteNew(now time.Time) {
	g := &d.growth
	if d.unpublished {
		return // it is fetching the list
	}
	if now.Sub(g.last) >= joinFor || now.Sub(g.first) >= growthMax {
		g.from = d.living
		g.first = now
	}
	g.last = now
}

// isJoining reports whether this node or many others are joining. Their contacts are then the first nodes to be
// overloaded, before any node is strained. A rolling update does not count, because it adds no members in total.
func (d *Directory) isJoining() bool {
	g := &d.growth
	isNew := d.unpublished || d.last.Sub(g.joined) < joinFor
	grows := d.last.Sub(g.last) < joinFor && d.living-g.from >= max(growthMin, g.from/8)
	isRecent := func(at time.Time) bool { return d.last.Sub(at) < slowWithin }
	mayOverload := d.living > crowdMin || (d.living > growthMin && slices.ContainsFunc(d.strain.slow.Values(), isRecent))
	return (isNew || grows) && mayOverload
}

// isUnsure reports whether this node needs more evidence than usual to declare a member down.
func (d *Directory) isUnsure(r *record) bool {
	return (d.isStrained() || d.isJoining()) && r.refusedIn != r.entry.Incarnation
}
