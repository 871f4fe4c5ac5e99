package rpc

import (
	"context"
	"errors"
	"time"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/internal/life"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/buckets"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// members returns the present member list. All work on lists happens outside of Service.mu.
func (s *Service) members() *memberList { return s.lists.List(s.mesh.Roster(), s.links.Load()) }

// snapshot describes a member list.
func (s *Service) snapshot(l *memberList) *starlingv1.Snapshot {
	snap := &starlingv1.Snapshot{Incomplete: s.cfg.Life.State().MissingTargets(l.Alive)}
	if s.cfg.Expected != nil {
		if n, known := s.cfg.Expected(); known {
			snap.Expected = uint32(n)
		}
	}
	setSize(snap, l.Roster.Revision, l.Alive)
	s.mu.Lock()
	defer s.mu.Unlock()
	snap.AgeSeconds = time.Since(s.changed).Seconds()
	return snap
}

func setSize(snap *starlingv1.Snapshot, revision uint64, alive int) {
	snap.Revision, snap.Size = uint32(revision), uint32(alive)
	switch snap.GetExpected() {
	case 0:
		snap.Discovery = "unknown"
	case snap.GetSize():
		snap.Discovery = "agrees"
	default:
		snap.Discovery = "differs"
	}
}

func (s *Service) membersChanged(out protocol.MembersChanged) {
	for _, c := range out.Changes {
		s.changed = time.Now()
		s.count("member_changes", c.Kind.String())
		if c.Kind == protocol.ChangeDown && !c.Member.Heard.IsZero() {
			s.detection.Observe(s.changed.Sub(c.Member.Heard))
		}
		if c.Kind == protocol.ChangeUp || c.Kind == protocol.ChangeDown || c.Kind == protocol.ChangeLeft {
			s.stable = s.changed
		}
	}
	for w := range s.watchers {
		w.wake()
	}
	wake(s.memberNews)
	wake(s.voterNews)
}

// wake puts a value into a channel with the capacity 1, unless it has one.
func wake(ready chan<- struct{}) {
	select {
	case ready <- struct{}{}:
	default:
	}
}

// ListMembers returns the selected members.
func (s *Service) ListMembers(_ context.Context, r *starlingv1.ListMembersRequest) (*starlingv1.ListMembersResponse, error) {
	l := s.members()
	sel, err := selectionOf(l, r.GetSelect())
	if err != nil {
		return nil, err
	}
	return &starlingv1.ListMembersResponse{Members: l.Selected(&sel, r.GetIncludeGone()), Snapshot: s.snapshot(l)}, nil
}

// GetOwner returns the member that owns a key. A call by key goes to the same member.
func (s *Service) GetOwner(ctx context.Context, r *starlingv1.GetOwnerRequest) (*starlingv1.GetOwnerResponse, error) {
	if err := s.awaitMembers(ctx, &starlingv1.StartCall{What: &starlingv1.StartCall_GetOwner{GetOwner: r}}); err != nil {
		return nil, err
	}
	doubt, l := s.cfg.Life.State().Lacks(life.Members), s.members()
	i, err := selectOwner(l, r.GetKey(), r.GetMethod())
	if err != nil {
		return nil, err
	}
	return &starlingv1.GetOwnerResponse{Member: l.Members[i], Incomplete: doubt}, nil
}

// Status returns the status of the local node, without applications, counters and the results of checks.
func (s *Service) Status() *starlingv1.GetStatusResponse {
	l := s.members()
	n, _ := takeCensus(l.Roster)
	st := &starlingv1.GetStatusResponse{
		Version: s.cfg.Version, UptimeSeconds: time.Since(s.started).Seconds(), Snapshot: s.snapshot(l), Links: uint32(len(*l.Linked)),
		Alive: uint32(n.Alive), Suspect: uint32(n.Suspect), Down: uint32(n.Down), Left: uint32(n.Left), ApiRevision: Revision,
		Uncounted: uint32(n.Unsettled + n.Waiting),
	}
	st.Phase = string(s.cfg.Life.State().Phase())
	if self := l.Get(l.Roster.Self); self >= 0 {
		st.Self = l.Members[self]
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	st.NoMajorityReason = s.standing.lacks
	if st.GetNoMajorityReason() == "" && !n.IsMajority(time.Now(), s.expectedVoters(st.GetSnapshot()), s.alone) {
		st.NoMajorityReason = tooFewMembers
	}
	st.Majority = st.GetNoMajorityReason() == ""
	st.StableSeconds, st.Draining = time.Since(s.stable).Seconds(), s.draining
	return st
}

// GetStatus returns the complete status of the local node.
func (s *Service) GetStatus(context.Context, *starlingv1.GetStatusRequest) (*starlingv1.GetStatusResponse, error) {
	st := s.Status()
	st.Applications, st.Counters = s.applications(), map[string]float64{}
	for _, c := range s.Counters() {
		st.Counters[c.Name+"."+c.Label] = float64(c.Value)
	}
	if s.cfg.Listing != nil {
		c, _ := takeCensus(s.mesh.Roster())
		st.MajorityRisk = riskOf(c, s.cfg.Listing(), s.standingNow().fileErr)
	}
	if s.cfg.AddChecks != nil {
		s.cfg.AddChecks(st)
		// The life cycle knows only that the entries are complete. The checks decide whether the node has joined.
		if st.GetPhase() == string(life.Joined) && !st.GetJoined() {
			st.Phase = string(life.Isolated)
		}
	}
	return st, nil
}

// watcher follows the member list. It compares the list with the one that it returned before. Therefore it needs no queue, however
// slowly its updates are read.
type watcher struct {
	svc   *Service
	uid   uint32
	ready chan struct{} // has a value when the members have changed; capacity 1
	seen  *memberList   // nil before the first update
}

// newWatcher returns a new watcher. The caller must close it.
func (s *Service) newWatcher(ctx context.Context) (*watcher, *api.Error) {
	uid := api.UserOf(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, api.ErrShuttingDown()
	}
	if !s.watchesOf.Take(uid) {
		return nil, api.Errorf(api.TooManyWatchers, "the applications of uid %d have %d open member watches and cannot have more; share one watch within a process", uid, s.watchesOf.Of(uid))
	}
	w := &watcher{svc: s, uid: uid, ready: make(chan struct{}, 1)}
	s.watchers[w] = struct{}{}
	w.wake()
	return w, nil
}

func (w *watcher) close() {
	w.svc.mu.Lock()
	defer w.svc.mu.Unlock()
	delete(w.svc.watchers, w)
	w.svc.watchesOf.Give(w.uid)
}

func (w *watcher) wake() { wake(w.ready) }

// next returns all members at first, and later the changes up to the list l, or nil if there are none.
func (w *watcher) next(l *memberList) *starlingv1.WatchMembersResponse {
	u := &starlingv1.WatchMembersResponse{Revision: uint32(l.Roster.Revision)}
	if w.seen == nil {
		u.Members = l.Selected(&protocol.Selector{}, false)
	} else if w.seen.Roster != l.Roster {
		u.Changes = w.svc.lists.Changes(w.seen, l)
	}
	w.seen = l
	if len(u.GetMembers())+len(u.GetChanges()) == 0 {
		return nil
	}
	return u
}

// wait waits until the members may have changed.
func (w *watcher) wait(ctx context.Context) error {
	select {
	case <-w.ready:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	w.svc.mu.Lock()
	defer w.svc.mu.Unlock()
	if w.svc.closed {
		return api.ErrShuttingDown()
	}
	return nil
}

// WatchMembers sends the members and then their changes, until ctx ends or send returns an error.
func (s *Service) WatchMembers(ctx context.Context, send func(*starlingv1.WatchMembersResponse) error) error {
	w, refused := s.newWatcher(ctx)
	if refused != nil {
		return refused
	}
	defer w.close()
	if err := buckets.Await(ctx, s.cfg.Life, life.Members, 0); err != nil { // otherwise a restart would look like the end of all members
		return err
	}
	for {
		if err := w.wait(ctx); err != nil {
			return err
		}
		if u := w.next(s.members()); u != nil {
			if err := send(u); err != nil {
				return err
			}
		}
	}
}

// AwaitPeers waits until the node knows the members, and enough of them are alive. If ctx ends first, it returns the cause.
func (s *Service) AwaitPeers(ctx context.Context, r *starlingv1.AwaitPeersRequest) (*starlingv1.AwaitPeersResponse, error) {
	timeout, err := api.Duration("timeout", r.GetTimeout(), awaitTimeout, awaitTimeoutMax)
	if err != nil {
		return nil, err
	}
	stableFor, err := api.Duration("stable_for", r.GetStableFor(), 0, awaitTimeoutMax)
	if err != nil {
		return nil, err
	}
	w, err := s.newWatcher(ctx)
	if err != nil {
		return nil, err
	}
	defer w.close()
	over, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for since, last := time.Now(), uint32(0); ; {
		p, err := s.countPeers(ctx, r)
		if err != nil {
			return nil, err
		}
		if p.GetAlive() != last {
			since, last = time.Now(), p.GetAlive()
		}
		if s.cfg.Life.State().Waits(life.Members) && s.cfg.Life.Await(over, life.Members) == nil {
			continue
		}
		unchanged := time.Since(since)
		p.Satisfied = p.GetWanted() > 0 && p.GetAlive() >= p.GetWanted() && unchanged >= stableFor
		if p.GetSatisfied() || over.Err() != nil && ctx.Err() == nil {
			return p, nil
		}
		pause := timeout
		if r.GetCount() == 0 { // the number that discovery expects can change without the members
			pause = expectedInterval
		}
		if left := stableFor - unchanged; left > 0 {
			pause = min(pause, left)
		}
		look, cancel := context.WithTimeout(over, pause)
		waitErr := w.wait(look)
		cancel()
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if errors.As(waitErr, new(*api.Error)) { // the service was closed
			return nil, waitErr
		}
	}
}

// countPeers counts the selected members that are alive.
func (s *Service) countPeers(ctx context.Context, r *starlingv1.AwaitPeersRequest) (*starlingv1.AwaitPeersResponse, error) {
	list, err := s.ListMembers(ctx, &starlingv1.ListMembersRequest{Select: r.GetSelect()})
	if err != nil {
		return nil, err
	}
	p := &starlingv1.AwaitPeersResponse{Wanted: r.GetCount(), Members: list.GetMembers()}
	if p.GetWanted() == 0 {
		p.Wanted = list.GetSnapshot().GetExpected()
	}
	for _, m := range p.GetMembers() {
		if m.GetStatus() == protocol.StatusAlive.String() {
			p.Alive++
		}
	}
	return p, nil
}
