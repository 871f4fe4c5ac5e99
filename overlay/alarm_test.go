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

func TestABusyLoopKeepsAnEarlierAlarmButNeverALaterOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		rings := make(chan time.Duration, 8)
		a := alarm{ring: func() { rings <- time.Since(began) }}
		for range busyChanges {
			a.set(began, began.Add(10*time.Millisecond))
			a.set(began, began.Add(sleepMax))
		}
		if first := <-rings; first != 10*time.Millisecond {
			t.Errorf("it rang after %v, want the earlier time", first)
		}
		a.set(time.Now(), began.Add(sleepMax))
		if second := <-rings; second != sleepMax {
			t.Errorf("it rang after %v, want %v", second, sleepMax)
		}
	})
}
