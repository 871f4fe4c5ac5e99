package client

import (
	"testing"
	"testing/synctest"
	"time"
)

// Timers are never late in virtual time, so the test passes the time at which the timer was due.
func TestAProcessThatDidNotRunReadsItsResponsesBeforeItLosesARole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			late              time.Duration
			response, expired bool
		}{{0, true, true}, {time.Second, true, false}, {time.Second, false, true}} {
			role := &term{}
			if c.response {
				time.AfterFunc(time.Millisecond, func() { role.extensions.Add(1) })
			}
			if got := role.expired(time.Now().Add(-c.late), 0); got != c.expired {
				t.Errorf("%+v: expired is %v", c, got)
			}
		}
	})
}
