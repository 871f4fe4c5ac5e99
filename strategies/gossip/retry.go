package gossip

import (
	"context"
	"sync"
	"time"
)

const (
	// startPhase is how long a new node retries the addresses in join more often than rejoin_every.
	startPhase = time.Minute
	// retryEvery and a lookup of at most joinGap keep those attempts at most five seconds apart.
	retryEvery = 4 * time.Second
)

// retryUnanswered contacts the addresses in join that have not responded, during startPhase. keepJoining stops at the
// first response, but that can come from another new node while a firewall does not admit either to the cluster yet.
func (s *session) retryUnanswered(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, startPhase)
	defer cancel()
	tick := time.Tick(retryEvery)
	var answered sync.Map // by address; one behind NAT never becomes that of a live member
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		_, _ = s.resolve(ctx, joinGap) // keepJoining reports errors, and waits for slow names
		tries := 0
		for _, to := range s.withoutLive(s.lastSeeds()) {
			if _, ok := answered.Load(to); ok || tries == triesMax || ctx.Err() != nil {
				continue
			}
			tries++
			s.joiner.Go(func() { // a silent address must not delay the others
				if s.contact(to) == nil {
					answered.Store(to, true)
				}
			})
		}
	}
}
