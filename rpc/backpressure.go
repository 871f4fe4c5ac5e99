package rpc

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/flow"
)

// This file is the sender's side of flow control, see package flow. backlog.go is the receiver's side.

// backpressure decides when one-way messages may be sent. Service.mu guards it.
type backpressure struct {
	flights map[uint64]*flight // by the number of the call
	window  *flow.Window
	direct  flow.Targets
	holds   flow.Holds
	inflows map[peer.ID]*inflow
	living  int                    // members, with this node
	hasOld  bool                   // a living member has a version without flow control
	dropped map[castTarget]int     // casts to silent nodes that no later cast has reported
	slowed  map[slowdown]time.Time // when a message last waited
	sweeps  bool                   // a timer will remove expired holds
	wake    chan struct{}          // closed when a message may no longer have to wait; nil if no unary call waits
}

func newBackpressure(self peer.ID) backpressure {
	return backpressure{
		flights: map[uint64]*flight{}, window: flow.NewWindow(self), inflows: map[peer.ID]*inflow{},
		dropped: map[castTarget]int{}, slowed: map[slowdown]time.Time{},
	}
}

type castTarget struct {
	node   peer.ID
	method string
}

// slowdown is a receiver for which messages wait. Only an application has an address.
type slowdown struct {
	node                 peer.ID
	application, address string
}

const (
	// flightsMax limits the open calls that one-way messages and signals need, so that the overlay has room for other calls.
	flightsMax = 768
	// droppedMax limits the methods whose dropped casts are counted. Casts to further methods are not dropped.
	droppedMax = 4096
	// slowdownsMax is the number of remembered slowdowns, and slowdownFor the time for which they are reported.
	slowdownsMax, slowdownFor = 64, time.Minute
)

// load returns the bytes that a message counts in windows. They include the memory that its receivers need for it.
func (o *order) load() int { return o.size() + 256 + 32*int(o.call.Request.Count) }

// broadcastLoad returns the load of what an abcast broadcasts: the message, or its header.
func (o *order) broadcastLoad() int {
	if o.isBroadcast() {
		return o.load()
	}
	return 512
}

// address returns the topic of a message, or that of its method.
func (o *order) address() string { return addressOf(&o.call.Request) }

// flowMembersChanged passes the living members to flow control and to the routes.
func (s *Service) flowMembersChanged(changes []protocol.MemberChange) {
	roster, hadOld := s.mesh.Roster(), s.hasOld
	ids := make([]peer.ID, 0, len(roster.Members))
	s.hasOld = false
	for _, m := range roster.Members {
		switch {
		case m.Status != protocol.StatusAlive && m.Status != protocol.StatusSuspect:
		case !m.Entry.HasBatches():
			s.hasOld = true
		case m.TakesPart() && !m.Doubtful:
			ids = append(ids, m.Entry.ID)
		}
	}
	s.window.SetMembers(time.Now(), ids)
	s.living = len(ids)
	s.direct.SetMembers(len(ids))
	if s.hasOld != hadOld {
		s.setPace()
	}
	gone := func(id peer.ID) bool {
		m := roster.Get(id)
		return m == nil || m.Status == protocol.StatusLeft || m.Superseded
	}
	maps.DeleteFunc(s.dropped, func(t castTarget, _ int) bool { return gone(t.node) })
	maps.DeleteFunc(s.inflows, func(id peer.ID, in *inflow) bool { return gone(id) && in.timer == nil })
	s.routeMembersChanged(changes)
	s.moved()
}

// moved lets the waiting messages try again.
func (s *Service) moved() {
	s.resumeIn(0)
	if s.wake != nil {
		close(s.wake)
		s.wake = nil
	}
}

// awaitMove releases s.mu until moved is called, at most for some time.
func (s *Service) awaitMove(ctx context.Context, most time.Duration) {
	if s.wake == nil {
		s.wake = make(chan struct{})
	}
	wake, timer := s.wake, time.NewTimer(most)
	defer timer.Stop()
	s.mu.Unlock()
	defer s.mu.Lock()
	select {
	case <-wake:
	case <-timer.C:
	case <-ctx.Done():
	}
}

// flowWait returns how long a message must wait at most until it is checked again, or 0 if it can be sent now. from can be nil.
func (s *Service) flowWait(o *order, from *App) time.Duration {
	if o.kind != kindCast && o.kind != kindAbcast {
		return 0
	}
	now := time.Now()
	r, wait := s.routeOf(now, o)
	if wait > 0 || !o.oneWay {
		return wait
	}
	o.congested = from != nil && (from.eventLoad.Congested() || from.taskLoad.Congested())
	if wait, by := s.holds.Wait(now, o.message()); wait > 0 {
		s.noteSlowdown(now, o, slowdown{by.Node, by.Application, o.address()})
		return wait
	}
	if id, waits := s.window.WaitsFor(); waits && o.kind == kindAbcast && r == nil {
		s.noteSlowdown(now, o, slowdown{node: id})
		return flow.Patience
	}
	if o.isBroadcast() && r == nil {
		return 0
	}
	for _, id := range s.directTargets(now, o, r) {
		if wait := s.direct.Wait(now, id); wait > 0 {
			s.noteSlowdown(now, o, slowdown{node: id})
			return wait
		}
	}
	if r != nil && len(s.flights) >= flightsMax {
		return flow.Patience
	}
	return 0
}

func (o *order) message() flow.Message {
	return flow.Message{Address: o.address(), To: o.call.Select.IDs, Congested: o.congested}
}

