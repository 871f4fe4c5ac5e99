package rpc

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/flow"
)

// A topic is broadcast to all nodes, so subscribing is local. When a node publishes much to a topic, it asks all nodes whether they
// subscribe (the census). If few do, it opens a route: it numbers the messages, and sends them only to those nodes, in calls (the
// bodies). A node that gets a subscriber later joins the route before it confirms the subscription. feeds.go is that side.
//
// Marks tie a route to the ordered stream of its topic. A mark is a broadcast with two numbers:
//
//   - The settled number. A body below it has arrived or is lost. The sender settles all bodies and sends a mark before it broadcasts
//     anything else of the topic: a header, or messages after the end of the route. So broadcasts never wait for bodies.
//   - The epoch. It increases with the first mark after such a broadcast, and a body waits for the mark of its epoch.
//
// Marks are repeated. So every node that the census has missed, or that has lost the last bodies, reports a gap and joins.
// A cluster with old nodes has no routes.

// routing has the routes of this node and those that it knows of other nodes. Service.mu guards it.
type routing struct {
	routes   map[string]*route // by topic
	meter    map[string]int    // the recent load of topics without a route
	meterAt  time.Time
	stuckAt  time.Time // when a node last ignored a census
	ticking  bool
	leaving  bool
	feeds    map[routeID]*feed
	feedsFor map[string][]*feed // by topic

	earlyBodies map[protocol.CallID]*feed
}

func newRouting() routing {
	return routing{
		routes: map[string]*route{}, meter: map[string]int{},
		feeds: map[routeID]*feed{}, feedsFor: map[string][]*feed{}, earlyBodies: map[protocol.CallID]*feed{},
	}
}

type routeState uint8

const (
	routeCounting routeState = iota + 1 // the census is open
	routeUnused                         // too many nodes subscribe
	routeOpen
	routeClosing // waits until the bodies are settled
)

// route is a busy topic of this node.
type route struct {
	topic       string
	id          uint64 // new with each census
	state       routeState
	since       time.Time // of the census
	first       bool      // it is the first census; large messages wait for it
	load        int       // since busyAt
	busyAt      time.Time
	subscribers []peer.ID
	joinedAt    map[peer.ID]uint64 // the number of the first message for each subscriber

	sent   uint64 // number of messages
	open   []sentBody
	epoch  uint64
	paused bool   // a broadcast of the topic has followed the last mark
	yields bool   // a header waits for the open bodies, and so do new bodies; otherwise it could wait forever
	marked uint64 // the settled number of the last mark that was not repeated
}

type sentBody struct {
	*flight
	number uint64
}

const (
	markPrefix = "\x00route"
	// markEvery is the time between two marks. It is also the period in which the load of topics is measured.
	markEvery = 2 * time.Second
	// busyLoad is the load within markEvery that makes a topic busy, in bytes. A message counts at least for loadMin.
	busyLoad, loadMin = 32 << 10, 1 << 10
	// waitsFrom is the size in bytes from which a message waits for the first census.
	waitsFrom = 4 << 10
	// censusTimeout limits a census. A node that has not replied counts as a subscriber.
	censusTimeout = flow.Patience / 2
	// censusEvery is the time after which a busy topic without a route has another census.
	censusEvery = 5 * time.Second
	// idleAfter is the time after which a topic is not busy any more.
	idleAfter = 3 * markEvery
	// routesMax limits the busy topics of a node, and meterMax those that are measured. Further topics are broadcast.
	routesMax, meterMax = 1024, 4096
	// fewSubscribers is the number of other nodes that always get a route, and subscribersMax the number above which none do.
	fewSubscribers, subscribersMax = 3, 32
)

var markTopics = topicsOfStreams(markPrefix)

