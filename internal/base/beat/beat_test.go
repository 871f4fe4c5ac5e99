package beat

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPeriodsEndTogetherWheneverTheWaitBegins(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct{ origin, period, want time.Duration }{
		{origin: 0, period: time.Second, want: time.Second},
		{origin: -300 * ms, period: time.Second, want: 700 * ms},
		{origin: -300 * ms, period: 500 * ms, want: 200 * ms},
		{origin: -time.Hour - 300*ms, period: 5 * time.Second, want: 4700 * ms},
		{origin: 2300 * ms, period: time.Second, want: 300 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			ctx := With(t.Context(), began.Add(c.origin))
			for _, want := range []time.Duration{c.want, c.want + c.period} {
				if got := (<-Next(ctx, c.period)).Sub(began); got != want {
					t.Errorf("%+v: the period ended after %v, want %v", c, got, want)
				}
				time.Sleep(7 * ms) // the work does not shift the next period
			}
		})
	}
}

func TestWithoutAnOriginThePeriodBeginsNow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		if got := (<-Next(t.Context(), time.Second)).Sub(began); got != time.Second {
			t.Errorf("the period ended after %v", got)
		}
	})
}