// directTargets returns the nodes that get a one-way message in a call.
func (s *Service) directTargets(now time.Time, o *order, r *route) (ids []peer.ID) {
	sel, roster := &o.call.Select, s.mesh.Roster()
	switch {
	case r != nil:
		return r.subscribers
	case o.kind == kindCast:
		return sel.IDs
	}
	for _, m := range roster.Members {
		if sel.Match(m.Entry) && m.IsTarget(now) && (!sel.NotSelf || m.Entry.ID != roster.Self) {
			ids = append(ids, m.Entry.ID)
		}
	}
	return ids
}

// awaitFlow makes a unary call wait until flow control lets it pass. The caller holds s.mu, which is released meanwhile.
func (s *Service) awaitFlow(ctx context.Context, o *order) *api.Error {
	wait := s.flowWait(o, nil)
	if wait == 0 {
		return nil
	}
	began := time.Now()
	for limit := o.timeout - margin(o.timeout); wait > 0 && !s.closed; wait = s.flowWait(o, nil) {
		left := limit - time.Since(began)
		if left <= 0 || ctx.Err() != nil {
			return api.Errorf(api.CastsTooFast, "nothing was sent, because the receivers did not take earlier messages until the timeout; `starling check` names them")
		}
		s.awaitMove(ctx, min(wait, left))
	}
	if !o.oneWay {
		o.timeout = max(o.timeout-time.Since(began), time.Millisecond)
	}
	return nil
}

// newFlight counts a one-way message for those of its targets that have room.
func (s *Service) newFlight(now time.Time, o *order, targets []peer.ID) *flight {
	f := &flight{weight: o.load(), pending: make([]peer.ID, 0, len(targets))}
	for _, id := range targets {
		if !s.direct.Full(id) {
			s.direct.Send(now, id, f.weight)
			f.pending = append(f.pending, id)
		}
	}
	return f
}

// admitSelected counts a one-way abcast to some nodes. Its call does not wait for silent nodes that have no room.
func (s *Service) admitSelected(now time.Time, c *call) {
	targets := s.directTargets(now, c.order, nil)
	f := s.newFlight(now, c.order, targets)
	f.omits, s.flights[c.ref] = len(f.pending) < len(targets), f
	c.canceled = f.omits && len(f.pending) == 0
}

// admitCast counts a cast. It returns false if the cast is dropped, because its target is silent and has no room. A later cast reports that.
func (s *Service) admitCast(now time.Time, c *call) bool {
	to := castTarget{c.call.Select.IDs[0], c.call.Request.Method}
	f, before := s.newFlight(now, c.order, c.call.Select.IDs), s.dropped[to]
	if len(f.pending) == 0 {
		if m := c.roster.Get(to.node); m == nil || !m.Entry.HasBatches() || before == 0 && len(s.dropped) >= droppedMax {
			return true
		}
		s.dropped[to] += c.messages()
		s.countMany("dropped", "cast_node_silent", c.messages())
		return false
	}
	if s.flights[c.ref] = f; before > 0 {
		delete(s.dropped, to)
		c.set(droppedKey, strconv.Itoa(before))
		f.onResult = func(v *protocol.CallVerdict) {
			if !responded(v) {
				s.dropped[to] += before
			}
		}
	}
	return true
}

// askMembers sends the questions of the window.
func (s *Service) askMembers(questions []flow.Question) {
	for _, q := range questions {
		s.ask(q.To, newSignal("", signalQuestion, q.Positions[:]...), flow.Patience, func(v *protocol.CallVerdict) {
			answer, now := flow.Silent, time.Now()
			switch v.Verdict {
			case signalYes.Outcome:
				answer = flow.Reached
			case signalNo.Outcome:
				answer = flow.Behind
			default:
			}
			s.window.SetSenders(s.senders(now))
			s.askMembers(s.window.Answer(now, q.To, answer))
		})
	}
}

// receiveNotice handles a hold or its release.
func (s *Service) receiveNotice(d *protocol.Dispatch, queue, allow uint64, release bool) {
	by := flow.Holder{Node: d.From.ID, Queue: queue, Application: truncate(string(d.Request.Payload), protocol.MaxName)}
	s.holds.Notice(time.Now(), by, flow.Notice{
		Source: flow.Source{Address: d.Request.ContentType}, Allow: int(min(allow, protocol.MaxPayload)), Release: release,
	})
	s.reply(d.ID, signalYes)
	if !s.sweeps {
		s.expireHolds()
	}
	s.moved()
}

func (s *Service) expireHolds() {
	if s.sweeps = s.holds.Expire(time.Now()); s.sweeps {
		s.after(flow.Patience, s.expireHolds)
	}
}

func (s *Service) noteSlowdown(now time.Time, o *order, by slowdown) {
	if !o.slowed {
		o.slowed = true
		if by.address == "" {
			s.countMany("slowed", "node", o.messages())
		} else {
			s.countMany("slowed", "application", o.messages())
		}
	}
	if _, known := s.slowed[by]; !known && len(s.slowed) >= slowdownsMax {
		clear(s.slowed)
	}
	s.slowed[by] = now
}

// Slowdown is a receiver for which messages of this node have waited.
type Slowdown struct {
	Node        string
	Application string // empty if the sidecar or the network was too slow
	Address     string // with an application: the topic, or a slash and the method
	Last        time.Time
}

// Slowdowns returns the receivers for which messages have waited in the last minute. Applications come first, and then the latest.
func (s *Service) Slowdowns() (list []Slowdown) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for by, at := range s.slowed {
		if time.Since(at) < slowdownFor {
			list = append(list, Slowdown{cmp.Or(nodeName(s.mesh.Roster(), by.node), by.node.String()), by.application, by.address, at})
		}
	}
	slices.SortFunc(list, func(a, b Slowdown) int {
		return cmp.Or(cmp.Compare(min(len(b.Address), 1), min(len(a.Address), 1)), b.Last.Compare(a.Last), cmp.Compare(a.Node, b.Node))
	})
	return list
}
