package gossip

import (
	"context"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/serf/serf"

	"github.com/starlingmesh/starling/internal/base/idle"
	"github.com/starlingmesh/starling/internal/base/restart"
)

// A seed that restarts may know no other node, and would take itself for the whole cluster. The overlay looks for a
// failed one, which stays listed. One that has left is withdrawn, so the gossip must look for it.

// seedProbers is about how many members contact a departed seed in each joinGap, whatever the size of the cluster.
const seedProbers = 8

// departedSeeds has the seeds that have left, by gossip address, at most joinMax. Serf forgets them after an hour.
type departedSeeds map[netip.AddrPort]departure

type departure struct {
	at     time.Time
	isLone bool // see leftAsLoneSeed
}

// update adds the seeds that have left. It removes those that are back, are no longer in join, or left before oldest.
func (d departedSeeds) update(now, oldest time.Time, join []netip.AddrPort, members []serf.Member) {
	for _, m := range members {
		addr, ok := gossipAddr(m)
		_, isKnown := d[addr]
		isLone := m.Tags[tagLeft] == leftAsLoneSeed
		if ok && !isKnown && hasLeft(m) && (isLone || slices.Contains(join, addr)) && len(d) < joinMax {
			d[addr] = departure{at: now, isLone: isLone}
		}
	}
	if len(d) == 0 {
		return
	}
	live := liveAddrs(members)
	maps.DeleteFunc(d, func(addr netip.AddrPort, left departure) bool {
		return live[addr] || left.at.Before(oldest) || (!left.isLone && !slices.Contains(join, addr))
	})
}

// awaitSeeds contacts the seeds that have left, until ctx ends.
func (s *session) awaitSeeds(ctx context.Context) {
	departed := departedSeeds{}
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-time.After(joinGap):
			departed.update(now, now.Add(-s.cfg.ForgetAfter), s.lastSeeds(), s.serf.Members())
		}
		if len(departed) == 0 || !s.isProber() {
			continue
		}
		addrs := slices.Collect(maps.Keys(departed))
		_ = s.contact(addrs[rand.IntN(len(addrs))]) // it may have left for good
	}
}

// followSeeds contacts the new addresses of the names in join after the last seed has ended, until ctx ends. It does
// not share the loop of awaitSeeds, in which each attempt at a vanished address takes a whole timeout.
func (s *session) followSeeds(ctx context.Context) {
	var former []netip.AddrPort // the seeds while one was alive
	var until time.Time
	for slices.ContainsFunc(s.cfg.Join, isName) {
		if idle.Sleep(ctx, joinGap) != nil {
			return
		}
		if seeds := s.lastSeeds(); len(s.withoutLive(slices.Clone(seeds))) < len(seeds) {
			former = seeds
			until = time.Now().Add(restart.ExpectedBack)
			continue
		}
		if time.Now().After(until) || !s.isProber() {
			continue
		}
		moved, _ := s.resolve(ctx, lookupTimeout) // keepJoining reports errors
		moved = slices.DeleteFunc(moved, func(a netip.AddrPort) bool { return slices.Contains(former, a) })
		if len(moved) > 0 {
			_ = s.contact(moved[rand.IntN(len(moved))]) // its sidecar may not run yet
		}
	}
}

func isName(entry string) bool {
	_, err := netip.ParseAddrPort(entry)
	return err != nil
}

// isProber reports whether this node is among the seedProbers of the present turn.
func (s *session) isProber() bool {
	return rand.IntN(max(1, s.serf.Memberlist().NumMembers())) < seedProbers
}

// lastSeeds returns the addresses in join as they were last resolved.
func (g *Gossip) lastSeeds() []netip.AddrPort {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Concat(g.seeds...)
}

// isLoneSeed reports whether this node is a seed whose join would lead it to no other member after a restart.
func (s *session) isLoneSeed() bool {
	seeds := s.lastSeeds()
	live := liveAddrs(s.serf.Members())
	hasOther := slices.ContainsFunc(seeds, func(a netip.AddrPort) bool { return live[a] && !s.isSelf(a) })
	return len(s.cfg.Join) == 0 || (slices.ContainsFunc(seeds, s.isSelf) && !hasOther)
}

// noteFellows finds the entries of join that are not this node.
func (s *session) noteFellows() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fellows = nil
	for i, addrs := range s.seeds {
		if !slices.ContainsFunc(addrs, s.isSelf) {
			s.fellows = append(s.fellows, s.cfg.Join[i])
		}
	}
}

// FellowSeeds is [discovery.Source.FellowSeeds].
func (g *Gossip) FellowSeeds() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.fellows
}
