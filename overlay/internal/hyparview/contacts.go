package hyparview

import (
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

const (
	contactsMax = 1024 // the first ones are kept

	// If a thousand contacts refuse, a node must not dial all of them as fast as it can. After
	// contactBurst dials it dials one contact per contactGap.
	contactBurst = 32
	contactGap   = 100 * time.Millisecond

	// retryFactor multiplies the time for the response of a contact that was dialed before. If it is overloaded, a
	// node that gives up wastes the handshake, and the place for which the contact has evicted a peer.
	retryFactor = 10
)

// contacts are the addresses from discovery.
type contacts struct {
	list     []contact
	spread   int       // number of contacts to join even if the active view needs no more peers
	startAt  time.Time // no dial before; zero: dials are possible now
	returnAt time.Time // the end of the wait for the nodes that contacts have named; zero: no wait
	referrer peer.ID   // the seed that began this wait; zero after takePreviousNewcomer
	budgetAt time.Time // the last dial, if the dials were sent contactGap apart
	retry    bool      // the next dial is for a contact that was dialed before
	known    bool      // discovery has returned contacts at least once
}

type contact struct {
	key     string // its first address
	addrs   []string
	node    peer.ID // the node that last responded there; it may be another one the next time
	retryAt time.Time
	wait    time.Duration // zero: never dialed
}

// Contacts replaces the list of contacts. The best ones come first.
func (v *Views) Contacts(now time.Time, list []protocol.Contact, out *protocol.Out) {
	c := &v.contacts
	old := map[string]contact{}
	for _, e := range c.list {
		old[e.key] = e
	}
	c.list = nil
	added := map[string]bool{}
	for _, given := range list {
		if len(given.Addrs) == 0 || len(c.list) == contactsMax || added[given.Addrs[0]] {
			continue
		}
		next := old[given.Addrs[0]] // zero if it is new
		next.key, next.addrs = given.Addrs[0], given.Addrs
		added[next.key] = true
		c.list = append(c.list, next)
	}
	if !c.known && len(c.list) > 0 {
		c.known, c.spread = true, v.cfg.Spread
		c.startAt = now.Add(v.upTo(v.cfg.StartJitter))
	}
	if c.known && c.startAt.IsZero() && v.active.Len() < 2 {
		v.refillNow = true
	}
	v.endStep(now, out)
}

// dialContacts joins at contacts.
func (v *Views) dialContacts(now time.Time, out *protocol.Out) {
	c := &v.contacts
	for c.startAt.IsZero() && v.freeRequests() > 0 {
		e := v.nextContact(now)
		if e == nil {
			return
		}
		if first := c.budgetAt.Add(-contactBurst * contactGap); now.Before(first) {
			c.startAt = first
			return
		}
		c.budgetAt = deadline.Later(c.budgetAt, now)
		c.budgetAt, c.retry = c.budgetAt.Add(contactGap), !c.retry
		v.dialContact(now, e, out)
	}
}

func (v *Views) dialContact(now time.Time, e *contact, out *protocol.Out) {
	v.contacts.spread = max(0, v.contacts.spread-1)
	a := attempt{purpose: forContact, contact: e.key, isRetry: e.wait > 0}
	e.wait = min(max(2*e.wait, v.cfg.ContactRetry), v.cfg.ContactRetryMax)
	e.retryAt = now.Add(e.wait + v.upTo(e.wait/4))
	v.dial(now, a, e.addrs, protocol.LinkOverlay, out)
}

// nextContact returns the first contact that can be dialed, or nil. New contacts and those that were
// dialed before take turns. So neither a thousand contacts without a response nor a few that are dialed
// again and again prevent that the others are dialed.
func (v *Views) nextContact(now time.Time) *contact {
	c := &v.contacts
	var fresh, again *contact
	for i := range c.list {
		e := &c.list[i]
		if now.Before(e.retryAt) || (!e.node.IsZero() && v.active.Has(e.node)) || v.isJoining(e.key) {
			continue
		}
		switch {
		case e.wait == 0 && fresh == nil:
			fresh = e
		case e.wait > 0 && again == nil:
			again = e
		}
		if fresh != nil && again != nil {
			break
		}
	}
	if fresh == nil || c.retry && again != nil {
		return again
	}
	return fresh
}

func (v *Views) isJoining(key string) bool {
	return v.pending(func(a *attempt) bool { return a.purpose == forContact && a.contact == key }) > 0
}

// responded stores which node responded at a contact.
func (c *contacts) responded(key string, id peer.ID) {
	for i := range c.list {
		if c.list[i].key == key {
			c.list[i].node = id
		}
	}
}

// connected resets the waiting time of the contact of a new peer.
func (c *contacts) connected(id peer.ID) {
	for i := range c.list {
		if c.list[i].node == id {
			c.list[i].wait, c.list[i].retryAt = 0, time.Time{}
		}
	}
}
