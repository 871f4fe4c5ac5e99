package buckets

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/starlingmesh/starling/internal/base/idle"
	"github.com/starlingmesh/starling/internal/base/life"
	"github.com/starlingmesh/starling/internal/base/notice"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const (
	// repeatEvery is the time between two responses to a leader, and between two looks at the majority, which can change without an entry.
	repeatEvery = time.Second
	// majorityEvery is the time between two looks at the majority while a request waits for it.
	majorityEvery = 250 * time.Millisecond
	// applyEvery is the time between two attempts to write a turn while the applications write too fast.
	applyEvery = repeatEvery / 20
	// roleValid is the time after which a leader has lost its role if there is no response. Then this process hangs. Other nodes declare it
	// down after four seconds at the earliest: three pings without a response, and a failed probe.
	roleValid = 3 * time.Second
	// stopTime is how long a leaving node waits for a leader that does not report when it has stopped.
	stopTime = time.Second
	// refuteTime is how long a change of the role waits when a partition ends. The members return one by one, and
	// healthy ones are down until they have refuted the reports of the other side.
	refuteTime = 500 * time.Millisecond
	// turnKept is how long a leader without a majority keeps its turn if no other side can have a leader. The majority
	// can return at any moment, and the next candidate would begin while the work still stops.
	turnKept = 5 * time.Second
)

// applyFor reserves a role for one local application. It waits while another one has it, and while the node leaves.
func (s *Service) applyFor(ctx context.Context, r *starlingv1.LeadRequest) (end func(), err error) {
	for name := r.GetName(); ; {
		var free <-chan struct{}
		s.mu.Lock()
		if other := s.roles[name]; other != nil {
			free = other.ended
		} else if s.cfg.Life.State().Phase() != life.Leaving {
			mine := make(chan struct{})
			s.roles[name] = &application{ended: mine}
			s.mu.Unlock()
			return func() {
				s.mu.Lock()
				defer s.mu.Unlock()
				delete(s.roles, name)
				close(mine)
			}, nil
		}
		s.mu.Unlock()
		select {
		case <-free:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// HasRoles reports whether a local application has a role, or has applied for one.
func (s *Service) HasRoles() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.roles) > 0
}

// EndRoles waits until the local applications have given back their roles, or ctx ends. Call it after the node has begun to leave. It
// returns the roles that have not ended.
func (s *Service) EndRoles(ctx context.Context) (busy []string) {
	s.mu.Lock()
	roles := maps.Clone(s.roles)
	s.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(roles)) {
		select {
		case <-roles[name].ended:
		case <-ctx.Done():
			s.mu.Lock()
			if s.roles[name] != nil {
				busy = append(busy, name)
			}
			s.mu.Unlock()
		}
	}
	return busy
}

// Lead applies for a role until ctx ends, and reports each change of the leader. It repeats to the leader that it leads.
func (s *Service) Lead(ctx context.Context, r *starlingv1.LeadRequest, send func(*starlingv1.LeadResponse) error) error {
	key, refused := checkName(LeaderBucket, r.GetName())
	if refused != nil {
		return refused
	}
	uid := api.UserOf(ctx)
	if denied := s.cfg.Permit.Lead(uid, r.GetName()); denied != nil {
		return api.Errorf(api.NotAllowed, "%v", denied)
	}
	ctx, end, refused := s.begin(ctx)
	if refused != nil {
		return refused
	}
	defer end()
	if err := s.candidate(ctx, r, key, send); err != nil {
		return err
	}
	<-ctx.Done() // the node leaves; after an error, the application would apply again at once
	return context.Cause(ctx)
}

// candidate keeps the entry of an application for a role. It returns nil if the node leaves.
func (s *Service) candidate(ctx context.Context, r *starlingv1.LeadRequest, key string, send func(*starlingv1.LeadResponse) error) error {
	switch err := s.cfg.Life.Await(ctx, life.Entries); { // to find the highest turn
	case errors.Is(err, life.ErrLeaving):
		return nil
	case err != nil:
		return err
	}
	if early := time.Until(s.cfg.Life.State().KnownAt); early > 0 { // a candidate that others do not see would lead together with one of them
		if idle.Sleep(ctx, early) != nil {
			return context.Cause(ctx)
		}
	}
	endRole, err := s.applyFor(ctx, r)
	if err != nil {
		return err
	}
	defer endRole()
	send = eachReasonOnce(send)
	for {
		if hasMajority, err := s.awaitMajority(ctx, r, send); !hasMajority {
			return err
		}
		if err := s.takeTurns(ctx, r, key, send); !errors.Is(err, errNewTurn) {
			return err
		}
	}
}

// eachReasonOnce leaves out a response that only repeats why there is no majority.
func eachReasonOnce(send func(*starlingv1.LeadResponse) error) func(*starlingv1.LeadResponse) error {
	var said string
	return func(r *starlingv1.LeadResponse) error {
		if said != "" && said == r.GetNoMajority() {
			return nil
		}
		said = r.GetNoMajority()
		return send(r)
	}
}

// noMajority returns why a request must wait for a majority, or an empty string.
func (s *Service) noMajority(r *starlingv1.LeadRequest) string {
	if !r.GetMajority() {
		return ""
	}
	return s.cfg.NoMajority()
}