// routeOf returns the open route that a message takes, or how long the message must wait at most. It begins a census if one is due.
func (s *Service) routeOf(now time.Time, o *order) (_ *route, wait time.Duration) {
	topic := o.topic()
	r := s.routes[topic]
	if topic != "" && o.isBroadcast() && !s.hasOld && !s.leaving && len(s.flights) < flightsMax {
		if r == nil && s.meter[topic]+max(o.size(), loadMin) >= busyLoad && len(s.routes) < routesMax && s.others() > 0 {
			r = &route{topic: topic, busyAt: now, first: now.Sub(s.stuckAt) > censusEvery}
			s.routes[topic] = r
			s.census(now, r)
		} else if r != nil && r.state == routeUnused && now.Sub(r.since) >= censusEvery {
			r.first = false
			s.census(now, r)
		}
	}
	switch {
	case r == nil || r.state == routeUnused:
		return nil, 0
	case r.state == routeCounting:
		if r.first && o.isBroadcast() && o.size() >= waitsFrom {
			return nil, censusTimeout
		}
		return nil, 0
	case r.state == routeOpen && o.isBroadcast():
		if r.yields {
			if wait = s.settle(now, r); wait > 0 {
				return nil, wait
			}
			r.yields = false
		}
		return r, 0
	default:
		wait = s.settle(now, r)
		r.yields = wait > 0
		return nil, wait
	}
}

// others returns the number of other living members.
func (s *Service) others() int { return s.living - 1 }

// measure counts a broadcast for its topic.
func (s *Service) measure(now time.Time, o *order) {
	topic, load := o.topic(), max(o.size(), loadMin)
	if r := s.routes[topic]; r != nil {
		if r.load += load; r.load >= busyLoad {
			r.load, r.busyAt = 0, now
		}
		return
	}
	if now.Sub(s.meterAt) >= markEvery {
		clear(s.meter)
		s.meterAt = now
	}
	if _, known := s.meter[topic]; topic != "" && (known || len(s.meter) < meterMax) {
		s.meter[topic] += load
	}
}

// census asks all nodes whether they subscribe, and opens the route if few do.
func (s *Service) census(now time.Time, r *route) {
	s.lastRef++
	*r = route{topic: r.topic, id: s.lastRef, state: routeCounting, since: now, first: r.first, busyAt: r.busyAt, joinedAt: map[peer.ID]uint64{}}
	delete(s.meter, r.topic)
	s.tickRoutesLater()
	asked := false
	s.signal(nil, newSignal(r.topic, signalCensus, r.id), censusTimeout, &flight{
		onResult: func(v *protocol.CallVerdict) {
			if asked = true; v.Verdict == signalNo.Outcome || v.Verdict == protocol.Down || v.Verdict == protocol.Left {
				return
			}
			if r.add(v.Node); !responded(v) {
				s.stuckAt = time.Now()
			}
		},
		onEnd: func() {
			if r.state = routeUnused; asked && s.pays(r) && !s.hasOld && !s.leaving {
				r.state, r.paused = routeOpen, true
				s.mark(r)
			}
		},
	})
}

func (r *route) add(id peer.ID) {
	if _, is := r.joinedAt[id]; !is {
		r.subscribers = append(r.subscribers, id)
	}
	r.joinedAt[id] = r.sent
}

func (r *route) remove(id peer.ID) {
	delete(r.joinedAt, id)
	r.subscribers = slices.DeleteFunc(r.subscribers, func(other peer.ID) bool { return other == id })
}

// pays reports whether a route costs less than broadcasts. Its sender must send each copy itself.
func (s *Service) pays(r *route) bool {
	n := len(r.subscribers)
	if _, is := r.joinedAt[s.mesh.Roster().Self]; is {
		n--
	}
	return n < s.others() && n <= min(max(fewSubscribers, s.living/2), subscribersMax)
}

// receiveJoin adds a node to a route.
func (s *Service) receiveJoin(d *protocol.Dispatch, id uint64) {
	r := s.routes[d.Request.ContentType]
	if r == nil || r.id != id || r.state == routeUnused || len(r.subscribers) > len(s.mesh.Roster().Members) {
		s.reply(d.ID, signalNo)
		return
	}
	r.add(d.From.ID)
	joined := signalYes
	joined.Code = strconv.FormatUint(r.sent, 10)
	s.reply(d.ID, joined)
	if r.state == routeOpen && !s.pays(r) {
		s.closeRoute(r)
	}
}

