package hold

import (
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/internal/base/restart"
)

// Port is the result of a look at the application's port.
type Port uint8

// The results.
const (
	Unknown Port = iota // the look has failed, or there was none
	Open                // a socket listens on the port
	Closed              // no socket listens on it
)

const (
	// AbsentAfter is the time without a method after which an application whose port is not open counts as dead. Calls
	// excuse it, so only the sidecar's checks can report it.
	AbsentAfter = time.Minute
	// lookEvery is the time between two looks that no request waits for.
	lookEvery = restart.RetryMax
	// lookPause follows a look that has excused nothing, so that a held request does not keep a CPU busy.
	lookPause = lookEvery / 10
)

// watch is what the machine knows about the port.
type watch struct {
	isKnown   bool      // the configuration names a port
	isLooking bool      // the driver owes the result of a Look
	last      Port      // a registration makes it Unknown, because the application may be about to open the port
	lookedAt  time.Time // when the last look ended
	wasOpen   bool
	openedAt  time.Time // when a look last found the port open after one that found it closed

	doubtedSince time.Time // when an application registered, or zero if none has or the port was open
	idleSince    time.Time // when the last method was removed, or zero while one is served
}

// follow notes whether a method is served.
func (w *watch) follow(now time.Time, hasMethods bool) {
	wasIdle := !w.idleSince.IsZero()
	switch {
	case hasMethods && wasIdle:
		w.idleSince = time.Time{}
		w.last = Unknown
		w.lookedAt = time.Time{}
		w.doubt(now)
	case !hasMethods && !wasIdle:
		w.idleSince = now
	}
}

func (w *watch) doubt(now time.Time) {
	if !w.wasOpen && w.doubtedSince.IsZero() {
		w.doubtedSince = now
	}
}

func (w *watch) see(now time.Time, p Port) {
	if p == Open && w.last == Closed {
		w.openedAt = now
	}
	w.isLooking = false
	w.last = p
	w.lookedAt = now
	if p == Open {
		w.confirm()
	}
}

func (w *watch) confirm() {
	w.wasOpen = true
	w.doubtedSince = time.Time{}
}

// excuses reports whether the last look has shown that the instance serves no users.
func (w *watch) excuses() bool { return w.last == Closed && w.doubtedSince.IsZero() }

func (w *watch) isLongIdle(now time.Time) bool {
	return !w.idleSince.IsZero() && now.Sub(w.idleSince) >= AbsentAfter
}

// nextLook returns when the next look is due, or zero. isAwaited means that a request waits for it.
func (w *watch) nextLook(now time.Time, isAwaited bool) time.Time {
	isSettled := w.idleSince.IsZero() && w.wasOpen
	switch {
	case !w.isKnown, w.isLooking, isSettled && !isAwaited:
		return time.Time{}
	case isAwaited && w.excuses():
		return now
	case isAwaited:
		return deadline.Later(now, w.lookedAt.Add(lookPause))
	default:
		return deadline.Later(now, w.lookedAt.Add(lookEvery))
	}
}

// Health is what operators need to know about the port. The zero value is healthy.
type Health struct {
	// DoubtedSince is set while a method is served although the port was never open.
	DoubtedSince time.Time
	// AbsentSince is set if no method was served for AbsentAfter, and the port is not open.
	AbsentSince time.Time
	// Last is the result of the last look.
	Last Port
}

// Health returns the problems of the port.
func (m *Machine) Health(now time.Time) Health {
	switch w := &m.port; {
	case !w.isKnown:
		return Health{}
	case w.idleSince.IsZero():
		return Health{DoubtedSince: w.doubtedSince, Last: w.last}
	case w.isLongIdle(now) && w.last != Open:
		return Health{AbsentSince: w.idleSince, Last: w.last}
	default:
		return Health{Last: w.last}
	}
}

// Confirm notes that the port was open in a look that the machine has not asked for.
func (m *Machine) Confirm() { m.port.confirm() }

// WasOpen reports whether a look has found the port open.
func (m *Machine) WasOpen() bool { return m.port.wasOpen }

// OpenedAt returns when the port has opened, if it is open and no method is served. Otherwise it returns zero.
func (m *Machine) OpenedAt() time.Time {
	if m.port.last != Open || m.port.idleSince.IsZero() {
		return time.Time{}
	}
	return m.port.openedAt
}

// ShowsClosed reports whether a request would probably be excused. Callers then need not wait for the application.
func (m *Machine) ShowsClosed() bool { return m.port.excuses() && !m.port.idleSince.IsZero() }
