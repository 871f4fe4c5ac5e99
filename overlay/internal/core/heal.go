package core

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

const (
	beaconEvery  = 5 * time.Second
	beaconFor    = 3 * beaconEvery        // the time for which a beacon is valid
	beaconWait   = beaconEvery / 3        // for a ping that carries its announcement
	beaconsMax   = 64                     // number of origins that are kept
	bridgesWant  = 8                      // number of bridges that one side of a partition opens, on average
	probeTimeout = time.Second            // for the connection, and again for the Pong
	probesMax    = 8                      // number of concurrent probes
	probeEvery   = 10 * time.Second       // the time between two probes of a contact by the cluster
	probeGap     = 100 * time.Millisecond // the minimum time between two probes of any contacts by the cluster
	probeLost    = 30 * time.Second       // the longest time between two probes of a member that is down, if there are few
	probeLostGap = time.Second            // the minimum time between two probes of any such members by the cluster
	probeSelf    = time.Minute            // the longest time between two probes of an address that leads to the own component
	probeSlowest = 10 * time.Minute       // the longest time between two probes of any target
	swapWithin   = 30 * time.Second       // the random delay before a link is replaced

	// ReturnedFor is the time for which a member counts as returned after it was declared down.
	ReturnedFor = time.Minute
)

// heal detects partitions and repairs them. See the documentation of this package.
type heal struct {
	self  peer.ID
	rng   *rand.Rand
	start time.Time
	beat  time.Time // ticks share the wake-ups of the pings

	timeout   time.Duration // of a probe; at least probeTimeout
	isPatient bool          // see protocol.Dial

	// isJoining is set while the node has never had a peer. It dials its contacts anyway then, and if many nodes start,
	// probes would double the load on these.
	isJoining bool

	beacons   peer.Map[time.Time] // the last beacon of each origin
	beaconAt  time.Time           // when this node sends its next beacon, unless it receives one of a lower ID
	component peer.ID             // zero: unknown
	known     peer.ID             // the last component that was not zero
	swapAt    time.Time           // when to replace a link by one to a returned member; zero: never

	contacts []protocol.Contact
	targets  []target  // in the order of their keys
	fresh    int       // number of targets from discovery
	stale    bool      // the contacts are newer than the targets
	revision uint64    // of the roster from which the targets were computed
	size     int       // number of living members, at least 1
	updated  time.Time // when the targets were computed
	tickAt   time.Time

	lost      []*protocol.Member // the members among the targets, which are down or forgotten
	lostUntil time.Time          // when the next forgotten member stops being a target; zero: there is none

	probes []probe
	seq    uint64
}

// probe is a connection to a target, from the dial to the Pong.
type probe struct {
	tag   uint64
	key   string          // of the target
	link  protocol.LinkID // 0: not open yet
	until time.Time       // the end of the wait for the Pong
}

// healWants has actions for the views and the broadcasts. A peer with a zero ID means no action.
type healWants struct {
	Beacon bool
	Bridge protocol.PeerInfo // open an additional link to this node
	Swap   protocol.PeerInfo // replace a peer by this node
}

func newHeal(self peer.ID, rng *rand.Rand, now time.Time) *heal {
	h := &heal{self: self, rng: rng, start: now, timeout: probeTimeout, size: 1, stale: true, tickAt: now.Add(time.Second)}
	h.beat = now
	h.beaconAt = now.Add(beaconEvery + h.upTo(beaconEvery)) // random, because the first beacon stops those of higher IDs
	return h
}

// Component returns the name of this node's component, or zero if it is unknown.
func (h *heal) Component() peer.ID { return h.component }

// Beacon is called when a beacon has arrived.
func (h *heal) Beacon(now time.Time, origin peer.ID) {
	if origin.IsZero() {
		return
	}
	h.beacons.Put(origin, now)
	if h.beacons.Len() > beaconsMax {
		highest, _ := h.beacons.At(beaconsMax)
		h.beacons.Delete(highest)
	}
	if origin.Less(h.self) {
		h.beaconAt = now.Add(beaconFor + h.upTo(beaconEvery))
	}
	h.updateComponent(now)
}

// updateComponent sets the component to the lowest ID with a valid beacon. If it is lower than before, two components were
// connected, or a node with a lower ID has joined.
func (h *heal) updateComponent(now time.Time) {
	h.component = peer.ID{}
	for h.beacons.Len() > 0 {
		lowest, last := h.beacons.At(0)
		if now.Sub(last) < beaconFor {
			h.component = lowest
			break
		}
		h.beacons.Delete(lowest)
	}
	if h.component.IsZero() {
		return
	}
	if !h.known.IsZero() && h.component.Less(h.known) && h.swapAt.IsZero() {
		h.swapAt = now.Add(h.upTo(swapWithin))
	}
	h.known = h.component
}

// Contacts sets the contacts from discovery.
func (h *heal) Contacts(list []protocol.Contact) { h.contacts, h.stale = list, true }

