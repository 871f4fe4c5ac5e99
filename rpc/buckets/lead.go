package buckets

import (
	"context"
	"time"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/overlay/protocol"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const (
	// repeatEvery is the time between two responses to a leader, and between two looks at the majority, which can change without an entry.
	repeatEvery = time.Second
	// roleValid is the time after which a leader has lost its role if there is no response. Then this process hangs. Other nodes declare it
	// down after four seconds at the earliest: three pings without a response, and a failed probe.
	roleValid = 3 * time.Second
)

// applyFor reserves a role for one local application. It waits while another one has it.
func (s *Service) applyFor(ctx context.Context, name string) (end func(), err error) {
	for {
		s.mu.Lock()
		other := s.roles[name]
		if other == nil {
			mine := make(chan struct{})
			s.roles[name] = mine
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
		case <-other:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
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
	endRole, err := s.applyFor(ctx, r.GetName())
	if err != nil {
		return err
	}
	defer endRole()
	s.awaitSynced(ctx) // to find the highest turn
	h := s.NewHolder(uid)
	defer h.Close()
	turn := protocol.WriteState{Key: key, Value: NextTurn(s.store.Get(LeaderBucket, r.GetName()).Entries)}
	if err := wait(ctx, func(done func(*api.Error)) *api.Error { return s.submit(turn, h, time.Time{}, done) }); err != nil {
		return err
	}
	return s.reportLeader(ctx, r, send)
}

func (s *Service) reportLeader(ctx context.Context, r *starlingv1.LeadRequest, send func(*starlingv1.LeadResponse) error) error {
	look := time.NewTicker(repeatEvery)
	defer look.Stop()
	last, repeat := (*starlingv1.LeadResponse)(nil), false
	for {
		changed := s.store.Changed()
		now := s.leader(r)
		if last == nil || now.GetLeading() != last.GetLeading() || now.GetLeader() != last.GetLeader() || now.GetLeading() && repeat {
			if err := send(now); err != nil {
				return err
			}
			last = now
		}
		repeat = false
		select {
		case <-changed:
		case <-look.C:
			repeat = true
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (s *Service) leader(r *starlingv1.LeadRequest) *starlingv1.LeadResponse {
	roster := s.mesh.Roster()
	candidates := s.store.Get(LeaderBucket, r.GetName()).Entries
	switch {
	case len(candidates) == 0 || r.GetMajority() && !s.cfg.Majority():
		return &starlingv1.LeadResponse{}
	case candidates[0].Owner != roster.Self:
		return &starlingv1.LeadResponse{Leader: nameOf(roster, candidates[0])}
	default:
		return &starlingv1.LeadResponse{Leading: true, Leader: nameOf(roster, candidates[0]), ValidSeconds: roleValid.Seconds()}
	}
}
