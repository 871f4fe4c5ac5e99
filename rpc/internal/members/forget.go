package members

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/starlingmesh/starling/internal/base/beat"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Forget removes members that are down or have left from all member lists. It returns when the local list has changed.
// elsewhere forgets those that no member list has, and returns them.
func (s *Service) Forget(
	ctx context.Context, r *starlingv1.ForgetMemberRequest,
	elsewhere func(ctx context.Context, nodes []string) ([]*starlingv1.Member, error),
) (*starlingv1.ForgetMemberResponse, error) {
	if n := len(r.GetNodes()); n == 0 || n > protocol.MaxSelectIDs {
		return nil, api.Errorf(api.BadRequest, "nodes has %d entries; it needs 1 to %d names or IDs", n, protocol.MaxSelectIDs)
	}
	l, selected := s.List(), map[string]bool{}
	for _, node := range r.GetNodes() {
		if i := l.Find(node); i >= 0 && !hasEnded(l.Roster.Members[i]) {
			return nil, api.Errorf(api.BadRequest, "%.80q is %v; only a member that is down or has left can be forgotten, "+
				"so stop it first", node, l.Roster.Members[i].Status)
		}
		selected[node] = true
	}
	if !r.GetForce() && !s.HasMajority() {
		return nil, api.Errorf(api.BadRequest, "this node has no majority, so the members may be running on the other side of a partition; "+
			"if you are sure that they have stopped, use --force")
	}
	former, err := elsewhere(ctx, r.GetNodes())
	if err != nil {
		return nil, err
	}
	response := &starlingv1.ForgetMemberResponse{Members: s.withAwaited(l, former, selected)}
	for _, node := range r.GetNodes() {
		isNamed := func(m *starlingv1.Member) bool { return m.GetName() == node || m.GetNodeId() == node }
		if _, err := l.Select(node); err != nil && !slices.ContainsFunc(response.GetMembers(), isNamed) {
			return nil, err
		}
	}
	var ids []peer.ID
	for _, i := range l.byName {
		if m := l.Roster.Members[i]; hasEnded(m) && (selected[m.Entry.Name] || selected[m.Entry.ID.String()]) {
			ids, response.Members = append(ids, m.Entry.ID), append(response.Members, l.Describe(i))
		}
	}
	if err := s.forget(ctx, ids); err != nil {
		return response, err
	}
	if r.GetForce() {
		s.overrule(selected)
	}
	return response, nil
}

// withAwaited returns the selected members that a list lacks: some former ones, and the saved voters.
func (s *Service) withAwaited(l *List, former []*starlingv1.Member, selected map[string]bool) []*starlingv1.Member {
	unknown := slices.DeleteFunc(former, func(m *starlingv1.Member) bool { return l.Find(m.GetNodeId()) >= 0 })
	for _, v := range s.awaited(l.Roster) {
		isSelected := func(node string) bool { return selected[node] && l.Find(node) < 0 }
		if isSelected(v.Name) || isSelected(v.ID) {
			unknown = slices.DeleteFunc(unknown, func(m *starlingv1.Member) bool { return m.GetName() == v.Name })
			unknown = append(unknown, &starlingv1.Member{
				NodeId: v.ID, Name: v.Name, Addresses: v.Addrs, Status: protocol.StatusDown.String(),
			})
		}
	}
	return unknown
}

func hasEnded(m *protocol.Member) bool {
	return m.Status == protocol.StatusDown || m.Status == protocol.StatusLeft
}

// forget forgets members, and waits until each one is out of the member list or has returned.
func (s *Service) forget(ctx context.Context, ids []peer.ID) error {
	const poll, patience = 5 * time.Millisecond, 3 * time.Second
	s.mesh.Submit(protocol.Forget{IDs: ids})
	for expired := time.After(patience); len(ids) > 0; {
		if m := s.mesh.Roster().Get(ids[0]); m == nil || !hasEnded(m) {
			ids = ids[1:]
			continue
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-expired: // a node that leaves publishes nothing
			return api.ErrShuttingDown()
		case <-time.After(poll):
		}
	}
	return nil
}

// Discovery is what a node needs to forget members by itself.
type Discovery interface {
	// Withdrawn reports whether the sources show that there is no node at these addresses any more. It must not block.
	Withdrawn(addrs []string) bool
	// Knows reports whether a source lists one of these addresses, or has listed it. It must not block.
	Knows(addrs []string) bool
	// Refresh queries the sources soon. It must not block.
	Refresh()
	// Confirm reports whether the lists of the sources are current, and otherwise queries them. It must not block.
	Confirm() bool
}

