package discovery

import (
	"errors"
	"slices"
	"time"
)

// ErrLedBack is the result of a connection that led back to this node.
var ErrLedBack = errors.New("the connection led back to this node")

const (
	// responderTTL is how long the result of a connection is used to identify the node at an address.
	responderTTL = 10 * time.Minute
	// leftFor is how long a node that has left is not a contact although a source still lists it. A process that restarts with the
	// same address connects to this node by itself.
	leftFor = time.Minute

	dialBackoffFirst = time.Second
	dialBackoffMax   = time.Minute
)

// responder is the node that responded at an address. It does not identify a candidate: addresses are reused, and several nodes can
// share one.
type responder struct {
	node   string
	at     time.Time
	shared bool // two live nodes responded at the address: it is a virtual IP address
}

func (p responder) valid(now time.Time) bool { return now.Sub(p.at) < responderTTL }

// up records the addresses that a live node advertises.
func (r *registry) up(node string, addrs []string) {
	r.removeMember(node)
	var valid []string
	for _, a := range addrs[:min(len(addrs), addrsMax)] {
		if a, err := ParseAddr(a); err == nil && !slices.Contains(valid, a) {
			valid = append(valid, a)
		}
	}
	if node == r.cfg.Self {
		r.cfg.SelfAddrs = valid
		return
	}
	if len(r.members) >= r.cfg.CandidatesMax {
		return
	}
	r.members[node] = valid
	for _, a := range valid {
		r.memberAt[a] = append(r.memberAt[a], node)
		if d, exists := r.dropped[a]; exists {
			r.dropped[a] = dropped{byComplete: d.byComplete}
		}
		for _, rec := range r.byAddr[a] {
			for _, l := range rec.listings {
				l.followsEnd = false
			}
			rec.ended = notEnded
			if rec.reached != node { // the address has moved to this member
				rec.reached = ""
			}
			rec.backoff, rec.notBefore, rec.dialErr = 0, time.Time{}, nil
		}
	}
}

// own records that an address leads to this node and to no other.
func (r *registry) own(addr string) {
	if addr, err := ParseAddr(addr); err == nil && !slices.Contains(r.cfg.SelfAddrs, addr) && len(r.cfg.SelfAddrs) < 2*addrsMax {
		r.cfg.SelfAddrs = append(slices.Clone(r.cfg.SelfAddrs), addr)
	}
}

// end records that a node is down or has left.
func (r *registry) end(now time.Time, node string, how ending) {
	r.doubtedAt = now
	for _, a := range r.removeMember(node) {
		for _, rec := range r.byAddr[a] {
			if !r.alive(rec, now) {
				rec.ended, rec.endedAt, rec.endedNode = how, now, node
			}
		}
	}
}

// removeMember removes a node from the live members and returns its addresses.
func (r *registry) removeMember(node string) []string {
	addrs := r.members[node]
	delete(r.members, node)
	for _, a := range addrs {
		r.memberAt[a] = slices.DeleteFunc(r.memberAt[a], func(n string) bool { return n == node })
		if len(r.memberAt[a]) == 0 {
			delete(r.memberAt, a)
		}
	}
	return addrs
}

// dialed records the result of a connection. After a failure, the next attempt is delayed; jitter (0 to 1) makes the delay up to
// 20 % longer.
func (r *registry) dialed(now time.Time, addr, node string, err error, jitter float64) {
	addr, parseErr := ParseAddr(addr)
	if parseErr != nil {
		return
	}
	for _, rec := range r.byAddr[addr] {
		rec.dialedAt, rec.dialErr, rec.reached = now, err, node
		if err == nil && node == r.cfg.Self {
			rec.dialErr = ErrLedBack
		}
		if rec.dialErr == nil {
			rec.backoff, rec.notBefore = 0, time.Time{}
			continue
		}
		rec.backoff = min(max(2*rec.backoff, dialBackoffFirst), dialBackoffMax)
		rec.notBefore = now.Add(time.Duration(float64(rec.backoff) * (1 + jitterShare*jitter)))
	}
	if err != nil || node == "" || len(r.responders) >= 2*r.cfg.CandidatesMax {
		return
	}
	old := r.responders[addr]
	bothAlive := old.valid(now) && old.node != node && (old.node == r.cfg.Self || r.members[old.node] != nil)
	r.responders[addr] = responder{node: node, at: now, shared: bothAlive || old.shared && old.valid(now)}
}

