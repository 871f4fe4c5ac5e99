package rpc

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/batch"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/flow"
)

// Marks tie a route to the ordered stream of its topic. routes.go explains them.

// The kinds of marks.
const (
	markFinal    = iota // a broadcast of the topic can follow
	markEnded           // the route has ended
	markRepeated        // nothing depends on it, so a receiver that has stalled can first read the bodies
)

func (s *Service) mark(r *route) {
	if r.state == routeUnused {
		s.sendMarks(markEnded, r)
	} else {
		s.sendMarks(markFinal, r)
	}
}

// sendMarks broadcasts the state of routes. For each one, the payload has its number, the epoch, the settled number, the kind, and the topic.
func (s *Service) sendMarks(kind uint64, routes ...*route) {
	var payloads [protocol.Streams][]byte
	now := time.Now()
	for _, r := range routes {
		if r.paused {
			r.epoch, r.paused = r.epoch+1, false
		}
		settled, _ := s.settled(now, r)
		if kind != markRepeated {
			r.marked = settled
		}
		p := &payloads[protocol.TopicStream(r.topic)]
		for _, n := range [...]uint64{r.id, r.epoch, settled, kind} {
			*p = binary.AppendUvarint(*p, n)
		}
		*p = batch.Append(*p, []byte(r.topic))
	}
	for stream, payload := range payloads {
		if payload != nil {
			s.mesh.Submit(protocol.Publish{Body: protocol.CastBody{Method: markTopics[stream], Payload: payload}})
		}
	}
}

func (s *Service) markAll() {
	var open []*route
	for _, r := range s.routes {
		if r.state == routeOpen || r.state == routeClosing {
			open = append(open, r)
		}
	}
	s.sendMarks(markRepeated, open...)
}

// receiveMarks handles a broadcast of Service.sendMarks.
func (s *Service) receiveMarks(d *protocol.Deliver) {
	for rest := d.Body.Payload; len(rest) > 0; {
		var n [4]uint64
		for i := range n {
			var size int
			if n[i], size = binary.Uvarint(rest); size <= 0 {
				return
			}
			rest = rest[size:]
		}
		topic, after, ok := batch.Cut(rest)
		if rest = after; !ok || len(topic) > protocol.MaxName {
			return
		}
		switch f := s.feedOf(routeID{d.ID.Origin, n[0]}, string(topic)); {
		case f == nil:
			s.feedGap(d.ID.Origin, string(topic), 1)
		case n[3] == markRepeated && f.owes && f.joined && f.epoch == n[1] && n[2] > f.next:
			s.postponeMark(f, n[1], n[2])
		default:
			s.receiveMark(f, n[1], n[2], n[3] == markEnded)
		}
	}
}

// postponeMark gives bodies time to arrive that a repeated mark may have overtaken.
func (s *Service) postponeMark(f *feed, epoch, settled uint64) {
	if f.heardAt = time.Now(); f.postponed {
		return
	}
	f.postponed = true
	s.after(flow.Patience, func() {
		if f.postponed = false; s.feeds[f.routeID] == f && f.epoch == epoch {
			s.receiveMark(f, epoch, settled, false)
		}
	})
}

func (s *Service) receiveMark(f *feed, epoch, settled uint64, ended bool) {
	starved := settled > f.next && !f.fed
	f.heardAt, f.opened, f.fed, f.epoch, f.settled = time.Now(), true, false, epoch, max(f.settled, settled)
	if s.advanceFeed(f); !f.owes {
		f.next = max(f.next, settled)
		n, _ := slices.BinarySearchFunc(f.early, settled, func(e *body, n uint64) int { return cmp.Compare(e.number, n) })
		s.endBodies(f, n, signalYes)
	}
	switch {
	case ended:
		s.endFeed(f)
	case f.owes && (!f.joined || starved) && s.subscribes(f.topic):
		s.joinRoute(f)
	}
}
