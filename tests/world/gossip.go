package world

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/starlingmesh/starling/discovery"
)

// The times of the strategy gossip, whose sockets cannot run in virtual time.
const (
	gossipRound  = 200 * time.Millisecond
	gossipLeave  = 1500 * time.Millisecond
	gossipFail   = 5 * time.Second  // until a silent member has failed
	gossipCheck  = 5 * time.Second  // until the first report, if no attempt to join has ended
	gossipDial   = 10 * time.Second // until an attempt at a silent address ends
	gossipSettle = time.Minute      // after this time without a change of the world, the model sleeps
)

// A session is the gossip of one sidecar. It exchanges its members with the sessions that it reaches and has an address
// of. It keeps a member that has failed, and withdraws one that has left.
type session struct {
	*Source

	self    Facts
	members map[netip.Addr]member
	hasMet  bool // another session
}

type member struct {
	sidecar int
	nodeID  string
	seen    time.Time
	hasLeft bool
	// hidesFailed means that an earlier process at the address has failed. Serf keeps that one when this one leaves.
	hidesFailed bool
}

func (s *Source) gossip(sidecar discovery.Sidecar) discovery.Source {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := &session{Source: s, self: s.starting}
	g.members = map[netip.Addr]member{g.self.IP: {sidecar: g.self.Sidecar, nodeID: sidecar.ID}}
	s.sessions = append(s.sessions, g)
	return discovery.Source{
		Strategy: g, SelfOptional: true, ListenFor: 2 * time.Second, Leave: g.leave, FellowSeeds: g.fellowSeeds,
	}
}

func (g *session) fellowSeeds() (seeds []string) {
	for _, ip := range g.self.Contacts {
		if ip != g.self.IP {
			seeds = append(seeds, address(ip))
		}
	}
	return seeds
}

// current returns the facts of the session's machine, or nil if the session has ended. The caller holds the lock.
func (g *session) current() *Facts {
	f := &g.latest.Load().Machines[g.self.ID]
	if f.Sidecar != g.self.Sidecar || g.members[g.self.IP].hasLeft {
		return nil
	}
	return f
}

// exchange is one round. The caller holds the lock.
func (g *session) exchange(own *Facts) {
	for _, other := range g.sessions {
		m, isKnown := g.members[other.self.IP]
		hasAddress := (isKnown && !m.hasLeft) || slices.Contains(g.self.Contacts, other.self.IP)
		if theirs := other.current(); other == g || theirs == nil || !hasAddress || !own.Reaches(theirs) {
			continue
		}
		g.hasMet = true
		other.hasMet = true
		g.tell(other)
		other.tell(g)
	}
}

func (g *session) tell(other *session) {
	for ip, m := range g.members {
		if ip == g.self.IP {
			m.seen = time.Now()
		}
		old := other.members[ip]
		isNewer := m.sidecar == old.sidecar && !old.hasLeft && (m.hasLeft || m.seen.After(old.seen))
		if ip != other.self.IP && (m.sidecar > old.sidecar || isNewer) {
			m.hidesFailed = old.hidesFailed || (old.sidecar != 0 && old.sidecar != m.sidecar && !old.hasLeft)
			other.members[ip] = m
		}
	}
}

func (g *session) leave(ctx context.Context) {
	g.mu.Lock()
	own := g.current()
	if own != nil {
		m := g.members[g.self.IP]
		m.hasLeft = true
		g.members[g.self.IP] = m
		g.exchange(own)
	}
	takesTime := own != nil && g.hasMet
	g.mu.Unlock()
	if takesTime {
		select {
		case <-time.After(gossipLeave):
		case <-ctx.Done():
		}
	}
}

// round returns the candidates, and whether the session has met another one. It returns none while it cannot run.
func (g *session) round() (candidates []discovery.Candidate, hasMet bool, changed <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	own := g.current()
	if own == nil || !own.Runs() {
		return nil, g.hasMet, g.changed
	}
	g.exchange(own)
	for _, ip := range slices.SortedFunc(maps.Keys(g.members), netip.Addr.Compare) {
		m := g.members[ip]
		key := address(ip)
		c := discovery.Candidate{Key: key, Addrs: []string{key}, Ready: discovery.Yes}
		c.Labels = map[string]string{"node_id": m.nodeID}
		if ip != g.self.IP && (m.hasLeft || time.Since(m.seen) > gossipFail) {
			c.Ready = discovery.No
		}
		if !m.hasLeft || m.hidesFailed {
			candidates = append(candidates, c)
		}
	}
	return candidates, g.hasMet, g.changed
}

// joinTime returns how long the first attempt to join takes if no seed responds, and whether there is another seed.
func (g *session) joinTime() (took time.Duration, hasSeeds bool) {
	machines := g.latest.Load().Machines
	for _, ip := range g.self.Contacts {
		refuses := func(f Facts) bool { return f.IP == ip && f.IsOn && f.Side == g.self.Side && !f.IsStalled }
		hasSeeds = hasSeeds || ip != g.self.IP
		if !slices.ContainsFunc(machines, refuses) {
			took += gossipDial
		}
	}
	return took, hasSeeds
}

func (g *session) Run(ctx context.Context, sink discovery.Sink) error {
	defer g.leave(g.ctx)
	began := time.Now()
	joinTime, hasSeeds := g.joinTime()
	isSeed := slices.Contains(g.self.Contacts, g.self.IP)
	var known []discovery.Candidate
	isFailing := false
	for lastChange := began; ; {
		listed, hasMet, changed := g.round()
		age := time.Since(began)
		switch {
		case listed == nil, !hasMet && age < min(joinTime, gossipCheck):
		case !hasMet && hasSeeds && (age >= joinTime || !isSeed):
			if !isFailing {
				sink.Fail(discovery.Classed(discovery.Unavailable, "gossip: no node responded"))
			}
			isFailing = true
		case isFailing || !slices.EqualFunc(listed, known, discovery.Candidate.Equal):
			report(sink, known, listed)
			known = listed
			isFailing = false
		}
		var next <-chan time.Time
		if time.Since(lastChange) < gossipSettle {
			next = time.After(gossipRound)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-next:
		case <-changed:
			lastChange = time.Now()
		}
	}
}

func report(sink discovery.Sink, known, listed []discovery.Candidate) {
	for _, old := range known {
		if !slices.ContainsFunc(listed, func(c discovery.Candidate) bool { return c.Key == old.Key }) {
			sink.Observe(discovery.Delta{Withdrawn: []string{old.Key}})
		}
	}
	sink.Observe(discovery.Partial{Candidates: slices.Clone(listed)})
}
