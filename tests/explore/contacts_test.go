package explore

import (
	"net/netip"
	"slices"
	"time"
)

const (
	// contactTime is the time that two sidecars get to connect and to exchange their news.
	contactTime = time.Second
	// peersMax is the number of connections that a sidecar accepts.
	peersMax = 5
	// dialsMax is the number of contacts that it dials at once.
	dialsMax = 3
	// silentDialTime is the time in which it gives up on as many silent contacts, and turns to the next ones.
	silentDialTime = 3 * time.Second
	// retryMax is the longest time between two attempts at a silent address: the manual's minute, with some jitter.
	retryMax = 75 * time.Second
)

// A contact is the way between the sidecars of two machines.
type contact struct {
	since     time.Time // when it opened or closed
	isOpen    bool
	settlesAt time.Time // by then, the sidecars have found each other and exchanged their news
}

// contactOf returns the contact of two machines, or nil if it is closed. a is the younger one.
func (w *world) contactOf(a, b *machine) *contact {
	pair := [2]int{a.id, b.id}
	if w.contacts[pair] == nil {
		w.contacts[pair] = &contact{since: w.silentSince(a, b)}
	}
	c := w.contacts[pair]
	isOpen := a.reaches(&b.facts) && (c.isOpen || w.hasAddress(a, b) || w.hasAddress(b, a))
	if isOpen != c.isOpen {
		wait := contactTime + min(w.retryTime(a, b, c.since), w.retryTime(b, a, c.since))
		if w.awaitsName(a) || w.awaitsName(b) {
			wait += downTime
		}
		if isOpen && w.awaitsAddress(a, b) && w.awaitsAddress(b, a) {
			wait += w.listTime()
		}
		*c = contact{since: time.Now(), isOpen: isOpen, settlesAt: time.Now().Add(wait)}
		if isOpen {
			w.after(wait, func() { w.record() })
		}
	}
	if !isOpen {
		return nil
	}
	if (a.isStopping || b.isStopping) && time.Now().Before(c.settlesAt) { // a sidecar that stops lets no other one join
		c.settlesAt = time.Now().Add(retryMax)
	}
	if time.Since(c.since) > 0 {
		a.hasMet = true
		b.hasMet = true
	}
	return c
}

// awaitsName reports whether a machine has the name of one that has just lost its power. Until that one is down,
// nothing distinguishes the new one from a second process with the name.
func (w *world) awaitsName(m *machine) bool {
	return slices.ContainsFunc(w.all[:m.id], func(former *machine) bool {
		return former.name == m.name && former.ip != m.ip && !former.saysEnd && time.Since(former.offSince) < downTime
	})
}

// awaitsAddress reports whether a sidecar may not have read the address of a machine from DNS yet, because its last
// result is still valid.
func (w *world) awaitsAddress(m, of *machine) bool {
	lacks := func(at *moment) bool {
		return m.id < len(at.machines) && at.machines[m.id].sidecar == m.sidecar &&
			!slices.Contains(at.machines[m.id].contacts, of.ip)
	}
	isRead := slices.Contains(m.contacts, of.ip) && !w.sometime(time.Now().Add(-w.listTime()), time.Now(), lacks)
	return w.discovery == byDNS && !isRead && !w.hasNewsFrom(m.heard, of.ip)
}

// silentSince returns since when the address of a new machine has not answered an older one.
func (w *world) silentSince(fresh, older *machine) time.Time {
	for _, former := range slices.Backward(w.all[:fresh.id]) {
		c := w.contacts[[2]int{max(former.id, older.id), min(former.id, older.id)}]
		if former.ip == fresh.ip && c != nil && !c.isOpen {
			return c.since
		}
	}
	return time.Now()
}

// retryTime returns how long a sidecar can take for its next attempt at an address that has been silent since some
// time. Nothing shows it that a cut has ended or that the other one has started, and it must not dial dead addresses
// all the time. So it may back off, and wait about as long as it has failed. Its first attempt is immediate.
func (w *world) retryTime(m, to *machine, silentSince time.Time) time.Duration {
	n, isHeard := m.heard[to.id]
	isRemembered := isHeard && n.end == "" && !w.listsAll() // a list replaces the memory
	if !slices.Contains(m.contacts, to.ip) && !isRemembered {
		return retryMax
	}
	failedFor := min(time.Since(silentSince), time.Since(m.startedAt))
	wasted := time.Duration(w.silentContacts(m)/dialsMax) * silentDialTime
	if failedFor == 0 && len(w.slots) <= peersMax+1 { // otherwise the contacts that it dials first can be full
		return wasted
	}
	return min(max(failedFor, time.Second/5)*5/4+time.Second+wasted, retryMax)
}

// silentContacts returns the number of contacts at which a sidecar can waste a dial.
func (w *world) silentContacts(m *machine) (silent int) {
	for _, ip := range m.contacts {
		if !slices.ContainsFunc(w.all, func(other *machine) bool { return other.ip == ip && other.reaches(&m.facts) }) {
			silent++
		}
	}
	return silent
}

// noteMeetings ends the backoff between a caller and the machines that ran its call, because these have connected.
func (w *world) noteMeetings(c *call) {
	soon := time.Now().Add(contactTime)
	for _, m := range w.all {
		met := w.contacts[[2]int{max(m.id, c.from), min(m.id, c.from)}]
		if met != nil && met.isOpen && met.since.Before(c.began.at) && met.settlesAt.After(soon) && m.runsOf(c) > 0 {
			met.settlesAt = soon
			w.after(contactTime, func() { w.record() })
		}
	}
}

func (w *world) hasAddress(m, of *machine) bool {
	return slices.Contains(m.contacts, of.ip) || w.hasNewsFrom(m.heard, of.ip)
}

// hasNewsFrom reports whether a view has any machine with an address.
func (w *world) hasNewsFrom(v view, ip netip.Addr) bool {
	for id := range v {
		if w.all[id].ip == ip {
			return true
		}
	}
	return false
}
