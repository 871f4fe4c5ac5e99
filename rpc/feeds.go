package rpc

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/starlingmesh/starling/internal/batch"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/flow"
)

// A feed is a route of another node, or of this one, as its receivers see it. routes.go explains the protocol.
type feed struct {
	routeID
	topic   string
	heardAt time.Time
	opened  bool   // a mark has arrived
	epoch   uint64 // of the last mark; 0 before the first one, and after lost broadcasts
	next    uint64 // the number of the next message
	settled uint64
	early   []*body // ascending; the overlay limits them, because their calls are open

	postponed bool // a repeated mark waits

	owes    bool // a subscription is confirmed: each message from next on is delivered, or reported in a gap
	joined  bool // the origin sends the bodies
	joining bool
	fed     bool     // a body has arrived since the last mark
	waiting []func() // confirmations of subscriptions, until joining ends
}

type routeID struct {
	origin peer.ID
	id     uint64
}

// body is a message that travels over a route.
type body struct {
	*protocol.Dispatch
	epoch, number, settled uint64
}

const (
	// feedFor is the time after the last mark at which a feed ends. It is longer than the timeout of a body.
	feedFor = 3*markEvery + markEvery/2
	// feedsMax limits the feeds. With more, a node that subscribes gets gaps instead of messages.
	feedsMax = 32_768
)

func (s *Service) subscribes(topic string) bool { return len(s.topics[topic]) > 0 }

// feedOf returns a feed, or adds it. It returns nil if there are too many.
func (s *Service) feedOf(id routeID, topic string) *feed {
	f := s.feeds[id]
	if f == nil && len(s.feeds) < feedsMax {
		f = &feed{routeID: id, topic: topic, heardAt: time.Now(), owes: s.subscribes(topic)}
		s.feeds[id], s.feedsFor[topic] = f, append(s.feedsFor[topic], f)
		s.tickRoutesLater()
	}
	return f
}

func (s *Service) receiveCensus(d *protocol.Dispatch, id routeID) {
	topic, late := d.Request.ContentType, s.feeds[id] != nil
	f := s.feedOf(id, topic)
	if f != nil && !late {
		f.joined = f.owes
	}
	if s.subscribes(topic) {
		s.reply(d.ID, signalYes)
	} else {
		s.reply(d.ID, signalNo)
	}
}

// afterJoining joins the routes of some topics, and then calls confirm with the lock. If owes is set, the subscriber relies on the
// messages before that, too.
func (s *Service) afterJoining(topics []string, owes bool, confirm func()) {
	open := 1
	done := func() {
		if open--; open == 0 {
			confirm()
		}
	}
	for _, topic := range topics {
		for _, f := range s.feedsFor[topic] {
			if !s.subscribes(topic) || f.owes && f.joined {
				continue
			}
			f.owes, f.waiting = f.owes || owes, append(f.waiting, done)
			open++
			s.joinRoute(f)
		}
	}
	done()
}

// awaitRoutes waits until this node has joined the routes of the topics in a Register. The application gets no events meanwhile, because old
// client libraries report the gap after a lost connection before the first event.
func (a *App) awaitRoutes(topics []string) {
	joined := make(chan struct{})
	a.svc.mu.Lock()
	a.svc.afterJoining(topics, false, func() {
		if a.registering--; len(a.events)+len(a.missed) > 0 {
			a.inbox.wake()
		}
		close(joined)
	})
	a.svc.mu.Unlock()
	select {
	case <-joined:
	case <-a.ctx.Done():
	}
}

// joinRoute asks the origin for the bodies. If it does not reply, the next marks lead to gaps and to another attempt.
func (s *Service) joinRoute(f *feed) {
	if f.joining {
		return
	}
	f.joining = true
	s.ask(f.origin, newSignal(f.topic, signalJoin, f.id), flow.Patience, func(v *protocol.CallVerdict) {
		from, err := strconv.ParseUint(v.Result.Code, 10, 64)
		switch {
		case v.Verdict == signalYes.Outcome && err == nil && f.owes:
			f.settled = max(f.settled, from)
		case v.Verdict == signalYes.Outcome && err == nil:
			f.next = from
		case v.Verdict == signalNo.Outcome && !f.owes: // the route has ended before the subscription began
			f.next = math.MaxUint64
		}
		f.owes, f.joining, f.joined = true, false, v.Verdict == signalYes.Outcome || v.Verdict == signalNo.Outcome
		if s.feeds[f.routeID] == f {
			s.advanceFeed(f)
		}
		for _, done := range f.waiting {
			done()
		}
		f.waiting = nil
	})
}

