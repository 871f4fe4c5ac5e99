package buckets

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/starlingmesh/starling/internal/base/idle"
	"github.com/starlingmesh/starling/overlay/peer"
)

// Nodes that apply for a vacant role together do not have each other's entries yet, so each one finds itself first. Therefore a new candidate
// asks all members for their turns before it leads. A member that has an earlier turn reports it. One that applies after the question takes a
// later turn, and learns of this candidate when it asks itself. This is the rule of Ricart and Agrawala (1981).

const (
	// newFor is the time for which a candidate asks. After it, the nodes have the entries, unless they are partitioned.
	newFor = 10 * time.Second
	// askAgainAfter is the pause after an answer with an earlier turn. Usually the entry arrives meanwhile.
	askAgainAfter = 100 * time.Millisecond
	// aheadMax limits how far a question can move the turns of this node into the future.
	aheadMax = time.Hour
)

// application is the wish of a local application to lead. Service.mu guards turn.
type application struct {
	turn  uint64        // 0: it has none yet
	ended chan struct{} // closed when it has given up the role
}

// inquiry finds out whether a new candidate has rivals. One goroutine uses it.
type inquiry struct {
	svc    *Service
	role   string
	turn   uint64
	since  time.Time
	none   bool      // no member has an earlier turn
	answer chan bool // gets the next value of none; nil while no question is open
	cancel context.CancelFunc
	asking sync.WaitGroup
}

// takeTurn gives the local application for a role a turn after all that this node knows of.
func (s *Service) takeTurn(role string) *inquiry {
	now := time.Now()
	next := turnOf(Entry{Value: NextTurn(now, s.store.Get(LeaderBucket, role).Entries)})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.roles[role].turn = max(next, s.asked+1)
	return &inquiry{svc: s, role: role, turn: s.roles[role].turn, since: now, none: s.cfg.AskAll == nil}
}

// dropTurn is called when the local application for a role is no candidate any more.
func (s *Service) dropTurn(role string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.roles[role].turn = 0
}

// Answer returns the turn of this node for the role in a question, followed by its ID. It returns nothing if the node is no candidate.
func (s *Service) Answer(question []byte) []byte {
	turn, n := binary.Uvarint(question)
	if n <= 0 {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asked = max(s.asked, min(turn, uint64(max(0, time.Now().Add(aheadMax).UnixMilli()))))
	a, self := s.roles[string(question[n:])], s.mesh.Roster().Self
	if a == nil || a.turn == 0 {
		return nil
	}
	return append(binary.AppendUvarint(nil, a.turn), self[:]...)
}

// allow reports whether a candidate that finds itself first may lead. If that is not known yet, it asks the members.
func (q *inquiry) allow(ctx context.Context) bool {
	q.none = q.none || time.Since(q.since) >= newFor || len(q.svc.mesh.Roster().Members) <= 1
	if !q.none && q.answer == nil {
		answer := make(chan bool, 1)
		ctx, q.cancel = context.WithCancel(ctx)
		q.answer = answer
		q.svc.cfg.Panics.Go(&q.asking, func() { answer <- q.ask(ctx) })
	}
	return q.none
}

// ask reports whether no member has an earlier turn.
func (q *inquiry) ask(ctx context.Context) bool {
	answers, err := q.svc.cfg.AskAll(ctx, append(binary.AppendUvarint(nil, q.turn), q.role...))
	if err == nil && !slices.ContainsFunc(answers, q.isEarlier) {
		return true
	}
	_ = idle.Sleep(ctx, askAgainAfter)
	return false
}

func (q *inquiry) isEarlier(answer []byte) bool {
	turn, n := binary.Uvarint(answer)
	return n > 0 && len(answer) == n+peer.IDLen && (turn < q.turn || turn == q.turn && peer.ID(answer[n:]).Less(q.svc.mesh.Roster().Self))
}

// end ends the open question, if there is one.
func (q *inquiry) end() {
	if q.answer != nil {
		q.cancel()
		q.asking.Wait()
		q.answer = nil
	}
}