// expects reports whether a connection that has reached a node only confirms what is known: the node is the member at
// the address, and no earlier connection has had another result. The overlay makes such connections all the time.
func (r *registry) expects(now time.Time, addr, node string) bool {
	for _, rec := range r.byAddr[addr] {
		if rec.dialErr != nil || rec.reached != "" && rec.reached != node {
			return false
		}
	}
	return slices.Equal(r.memberAt[addr], []string{node}) && r.nodeAt(addr, now) == node
}

// isVacant reports whether no member is known at an address, so that a failed connection changes only a reason.
func (r *registry) isVacant(now time.Time, addr string) bool {
	return !slices.ContainsFunc(r.byAddr[addr], func(rec *record) bool { return rec.reached != "" || r.alive(rec, now) })
}

// alive reports whether a live member advertises an address of the candidate, or has responded there last or recently.
func (r *registry) alive(rec *record, now time.Time) bool {
	return r.members[rec.reached] != nil || slices.ContainsFunc(rec.addrs(), func(a string) bool {
		p := r.responders[a]
		return len(r.memberAt[a]) > 0 || p.valid(now) && r.members[p.node] != nil
	})
}

// nodeAt returns the node that probably responds at an address, or an empty string. The last connection is the best evidence.
func (r *registry) nodeAt(addr string, now time.Time) string {
	p, nodes := r.responders[addr], r.memberAt[addr]
	responded := p.valid(now)
	switch {
	case responded && p.shared, len(nodes) > 1: // a virtual IP address
		return ""
	case responded && p.node == r.cfg.Self: // perhaps a virtual IP address that leads to another node next time
		return ""
	case responded && (r.members[p.node] != nil || len(nodes) == 0):
		return p.node
	case len(nodes) == 1:
		return nodes[0]
	default:
		return ""
	}
}

// nodeOf returns the node that probably responds at an address of the candidate, or an empty string.
func (r *registry) nodeOf(rec *record, now time.Time) string {
	for _, a := range rec.addrs() {
		if node := r.nodeAt(a, now); node != "" {
			return node
		}
	}
	// The overlay has no reason to connect to a second address of a member again, so that result must not expire.
	isShared := func(a string) bool { return r.responders[a].shared || len(r.memberAt[a]) > 1 }
	if r.members[rec.reached] != nil && !slices.ContainsFunc(rec.addrs(), isShared) {
		return rec.reached
	}
	return ""
}

func (r *registry) isSelf(rec *record, now time.Time) bool {
	return slices.ContainsFunc(rec.addrs(), func(a string) bool { return r.isSelfAddr(a, now) })
}

// isSelfAddr reports whether this node advertises an address and no other node has responded there.
func (r *registry) isSelfAddr(addr string, now time.Time) bool {
	if !slices.Contains(r.cfg.SelfAddrs, addr) {
		return false
	}
	if p := r.responders[addr]; p.valid(now) {
		return p.node == r.cfg.Self
	}
	return len(r.memberAt[addr]) == 0
}

// ledBack reports whether the last connection to an address of the candidate led back to this node. The address can be another
// address of this node, or a virtual IP address that leads to another node next time. So the candidate stays a contact.
func (r *registry) ledBack(rec *record, now time.Time) bool {
	return slices.ContainsFunc(rec.addrs(), func(a string) bool {
		p := r.responders[a]
		return p.valid(now) && p.node == r.cfg.Self
	})
}
