package overlay

import "time"

// alarm ends the sleep of the event loop.
type alarm struct {
	ring  func()
	timer *time.Timer // nil: never set
	at    time.Time
}

// set makes the alarm ring at the given time, and not at the one that it had before.
func (a *alarm) set(now, at time.Time) {
	if at.Equal(a.at) {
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
