package directory

import (
	"cmp"
	"math"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// Links outside of the active view have no regular pings. A few pings measure the difference of their clocks, and the
// fastest round trip is the error of that measurement. Each call loses this error from its time. So a link that was
// opened in a slow moment needs another ping soon after that moment has passed.

// pooledLink is a link outside of the active view.
type pooledLink struct {
	id      protocol.LinkID
	fastest time.Duration // round trip, or unmeasured
	pings   int           // that this node has sent
}

// unmeasured is the round trip of a link that has had no usable Pong.
const unmeasured = time.Duration(math.MaxInt64)

// PoolUp measures a new link outside of the active view.
func (d *Directory) PoolUp(now time.Time, id protocol.LinkID, out *protocol.Out) {
	if d.enter(now, out) {
		d.pooled[id] = &pooledLink{id: id, fastest: unmeasured}
		d.measure(now, d.pooled[id], out)
	}
}

// PoolDown is called when such a link has ended.
func (d *Directory) PoolDown(id protocol.LinkID) { delete(d.pooled, id) }

// Remeasure measures a link whose clocks may have drifted. That can wait until an overload has ended.
func (d *Directory) Remeasure(now time.Time, id protocol.LinkID, out *protocol.Out) {
	if p := d.pooled[id]; p != nil && !d.Level().SavesMessages() && d.enter(now, out) {
		d.measure(now, p, out)
	}
}

// measure sends a Ping. The LinkTiming of its Pong has the difference of the clocks.
func (d *Directory) measure(now time.Time, p *pooledLink, out *protocol.Out) {
	p.pings++
	out.Add(protocol.Send{Link: p.id, Msg: d.newPing(now)})
}

// poolMeasured is called with each usable round trip.
func (d *Directory) poolMeasured(now time.Time, id protocol.LinkID, rtt time.Duration, out *protocol.Out) {
	p := d.pooled[id]
	if p == nil {
		return
	}
	hasRecovered := p.fastest != unmeasured && d.isFarSlower(p.fastest, rtt)
	p.fastest = min(p.fastest, rtt)
	if hasRecovered { // then the others probably have too
		d.measureSlowLink(now, out)
	}
}

// measureSlowLink pings one of the links that have always been far slower than the best link of the active view. A tick
// tries only one, because pings on a hundred late links would keep each other late.
func (d *Directory) measureSlowLink(now time.Time, out *protocol.Out) {
	best := unmeasured
	for i := range d.links {
		best = min(best, cmp.Or(d.links[i].fastest, unmeasured))
	}
	var next *pooledLink
	for _, p := range d.pooled { // any order: the result is the minimum
		if p.fastest == unmeasured || !d.isFarSlower(p.fastest, best) { // the first Pong is still to come
			continue
		}
		// Links to distant nodes have had many pings, and must not hold up the others.
		if next == nil || cmp.Or(cmp.Compare(p.pings, next.pings), cmp.Compare(p.id, next.id)) < 0 {
			next = p
		}
	}
	if next != nil {
		d.measure(now, next, out)
	}
}

// isFarSlower reports whether a round trip exceeds another by more than the usual variation.
func (d *Directory) isFarSlower(rtt, other time.Duration) bool {
	return rtt/2 > other && rtt-other > d.pingSlack()/8
}
