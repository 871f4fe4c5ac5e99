package rpc

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// A session sends casts and abcasts without waiting for the earlier ones. If one were refused because a limit is reached, the next one could
// overtake it. So they wait in their order until they can start, and the sessions take turns. A message that waits for its receivers lets
// messages for others pass.

const (
	// delayedMax limits the bytes of the delayed messages of a session; the last one can exceed it. Then the session is not read until
	// some have started. If it is too small, that also delays the replies of an application that publishes.
	delayedMax = 4 << 20
	// delayedSize is the memory that a delayed message needs in addition to its content, in bytes.
	delayedSize = 1024
	// pairSize is the same for a pair of its metadata.
	pairSize = 16
	// lanesMax is the number of waiting topics, methods and nodes that a message of the same session can pass.
	lanesMax = 8
)

// delays has the messages of a session that wait for a limit. Service.mu guards it.
type delays struct {
	messages []*delayed // oldest first
	bytes    int
	movedAt  time.Time     // when the last one started
	room     chan struct{} // closed when one is removed; nil if nothing waits for that
}

type delayed struct {
	*order
	id    uint32
	lane  castTarget // messages keep their order within it: a node for casts, and an address for abcasts
	since time.Time
	bytes int
	timer *time.Timer // for its timeout
}

// size returns the bytes of the content of a request.
func (o *order) size() int {
	r := &o.call.Request
	n := len(r.Method) + len(r.ContentType) + len(r.Payload)
	for _, pair := range r.Meta {
		n += pairSize + len(pair.Key) + len(pair.Value)
	}
	return n
}

// openCalls returns the number of calls that count for Config.AppCallsMax. The caller holds Service.mu.
func (a *App) openCalls() int { return len(a.calls) - len(a.delays.messages) }

// obstacle reports whether a limit keeps a message from starting now, and how long that lasts. Zero means until a call has ended. The
// caller holds Service.mu.
func (a *App) obstacle(o *order) (lasts time.Duration, exists bool) {
	s := a.svc
	if a.openCalls() >= s.cfg.AppCallsMax || s.callsOf.Full(a.uid) {
		return 0, true
	}
	if o.oneWay && s.casts != nil {
		lasts = s.casts.Ahead(time.Now(), a.uid)
	}
	return lasts, lasts > 0
}

// mustWait reports whether a new call is a message that cannot start now. The caller holds Service.mu.
func (a *App) mustWait(o *order) bool {
	if o.kind != kindCast && o.kind != kindAbcast {
		return false
	}
	_, exists := a.obstacle(o)
	return exists || o.split != nil || len(a.svc.turns) > 0 || a.svc.flowWait(o, a) > 0
}

// delay adds a message to the waiting ones. The caller holds Service.mu.
func (a *App) delay(o *order, id uint32) *api.Error {
	s, d := a.svc, &delayed{order: o, id: id, since: time.Now(), bytes: delayedSize + o.size()}
	if err := a.checkID(id); err != nil {
		return err
	}
	if !a.memory.Begin(d.bytes) {
		return api.Errorf(api.Overloaded, "no memory for a message of %s: %v", sizeText(o.size()), a.memory)
	}
	if d.lane.method = o.address(); o.kind == kindCast {
		d.lane = castTarget{node: o.call.Select.IDs[0]}
	}
	if n := len(a.delays.messages); n == 0 {
		s.turns = append(s.turns, a)
		s.resumeIn(0)
	} else if a.delays.messages[n-1].lane != d.lane {
		s.resumeIn(0)
	}
	a.delays.messages, a.delays.bytes = append(a.delays.messages, d), a.delays.bytes+d.bytes
	a.calls[id] = func() { a.giveUp(d, "the call was canceled") }
	d.timer = s.after(o.timeout-margin(o.timeout), func() {
		// Without a confirmation, it waits as long as the messages before it make progress.
		if left := o.timeout - margin(o.timeout) - time.Since(a.delays.movedAt); o.oneWay && left > 0 && d.timer != nil {
			d.timer.Reset(left)
			return
		}
		a.giveUp(d, "slow receivers, api.calls_max, api.app_calls_max or api.casts_per_second delayed the message until its timeout")
	})
	return nil
}

