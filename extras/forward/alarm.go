package forward

import "time"

// alarm is one timer for many deadlines. It stays set when a deadline is no longer needed, so most requests do not change a timer. The
// mutex of its owner guards it.
type alarm struct {
	timer *time.Timer
	at    time.Time // zero if it is not set
}

// isLater reports whether the alarm would miss a deadline.
func (a *alarm) isLater(deadline time.Time) bool { return a.at.IsZero() || a.at.After(deadline) }

// set calls ring at a time. ring is the same function in each call, and calls stop first.
func (a *alarm) set(at time.Time, ring func()) {
	if a.at = at; a.timer == nil {
		a.timer = time.AfterFunc(time.Until(at), ring)
	} else {
		a.timer.Reset(time.Until(at))
	}
}

func (a *alarm) stop() {
	if a.at = (time.Time{}); a.timer != nil {
		a.timer.Stop()
	}
}