// sendBody sends a message over a route.
func (s *Service) sendBody(now time.Time, r *route, o *order) {
	if r.paused {
		s.mark(r)
	}
	settled, _ := s.settled(now, r)
	number := r.sent
	r.sent += uint64(o.messages())
	s.countMany("routed", "", o.messages())
	f := s.newFlight(now, o, r.subscribers)
	if len(f.pending) == 0 {
		return
	}
	id := r.id
	f.onResult = func(v *protocol.CallVerdict) {
		if v.Verdict == signalNo.Outcome && r.id == id && number >= r.joinedAt[v.Node] {
			r.remove(v.Node)
		}
		if r.state == routeClosing {
			s.settle(time.Now(), r)
		}
	}
	r.open = append(r.open, sentBody{f, number})
	request := o.call.Request
	request.Meta = append(slices.Clip(request.Meta), signalTag(signalBody, r.id, r.epoch, number, settled))
	s.signal(slices.Clone(f.pending), request, DefaultTimeout, f)
}

// settled returns the number below which bodies are open only at silent nodes. wait is the time until the next node becomes silent.
func (s *Service) settled(now time.Time, r *route) (number uint64, wait time.Duration) {
	for ; len(r.open) > 0; r.open[0], r.open = (sentBody{}), r.open[1:] {
		for _, id := range r.open[0].pending {
			if wait := s.direct.SilentIn(now, id); wait > 0 {
				return r.open[0].number, wait
			}
		}
	}
	return r.sent, 0
}

// settle returns how long a broadcast of the topic must still wait for bodies. If there are none, it ends a route that is closing.
func (s *Service) settle(now time.Time, r *route) time.Duration {
	if _, wait := s.settled(now, r); wait > 0 {
		return wait
	}
	if r.state == routeClosing {
		r.state, r.since = routeUnused, now
		s.mark(r)
		if s.hasOld && r.sent > 0 { // an old node has joined, and knows no marks; it reports the skipped number as a gap
			s.mesh.Submit(protocol.Publish{Body: protocol.CastBody{Method: markTopics[protocol.TopicStream(r.topic)]}, Skip: true})
		}
		s.moved()
	}
	return 0
}

func (s *Service) closeRoute(r *route) {
	if r.state == routeOpen {
		r.state = routeClosing
	}
	s.settle(time.Now(), r)
}

// pauseRoute is called before the header of an abcast is broadcast. The bodies are settled.
func (s *Service) pauseRoute(topic string) {
	if r := s.routes[topic]; r != nil && r.state == routeOpen {
		if r.marked < r.sent {
			s.mark(r)
		}
		r.paused = true
	}
}

func (s *Service) tickRoutesLater() {
	if !s.ticking && len(s.routes)+len(s.feeds) > 0 {
		s.ticking = true
		s.after(markEvery, s.tickRoutes)
	}
}

// tickRoutes repeats the marks, and ends idle routes and feeds.
func (s *Service) tickRoutes() {
	now := time.Now()
	for topic, r := range s.routes {
		idle := now.Sub(r.busyAt) >= idleAfter
		if idle || r.state == routeClosing {
			s.closeRoute(r)
		}
		if r.load = 0; idle && r.state == routeUnused {
			delete(s.routes, topic)
		}
	}
	s.markAll()
	s.expireFeeds(now)
	s.ticking = false
	s.tickRoutesLater()
}

// routeMembersChanged announces the routes to new members, and removes members that are gone.
func (s *Service) routeMembersChanged(changes []protocol.MemberChange) {
	joined := false
	for _, c := range changes {
		joined = joined || c.Kind == protocol.ChangeUp
		if c.Kind == protocol.ChangeDown || c.Kind == protocol.ChangeLeft {
			for _, r := range s.routes {
				r.remove(c.Member.Entry.ID)
			}
		}
	}
	if s.hasOld {
		for _, r := range s.routes {
			s.closeRoute(r)
		}
	}
	if joined {
		s.markAll()
	}
}

// EndRoutes makes this node broadcast all topics from now on, so that subscribers know its last messages when it leaves. It returns when
// the routes have ended, or when ctx has.
func (s *Service) EndRoutes(ctx context.Context) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.leaving = true; ctx.Err() == nil; {
		var wait time.Duration
		for _, r := range s.routes {
			s.closeRoute(r)
			wait = max(wait, s.settle(time.Now(), r))
		}
		if wait == 0 {
			return
		}
		s.awaitMove(ctx, wait)
	}
}
