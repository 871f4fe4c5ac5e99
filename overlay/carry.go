package overlay

import "github.com/starlingmesh/starling/overlay/protocol"

// carryShare is the part of a link's queue for results that optional replies can fill. The rest is for the results that
// a relay must send. With a larger part, these wait longer on a slow link. With a smaller one, a burst of replies makes
// the caller connect to their nodes.
const carryShare = 32

// mayCarry reports whether a relay can pass on replies that the caller could also fetch. The core calls it during a
// step. The queues do not have the messages of that step yet, so it counts what it has allowed.
func (o *Overlay) mayCarry(parent protocol.LinkID, bytes int) bool {
	l := o.table.get(parent)
	if l == nil || l.Delays() { // an injected delay keeps the frames outside of the queue
		return false
	}
	most := o.cfg.Limits.Link.EchoQueue / carryShare
	_, queued := l.Measure()
	// The budget is asked for the whole part, because it would give small amounts from its reserve for small calls.
	if queued+o.carried >= most || !o.cfg.Memory.Fits(most+bytes) {
		return false
	}
	o.carried += bytes
	return true
}
