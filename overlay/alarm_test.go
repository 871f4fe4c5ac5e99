package overlay

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestTheAlarmRingsOnlyAtTheLastTimeThatWasSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		rings := make(chan time.Duration, 8)
		a := alarm{ring: func() { rings <- time.Since(began) }}
		for _, after := range []time.Duration{time.Second, 10 * time.Millisecond, sleepMax, sleepMax} {
			a.set(began, began.Add(after))
		}
		got := []time.Duration{<-rings}
		select {
		case at := <-rings:
			got = append(got, at)
		case <-time.After(time.Minute):
		}
		if !slices.Equal(got, []time.Duration{sleepMax}) {
			t.Errorf("it rang after %v, want once after %v", got, sleepMax)
		}
	})
}
