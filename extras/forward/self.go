package forward

import (
	"errors"
	"slices"
	"time"
)

// A machine can get its address after the sidecar has started, and can get another one later. So a route to the host
// self looks the addresses up when it is used, which costs an idle sidecar nothing.

// addressesFor is how long a route trusts its last lookup, so that a stream of requests needs few system calls.
const addressesFor = idleFor / 10

var errNoAddress = errors.New("this machine has no address for the host of the route")

// currentEndpoint returns the endpoint with the present addresses of the machine.
func (s *server) currentEndpoint() *endpoint {
	last := s.lookedAt.Load() // first, so that the endpoint is at least as recent
	e := s.endpoint.Load()
	if !e.usesSelf || (last != nil && time.Since(*last) < addressesFor) {
		return e
	}
	// An unchanged endpoint stays, because its idle connections belong to it.
	if next, err := newEndpoint(e.Route); err == nil && !e.hasAddressesOf(next) {
		s.endpoint.CompareAndSwap(e, next) // it fails if a reload has replaced the route
	}
	s.lookedAt.Store(new(time.Now()))
	return s.endpoint.Load()
}

func (e *endpoint) hasAddressesOf(other *endpoint) bool {
	return slices.Equal(e.addresses, other.addresses) && (e.health == nil || e.health.hasAddressesOf(other.health))
}

func (e *endpoint) lacksAddress() bool {
	return len(e.addresses) == 0 || (e.health != nil && e.health.lacksAddress())
}