// Ends connects ForgetWithdrawn with what calls know about instances.
type Ends struct {
	// IsShown reports whether the lists show the end of a member's instance, and do not only lack it.
	IsShown func(*protocol.Member) bool
	// Note gets each member before it is forgotten.
	Note func(*protocol.Member)
}

const (
	// ForgetEvery is the time between two checks for a member to forget. It is also the delay between two nodes: the one with the
	// lowest ID acts first, so that usually only one of them pings the cluster.
	ForgetEvery = 500 * time.Millisecond
	// forgetRetry is the time after a ping without a majority until the next one.
	forgetRetry = 5 * time.Second
)

// ForgetWithdrawn forgets members that are down and that discovery has withdrawn, until ctx ends.
//
// Discovery alone proves nothing: in a partition, each side may list only itself. Nor does the member list, in which the other side
// goes down one member after another. So more than half of the members must reply to a new ping, which only one side can achieve. One
// member is forgotten at a time, because then a majority of the old list and one of the new list overlap (Ongaro, Consensus: Bridging
// Theory and Practice, section 4.1). spec/Majority.tla has a model.
func (s *Service) ForgetWithdrawn(ctx context.Context, d Discovery, ends Ends, log *slog.Logger) {
	var roster *protocol.Roster
	var c census
	var missing []*protocol.Member
	var next peer.ID
	var due, looked time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-beat.Next(ctx, ForgetEvery):
		}
		if time.Since(looked) < s.mesh.Roster().Pause {
			continue
		}
		looked = time.Now()
		if newest, before := s.mesh.Roster(), c; newest != roster {
			roster = newest
			c, missing = takeCensus(roster)
			if c.isAtRisk() && (c.Down > before.Down || c.Alive > before.Alive) {
				d.Refresh()
			}
			if ids := listedDoubtful(roster, missing, d.Knows); len(ids) > 0 {
				s.mesh.Submit(protocol.Believe{IDs: ids})
			}
		}
		seen := roster
		s.unlisted.Store(new(sync.OnceValue(func() []peer.ID { return unlistedOf(seen, d) })))
		m := firstWithdrawn(missing, c.isAtRisk(), d, ends)
		switch {
		case m == nil:
			next = peer.ID{}
			continue
		case m.Entry.ID != next:
			next, due = m.Entry.ID, time.Now().Add(time.Duration(rankOfSelf(roster))*ForgetEvery)
			if !d.Confirm() { // an old list lacks a new member
				due = due.Add(ForgetEvery)
			}
		}
		if time.Now().Before(due) || !s.HasMajority() {
			continue
		}
		// The census is from before the ping. New members that replied may have become provisional since then.
		if s.majorityReplies(ctx, c) && s.HasMajority() {
			ends.Note(m)
			if s.forget(ctx, []peer.ID{next}) == nil {
				log.Info("member forgotten: it is down, and discovery no longer lists it", "peer", m.Entry.Name,
					"id", next.Short())
			}
		}
		due = time.Now().Add(forgetRetry)
	}
}

// isAtRisk reports whether members are missing, and one more failure would end the majority.
func (c census) isAtRisk() bool { return c.Down > 0 && !c.isMajorityOf(c.Alive+c.Suspect-1, 0) }

// firstWithdrawn returns the next member to forget, or nil. A member stays for as long as calls report it, unless the majority is at risk.
func firstWithdrawn(missing []*protocol.Member, atRisk bool, d Discovery, ends Ends) *protocol.Member {
	for _, m := range missing {
		if (atRisk || !m.IsTarget(time.Now())) && d.Withdrawn(m.Entry.Addrs) && ends.IsShown(m) {
			return m
		}
	}
	return nil
}

// unlistedOf returns the other living members that discovery has withdrawn.
func unlistedOf(roster *protocol.Roster, d Discovery) (ids []peer.ID) {
	for _, m := range roster.Members {
		if isAlive(m) && m.Entry.ID != roster.Self && d.Withdrawn(m.Entry.Addrs) {
			ids = append(ids, m.Entry.ID)
		}
	}
	return ids
}

// rankOfSelf returns the number of living members with a lower ID than the local node.
func rankOfSelf(roster *protocol.Roster) (rank int) {
	for _, m := range roster.Members {
		if isAlive(m) && m.Entry.ID.Less(roster.Self) {
			rank++
		}
	}
	return rank
}

// majorityReplies pings all members, and reports whether more than half of those in the census reply.
func (s *Service) majorityReplies(ctx context.Context, c census) bool {
	replied, err := s.cfg.Ping(ctx)
	return err == nil && c.isMajorityOf(min(replied, c.Alive+c.Suspect)-c.Waiting, s.expectedVoters())
}