// giveUp ends a message if it still waits. Its error is not one after which client libraries send it again, behind later ones.
func (a *App) giveUp(d *delayed, why string) {
	if d.timer != nil {
		a.undelay(d)
		a.refuse(d.id, d.split.explain(api.Errorf(api.CallRefused, "nothing was sent: %s", why)))
		a.svc.resumeIn(0)
	}
}

func (a *App) refuse(id uint32, err *api.Error) {
	if a.gone == nil {
		a.svc.count("refused", string(err.Reason))
		done := &starlingv1.CallDone{Id: id, Result: &starlingv1.CallDone_Failure{Failure: err.Failure()}}
		a.put(item{frame: &starlingv1.ServerFrame{Frame: &starlingv1.ServerFrame_Done{Done: done}}, size: responseSize})
	}
}

// undelay removes a message from the waiting ones.
func (a *App) undelay(d *delayed) {
	w := &a.delays
	if i := slices.Index(w.messages, d); i == 0 {
		w.messages[0], w.messages = nil, w.messages[1:]
	} else {
		w.messages = slices.Delete(w.messages, i, i+1)
	}
	if len(w.messages) == 0 {
		w.messages, a.svc.turns = nil, slices.DeleteFunc(a.svc.turns, func(b *App) bool { return b == a })
	}
	d.timer.Stop()
	d.timer = nil
	delete(a.calls, d.id)
	a.memory.Give(d.bytes)
	if w.bytes -= d.bytes; w.room != nil {
		close(w.room)
		w.room = nil
	}
}

// resumeIn sets the time at which delayed messages are tried again, if there are any. The caller holds s.mu.
func (s *Service) resumeIn(wait time.Duration) {
	switch {
	case len(s.turns) == 0:
	case s.resume == nil:
		s.resume = s.after(wait, s.startDelayed)
	default:
		s.resume.Reset(wait)
	}
}

// nextDelayed returns the first message that can start, or else how long that lasts. Zero means until a call has ended.
func (a *App) nextDelayed() (_ *delayed, soonest time.Duration) {
	waiting := make([]castTarget, 0, lanesMax)
	for _, d := range a.delays.messages {
		if slices.Contains(waiting, d.lane) {
			continue
		}
		lasts, limited := a.obstacle(d.order)
		if !limited {
			if lasts = a.svc.flowWait(d.order, a); lasts == 0 {
				return d, 0
			}
		}
		if lasts > 0 && (soonest == 0 || lasts < soonest) {
			soonest = lasts
		}
		if waiting = append(waiting, d.lane); limited || len(waiting) == lanesMax {
			break
		}
	}
	return nil, soonest
}

// startDelayed starts delayed messages, one of each session in turn, until none can start.
func (s *Service) startDelayed() {
	var soonest time.Duration
	for i := 0; i < len(s.turns); {
		a := s.turns[i]
		d, lasts := a.nextDelayed()
		if d == nil {
			if i++; lasts > 0 && (soonest == 0 || lasts < soonest) {
				soonest = lasts
			}
			continue
		}
		s.turns = append(slices.Delete(s.turns, i, i+1), a)
		a.delays.movedAt = time.Now()
		if d.split != nil && a.startPart(d) {
			continue
		}
		a.undelay(d)
		if !d.oneWay {
			d.timeout = max(d.timeout-time.Since(d.since), time.Millisecond)
		}
		if err := a.begin(d.order, d.id); err != nil {
			a.refuse(d.id, d.split.explain(err))
		}
	}
	if soonest > 0 {
		s.resumeIn(soonest)
	}
}

// awaitRoom waits while the session has too many delayed messages. They end with the session.
func (a *App) awaitRoom() {
	s := a.svc
	s.mu.Lock()
	defer s.mu.Unlock()
	for a.delays.bytes >= delayedMax {
		if a.delays.room == nil {
			a.delays.room = make(chan struct{})
		}
		room := a.delays.room
		s.mu.Unlock()
		<-room
		s.mu.Lock()
	}
}