// Wake does everything that is due.
func (h *heal) Wake(now time.Time, roster *protocol.Roster, out *protocol.Out) healWants {
	var wants healWants
	h.updateComponent(now)
	if deadline.Due(now, h.beaconAt) {
		wants.Beacon = true
		h.beaconAt = now.Add(beaconEvery)
		h.Beacon(now, h.self)
	}
	if deadline.Due(now, h.swapAt) {
		h.swapAt = time.Time{}
		wants.Swap = h.returned(now, roster)
	}
	if deadline.Due(now, h.tickAt) {
		h.tickAt = deadline.Next(now, h.beat, time.Second)
		h.endProbes(now, out)
		changed := h.revision != roster.Revision && now.Sub(h.updated) >= roster.LongPause()
		if h.stale || changed || deadline.Due(now, h.lostUntil) {
			h.updateTargets(now, roster)
		}
		h.probeTargets(now, out)
	}
	return wants
}

// Deadline returns the time at which Wake must be called.
func (h *heal) Deadline() time.Time {
	next := deadline.Earliest(h.beaconAt, h.tickAt, h.swapAt)
	if h.beacons.Len() > 0 {
		_, last := h.beacons.At(0)
		next = deadline.Earliest(next, last.Add(beaconFor))
	}
	return next
}

// returned returns a random member that returned lately after it was declared down. It was probably on the other side of a
// partition.
func (h *heal) returned(now time.Time, roster *protocol.Roster) protocol.PeerInfo {
	var returned []*protocol.Entry
	for _, m := range roster.Members {
		if e := m.Entry; m.Status == protocol.StatusAlive && e.ID != h.self && e.Incarnation > e.Started && now.Sub(m.Since) < ReturnedFor {
			returned = append(returned, e)
		}
	}
	if len(returned) == 0 {
		return protocol.PeerInfo{}
	}
	return returned[h.rng.IntN(len(returned))].Info()
}

func (h *heal) dial(t *target, out *protocol.Out) {
	h.seq++
	p := probe{tag: protocol.DialTag(protocol.OwnerHeal, h.seq), key: t.key}
	h.probes = append(h.probes, p)
	out.Add(protocol.Dial{
		Tag: p.tag, Owner: protocol.OwnerHeal, Kind: protocol.LinkProbe, Addrs: t.addrs, Timeout: h.timeout,
		IsPatient: h.isPatient,
	})
}

func (h *heal) findProbe(tag uint64) int {
	i := slices.IndexFunc(h.probes, func(p probe) bool { return p.tag == tag })
	mustHold(i >= 0, "each dial ends once")
	return i
}

// LinkUp is called when the connection of a probe is open. It asks the node for its component.
func (h *heal) LinkUp(now time.Time, up protocol.LinkUp, out *protocol.Out) {
	p := &h.probes[h.findProbe(up.Tag)]
	p.link, p.until = up.Link, now.Add(h.timeout)
	out.Add(protocol.Send{Link: up.Link, Msg: protocol.Ping{
		Seq: h.seq, Sent: now.Sub(h.start), Component: h.component, Size: uint32(h.size),
	}})
}

// DialFailed is called when a probe could not connect, or connected to this node itself.
func (h *heal) DialFailed(df protocol.DialFailed) {
	i := h.findProbe(df.Tag)
	if df.Why == protocol.DialSelf {
		h.slowDown(h.probes[i].key)
	}
	h.probes = slices.Delete(h.probes, i, i+1)
}

// LinkDown is called when the connection of a probe has ended.
func (h *heal) LinkDown(id protocol.LinkID) {
	h.probes = slices.DeleteFunc(h.probes, func(p probe) bool { return p.link == id })
}

// endProbes ends probes without a Pong.
func (h *heal) endProbes(now time.Time, out *protocol.Out) {
	h.probes = slices.DeleteFunc(h.probes, func(p probe) bool {
		due := deadline.Due(now, p.until)
		if due {
			out.Add(protocol.Hangup{Link: p.link, Why: "no response to a ping"})
		}
		return due
	})
}

// Pong handles the Pong of a node that is not a peer. If the node is in another component, this node opens a bridge to it with a
// probability that leads to about bridgesWant bridges per component and probeEvery.
func (h *heal) Pong(id protocol.LinkID, who protocol.PeerInfo, component peer.ID, out *protocol.Out) healWants {
	same, want := component == h.component, bridgesWant
	if i := slices.IndexFunc(h.probes, func(p probe) bool { return p.link == id && id != 0 }); i >= 0 {
		if t, ok := findTarget(h.targets, h.probes[i].key); ok {
			want *= max(1, int(h.interval(&h.targets[t])/probeEvery)) // fewer nodes probe it within this time
		}
		if same && !component.IsZero() {
			h.slowDown(h.probes[i].key)
		}
		h.probes = slices.Delete(h.probes, i, i+1)
		out.Add(protocol.Hangup{Link: id, Why: "probe finished", Flush: true})
	}
	if same || component.IsZero() || h.component.IsZero() || h.rng.IntN(max(h.size, want)) >= want {
		return healWants{}
	}
	return healWants{Bridge: who}
}

// upTo returns a random duration up to d.
func (h *heal) upTo(d time.Duration) time.Duration { return time.Duration(h.rng.Int64N(int64(d) + 1)) }