func (s *Service) receiveBody(id routeID, b *body) {
	f := s.feedOf(id, b.Request.Method)
	if f == nil || f.topic != b.Request.Method {
		s.reply(b.ID, notExecuted(protocol.Overloaded, "the node knows too many routes"))
		return
	}
	i, _ := slices.BinarySearchFunc(f.early, b.number, func(e *body, n uint64) int { return cmp.Compare(e.number, n) })
	f.early, f.fed, s.earlyBodies[b.ID] = slices.Insert(f.early, i, b), true, f
	s.advanceFeed(f)
}

// advanceFeed delivers the bodies that have their turn, and reports those that will not arrive.
func (s *Service) advanceFeed(f *feed) {
	if !f.joining && !s.subscribes(f.topic) && len(f.early) > 0 { // the reply removes this node from the route
		f.owes, f.joined = false, false
		s.endBodies(f, len(f.early), signalNo)
	}
	if !f.owes || f.epoch == 0 {
		return
	}
	for _, b := range f.early {
		if b.epoch == f.epoch {
			f.settled = max(f.settled, b.settled)
		}
	}
	n := 0
	for ; n < len(f.early) && f.early[n].epoch <= f.epoch; n++ {
		b := f.early[n]
		if b.number < f.next || b.epoch < f.epoch {
			continue
		}
		if s.skipTo(f, min(f.settled, b.number)); b.number > f.next {
			break
		}
		f.next += uint64(batch.Messages(b.Request.Count))
		roster := s.mesh.Roster()
		if m := roster.Get(f.origin); m != nil {
			s.meet(roster, m.Entry)
		}
		s.deliverMessage(&protocol.Deliver{ID: protocol.MsgID{Origin: f.origin}, Body: protocol.CastBody(b.Request), Local: f.origin == roster.Self})
	}
	s.endBodies(f, n, signalYes)
	s.skipTo(f, f.settled)
}

// skipTo reports the messages below a number as lost.
func (s *Service) skipTo(f *feed, number uint64) {
	if number > f.next {
		s.feedGap(f.origin, f.topic, number-f.next)
		f.next = number
	}
}

func (s *Service) feedGap(origin peer.ID, topic string, count uint64) {
	if !s.subscribes(topic) {
		return
	}
	k := lineKey{origin, topic}
	if l := s.lines[k]; l != nil {
		s.flush(l)
	}
	s.lost(k, count)
}

// endBodies ends the calls of the first n bodies.
func (s *Service) endBodies(f *feed, n int, r protocol.Result) {
	for _, b := range f.early[:n] {
		delete(s.earlyBodies, b.ID)
		s.reply(b.ID, r)
	}
	f.early = slices.Delete(f.early, 0, n)
}

var bodyLost = notExecuted(protocol.TimedOut, "the message waited for earlier ones of its sender")

// cancelBody gives up a body whose call has ended.
func (s *Service) cancelBody(f *feed, id protocol.CallID) {
	f.early = slices.DeleteFunc(f.early, func(b *body) bool { return b.ID == id })
	delete(s.earlyBodies, id)
	s.reply(id, bodyLost)
}

func (s *Service) endFeed(f *feed) {
	s.endBodies(f, len(f.early), bodyLost)
	delete(s.feeds, f.routeID)
	if s.feedsFor[f.topic] = slices.DeleteFunc(s.feedsFor[f.topic], func(g *feed) bool { return g == f }); len(s.feedsFor[f.topic]) == 0 {
		delete(s.feedsFor, f.topic)
	}
}

// expireFeeds ends the feeds that have had no mark for a long time.
func (s *Service) expireFeeds(now time.Time) {
	for _, f := range s.feeds {
		if now.Sub(f.heardAt) >= feedFor {
			if s.endFeed(f); f.opened {
				s.feedGap(f.origin, f.topic, 1)
			}
		}
	}
}

// suspendFeeds is called after broadcasts were lost. They may have been marks, so bodies wait for the next one.
func (s *Service) suspendFeeds(g protocol.Gap) {
	for _, f := range s.feeds {
		if f.origin == g.Origin && protocol.TopicStream(f.topic) == g.Stream {
			f.epoch = 0
		}
	}
}
