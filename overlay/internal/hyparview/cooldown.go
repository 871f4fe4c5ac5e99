package hyparview

import (
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// coolingMax is the maximum number of nodes in a cool-down.
const coolingMax = 1024

// coolDown is the time for which a node must not be asked for a place.
type coolDown struct {
	until time.Time
	wait  time.Duration // the next cool-down takes twice as long
	// down is the incarnation up to which the node failed or was declared down. Other nodes can add
	// it to the passive view again only with a higher one. alive: none.
	down uint64
}

const alive = 0

// startCoolDown starts or extends the cool-down of a node. It takes base, and twice as long as the last
// one if that ended less than CoolDownMax ago. A node that responds (down is alive) is not down,
// whatever was known before.
func (v *Views) startCoolDown(now time.Time, id peer.ID, base time.Duration, down uint64) {
	if id.IsZero() {
		return
	}
	c, again := v.cooling.Get(id)
	wait := base
	if again && now.Sub(c.until) < v.cfg.CoolDownMax {
		wait = min(max(base, 2*c.wait), v.cfg.CoolDownMax)
	}
	if !again && v.cooling.Len() >= coolingMax {
		v.cooling.Delete(v.firstCoolDown())
	}
	if down != alive {
		down = max(down, c.down)
	}
	// The random part prevents that two nodes evict each other again and again.
	v.cooling.Put(id, coolDown{until: now.Add(wait + v.upTo(wait/8)), wait: wait, down: down})
}

// expireCoolDowns deletes the cool-downs that are too old to lengthen the next one.
func (v *Views) expireCoolDowns(now time.Time) {
	v.cooling.DeleteFunc(func(_ peer.ID, c coolDown) bool { return now.Sub(c.until) >= v.cfg.CoolDownMax })
}

// firstCoolDown returns the node whose cool-down ends first.
func (v *Views) firstCoolDown() peer.ID {
	var first peer.ID
	var until time.Time
	for id, c := range v.cooling.All() {
		if first.IsZero() || c.until.Before(until) {
			first, until = id, c.until
		}
	}
	return first
}

// isCooling reports whether a node must not be asked now.
func (v *Views) isCooling(now time.Time, id peer.ID) bool {
	c, ok := v.cooling.Get(id)
	return ok && now.Before(c.until)
}

// isDown reports whether a node is known to be down.
func (v *Views) isDown(now time.Time, info *protocol.PeerInfo) bool {
	c, ok := v.cooling.Get(info.ID)
	return ok && c.down != alive && now.Before(c.until) && info.Incarnation <= c.down
}

// failed removes a node that did not respond from the passive view. Otherwise this node would send it
// to other nodes in shuffles (H6).
func (v *Views) failed(now time.Time, info protocol.PeerInfo) {
	v.passive.Delete(info.ID)
	// The process that failed can have a higher incarnation than the one in its handshake.
	incarnation := info.Incarnation
	for _, e := range v.members {
		if e.ID == info.ID {
			incarnation = max(incarnation, e.Incarnation)
		}
	}
	v.startCoolDown(now, info.ID, v.cfg.CoolDown, max(1, incarnation))
}