// awaitMajority returns false and no error if the node leaves. The application has no entry meanwhile. With its old
// turn, it would displace the leader of the larger side when a partition ends.
func (s *Service) awaitMajority(
	ctx context.Context, r *starlingv1.LeadRequest, send func(*starlingv1.LeadResponse) error,
) (bool, error) {
	look := time.Tick(majorityEvery)
	end := notice.Wait(func() {
		s.cfg.Log.Warn("a role waits for a majority", "role", r.GetName(), "why", s.noMajority(r))
	})
	defer end(nil)
	for s.cfg.Life.State().Phase() != life.Leaving {
		why := s.noMajority(r)
		if why == "" {
			end(func() { s.cfg.Log.Info("a role no longer waits for a majority", "role", r.GetName()) })
			return true, nil
		}
		if err := send(&starlingv1.LeadResponse{NoMajority: why}); err != nil {
			return false, err
		}
		select {
		case <-look:
		case <-ctx.Done():
			return false, context.Cause(ctx)
		}
	}
	return false, nil
}

// takeTurns keeps the entry of an application for as long as the node has the majority that it needs.
func (s *Service) takeTurns(
	ctx context.Context, r *starlingv1.LeadRequest, key string, send func(*starlingv1.LeadResponse) error,
) error {
	h := s.NewHolder(api.UserOf(ctx))
	defer h.Close()
	defer s.dropTurn(r.GetName())
	for {
		pauses := s.cfg.Pauses()
		rivals := s.takeTurn(r.GetName())
		if err := s.writeTurn(ctx, h, key, rivals.turn); err != nil {
			return err
		}
		err := s.reportLeader(ctx, r, pauses, rivals, send)
		if !errors.Is(err, errNewTurn) || s.noMajority(r) != "" {
			return err
		}
	}
}

// writeTurn writes the entry of a candidate. If the applications write too fast, it pauses and returns errNewTurn.
func (s *Service) writeTurn(ctx context.Context, h *Holder, key string, turn uint64) error {
	entry := protocol.WriteState{Key: key, Value: strconv.FormatUint(turn, 10)}
	err := wait(ctx, func(done func(*api.Error)) *api.Error { return s.submit(entry, h, time.Time{}, done) })
	if refused, ok := errors.AsType[*api.Error](err); !ok || refused.Reason != api.WritesTooFast {
		return err
	}
	if idle.Sleep(ctx, applyEvery) != nil {
		return context.Cause(ctx)
	}
	return errNewTurn
}

// errNewTurn means that the application must apply again like a newcomer, because a later candidate may lead by now. It
// has lost the role or the majority, its node was paused, or its entry could not be written yet.
var errNewTurn = errors.New("the turn is over")

// reportLeader returns nil when the node leaves, and the application does not lead.
func (s *Service) reportLeader(ctx context.Context, r *starlingv1.LeadRequest, pauses uint64, rivals *inquiry, send func(*starlingv1.LeadResponse) error) error {
	look := time.Tick(repeatEvery)
	defer rivals.end()
	last, repeat := (*starlingv1.LeadResponse)(nil), false
	var keptUntil time.Time
	for {
		changed, cycle := s.store.Changed(LeaderBucket), s.cfg.Life.State()
		if cycle.Phase() == life.Leaving {
			if last.GetLeading() {
				return resign(ctx, r, send)
			}
			return nil
		}
		now := s.settledLeader(ctx, r, last)
		wasPaused := s.cfg.Pauses() != pauses
		if wasPaused {
			now = &starlingv1.LeadResponse{}
		}
		if last.GetLeading() {
			keptUntil = time.Now().Add(turnKept)
		}
		switch {
		case now.GetNoMajority() != "" && time.Now().Before(keptUntil) && !s.cfg.MayBeOutvoted():
		case last.GetLeading() && !now.GetLeading():
			return cmp.Or(send(now), errNewTurn)
		case wasPaused, now.GetNoMajority() != "":
			return errNewTurn
		}
		isNews := last == nil || now.GetLeading() != last.GetLeading() || now.GetLeader() != last.GetLeader() || now.GetLeading() && repeat
		if isNews && (!now.GetLeading() || rivals.allow(ctx)) {
			if err := send(now); err != nil {
				return err
			}
			last = now
		}
		repeat = false
		select {
		case <-changed:
		case rivals.none = <-rivals.answer:
			rivals.end()
		case <-cycle.Changed:
		case <-look:
			repeat = true
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// resign takes the role from an application, and waits until its work has stopped. Meanwhile the entry keeps other nodes from leading.
func resign(ctx context.Context, r *starlingv1.LeadRequest, send func(*starlingv1.LeadResponse) error) error {
	if err := send(&starlingv1.LeadResponse{Resign: true}); err != nil {
		return err
	}
	var stopped <-chan time.Time
	if !r.GetResigns() {
		stopped = time.After(stopTime)
	}
	select {
	case <-stopped:
	case <-ctx.Done():
	}
	return nil
}

// settledLeader is like leader. While the sides of a partition join, it looks twice before the application gains the
// role, or loses its majority.
func (s *Service) settledLeader(
	ctx context.Context, r *starlingv1.LeadRequest, last *starlingv1.LeadResponse,
) *starlingv1.LeadResponse {
	now := s.leader(r)
	isDisplaced := !now.GetLeading() && now.GetLeader() != ""
	if now.GetLeading() == last.GetLeading() || isDisplaced || !s.cfg.SidesJoin() {
		return now
	}
	_ = idle.Sleep(ctx, refuteTime)
	return s.leader(r)
}

func (s *Service) leader(r *starlingv1.LeadRequest) *starlingv1.LeadResponse {
	roster := s.mesh.Roster()
	candidates := s.store.Get(LeaderBucket, r.GetName()).Entries
	switch why := s.noMajority(r); {
	case len(candidates) == 0 || why != "":
		return &starlingv1.LeadResponse{NoMajority: why}
	case candidates[0].Owner != roster.Self:
		return &starlingv1.LeadResponse{Leader: nameOf(roster, candidates[0])}
	default:
		return &starlingv1.LeadResponse{Leading: true, Leader: nameOf(roster, candidates[0]), ValidSeconds: roleValid.Seconds()}
	}
}
