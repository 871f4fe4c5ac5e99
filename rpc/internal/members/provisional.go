package members

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/beat"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// splitShowsIn is the time after which the members on the other side of a partition are down. It grows with the
// detection factor.
const splitShowsIn = 40 * time.Second

// Qualify marks this node as provisional while it may have joined the smaller side of a partition. The other side does not know such a node,
// so it must not give its own side a majority. Qualify returns when the node counts for good, or when ctx ends.
func (s *Service) Qualify(ctx context.Context, d Discovery, log *slog.Logger) {
	joined, provisional := time.Now(), false
	var looked time.Time
	for provisional || time.Since(joined) < s.mesh.Roster().Slowed(splitShowsIn) {
		select {
		case <-ctx.Done():
			return
		case <-s.memberNews:
		case <-beat.Next(ctx, ForgetEvery): // discovery reports no changes
		}
		roster := s.mesh.Roster()
		if len(roster.Members) == 1 {
			joined = time.Now()
		}
		if time.Since(looked) < roster.Pause {
			continue
		}
		looked = time.Now()
		if joinedMinority(roster, joined, d) == provisional {
			continue
		}
		if provisional = !provisional; provisional {
			log.Warn("this node does not count for the majority: most members were down when it joined; if they have stopped, use `starling forget --force`")
		} else {
			log.Info("this node now counts for the majority")
		}
		s.mu.Lock()
		s.provisional = provisional
		s.mu.Unlock()
		s.cfg.Announce()
	}
}

// joinedMinority reports whether most of the older members may be running without knowing the local node. Of two halves, the one without the
// youngest member is the minority. A member that discovery has withdrawn counts as replaced. spec/Newcomers.tla has a model.
func joinedMinority(roster *protocol.Roster, joined time.Time, d Discovery) bool {
	if !slices.ContainsFunc(roster.Members, hasEnded) {
		return false
	}
	self := roster.Get(roster.Self)
	isOlder := func(m *protocol.Member) bool { return !m.Entry.Provisional && compareAge(m, self) < 0 }
	_, missing := takeCensus(roster)
	var unaware []*protocol.Member
	aware := 0
	for _, m := range missing {
		switch {
		case m.Since.Sub(joined) >= roster.Slowed(splitShowsIn) || m.Entry.Provisional:
		case !isOlder(m) || !m.Heard.IsZero() || m.Believed:
			aware++
		case !d.Withdrawn(m.Entry.Addrs):
			unaware = append(unaware, m)
		}
	}
	if len(unaware) <= aware { // most of the other side was still connected when this node joined
		return false
	}
	split := slices.MaxFunc(unaware, func(a, b *protocol.Member) int { return a.Since.Compare(b.Since) }).Since
	running := map[string]bool{}
	for _, m := range roster.Members {
		running[m.Entry.Name] = running[m.Entry.Name] || isAlive(m)
	}
	known := map[string]bool{} // the names that the unaware members count
	youngest := unaware[0]
	for _, m := range roster.Members {
		if isOlder(m) && !m.Doubtful && (running[m.Entry.Name] || m.Since.After(split) || slices.Contains(missing, m)) {
			if known[m.Entry.Name] = true; compareAge(m, youngest) > 0 {
				youngest = m
			}
		}
	}
	return 2*len(unaware) > len(known) || 2*len(unaware) == len(known) && slices.Contains(unaware, youngest)
}

// compareAge orders members by their start, in the same way on all nodes.
func compareAge(a, b *protocol.Member) int {
	return cmp.Or(cmp.Compare(a.Entry.Started, b.Entry.Started), a.Entry.ID.Compare(b.Entry.ID))
}
