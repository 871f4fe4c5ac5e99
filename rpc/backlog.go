package rpc

import (
	"time"

	"github.com/starlingmesh/starling/internal/batch"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/flow"
)

// This file is the receiver's side of flow control, see package flow. backpressure.go is the sender's side.

// inflow has what this node has received of the broadcasts of another one.
type inflow struct {
	has      flow.Positions
	wanted   flow.Positions // by the open question
	question protocol.CallID
	timer    *time.Timer // nil if no question is open
	askedAt  time.Time
}

const (
	// answerWithin is the time after which a node answers that it is behind. The answer shows that it works.
	answerWithin = flow.Patience / 4
	// strangersMax limits the origins that are followed although they are no members.
	strangersMax = 1024
	// backlogMark is the backlog of an application above which its senders are held back, in bytes. The rest of its queue is for messages
	// that are on their way.
	backlogMark = 1 << 20
)

// inflowOf returns nil if there are too many origins.
func (s *Service) inflowOf(origin peer.ID) *inflow {
	in := s.inflows[origin]
	if in == nil && len(s.inflows) < len(s.mesh.Roster().Members)+strangersMax {
		in = &inflow{}
		s.inflows[origin] = in
	}
	return in
}

// received notes a broadcast that has been handled.
func (s *Service) received(id protocol.MsgID, count uint32) {
	if in := s.inflowOf(id.Origin); in != nil {
		in.has[id.Stream] = id.Seq + uint64(batch.Messages(count)) - 1
		if in.timer != nil && in.has.Covers(&in.wanted) {
			s.answer(in, signalYes)
		}
	}
}

// skipped notes lost broadcasts. Their numbers are not always known, so the origin does not wait for anything that it has asked about.
func (s *Service) skipped(g protocol.Gap) {
	if in := s.inflows[g.Origin]; in != nil {
		in.has[g.Stream] += g.Count
		s.answer(in, signalYes)
	}
}

func (s *Service) receiveQuestion(d *protocol.Dispatch, wanted flow.Positions) {
	in := s.inflowOf(d.From.ID)
	if in == nil {
		s.reply(d.ID, signalYes)
		return
	}
	s.answer(in, signalNo)
	if in.askedAt = time.Now(); in.has.Covers(&wanted) {
		s.reply(d.ID, signalYes)
		return
	}
	id := d.ID
	in.question, in.wanted = id, wanted
	in.timer = s.after(answerWithin, func() {
		if in.question == id {
			s.answer(in, signalNo)
		}
	})
}

// answer ends the open question, if there is one.
func (s *Service) answer(in *inflow, r protocol.Result) {
	if in.timer != nil {
		in.timer.Stop()
		in.timer = nil
		s.reply(in.question, r)
	}
}

// senders returns the number of nodes that broadcast so much that they ask questions.
func (s *Service) senders(now time.Time) (n int) {
	for _, in := range s.inflows {
		if now.Sub(in.askedAt) < 2*flow.Patience {
			n++
		}
	}
	return n
}

// appLoad is the flow.Load of the events or of the requests of an application.
type appLoad struct {
	flow.Load
	number  uint64 // identifies the queue for its sources; 0 until it is needed
	ticking bool
}

// eventBacklog returns the bytes of the events that the application has not processed.
func (a *App) eventBacklog() int { return a.eventBytes + a.unacknowledged + frameSize*a.unprocessed }

// fedEvent is called when a message of a topic has arrived for the application.
func (a *App) fedEvent(origin peer.ID, r *protocol.Request) {
	a.fed(&a.eventLoad, a.svc.cfg.EventBytes, flow.Source{Node: origin, Address: r.Method}, len(r.Payload)+frameSize, a.eventBacklog())
}

// fedTask is called when a one-way request has arrived for the application.
func (a *App) fedTask(t *task) {
	if a.taskLoad.Congested() || a.taskBytes > a.taskLoad.Mark { // the address needs memory
		a.fed(&a.taskLoad, a.svc.cfg.QueueBytes, flow.Source{Node: t.origin, Address: methodTopic(t.method)}, t.size, a.taskBytes)
	}
}

func (a *App) fed(l *appLoad, limit int, from flow.Source, bytes, backlog int) {
	l.Mark = min(backlogMark, limit/4)
	a.notify(l, l.Add(from, bytes, backlog))
	a.tickLater(l)
}

func (a *App) tickLater(l *appLoad) {
	if !l.Congested() || l.ticking {
		return
	}
	l.ticking = true
	a.svc.after(flow.TickEvery, func() {
		if l.ticking = false; a.gone != nil {
			a.notify(l, l.Release())
		} else if l.Congested() {
			a.notify(l, l.Tick())
			a.tickLater(l)
		}
	})
}

// notify sends notices to their sources. A notice that is lost is repeated, or its hold expires.
func (a *App) notify(l *appLoad, notices []flow.Notice) {
	s := a.svc
	for _, n := range notices {
		if m := s.mesh.Roster().Get(n.Node); m == nil || !m.Entry.HasBatches() {
			continue
		}
		if l.number == 0 {
			s.lastRef++
			l.number = s.lastRef
		}
		kind := uint64(signalHold)
		if n.Release {
			kind = signalRelease
		}
		r := newSignal(n.Address, kind, l.number, uint64(n.Allow))
		r.Payload = []byte(a.name)
		s.signal([]peer.ID{n.Node}, r, flow.Patience, &flight{})
	}
}
