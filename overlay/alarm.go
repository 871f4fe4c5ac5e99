package overlay

import "time"

// alarm ends the sleep of the event loop.
type alarm struct {
	ring  func()
	timer *time.Timer // nil: never set
	at    time.Time
	// changedAt has the times of the last calls of set that wanted another time, as a ring.
	changedAt [busyChanges]time.Time
	changes   uint
}

// The loop is busy if it has changed the alarm so often within this time. A single request to a handler makes fewer
// changes: one for its receipt, one after its reply, and some more if it is forwarded.
const (
	busyChanges = 6
	busyWithin  = 5 * time.Millisecond
)

// set makes the alarm ring at the given time, and not at the one that it had before. A busy loop keeps an earlier
// time, because one needless wake costs less than a new timer for each of the many changes until then.
func (a *alarm) set(now, at time.Time) {
	if at.Equal(a.at) {
		return
	}
	oldest := &a.changedAt[a.changes%busyChanges]
	isBusy := now.Sub(*oldest) < busyWithin
	*oldest = now
	a.changes++
	if isBusy && a.at.After(now) && a.at.Before(at) {
		return
	}
	// After Timer.Reset, the runtime still wakes the process at the earlier time, for example 10 ms after each call. It
	// discards a stopped timer when another one is added.
	a.stop()
	a.at = at
	a.timer = time.AfterFunc(at.Sub(now), a.ring)
}

func (a *alarm) stop() {
	if a.timer != nil {
		a.timer.Stop()
	}
}
