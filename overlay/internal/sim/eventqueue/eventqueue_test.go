package eventqueue

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestEventsRunInTheOrderOfTheirTimes(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 1))
		var q Queue
		type event struct {
			at  time.Time
			seq int
		}
		var ran []event
		begin := time.Unix(0, 0)
		clock, added := begin, 0
		var add func()
		add = func() {
			added++
			e := event{clock.Add(time.Duration(rng.IntN(50))), added}
			q.Add(e.at, func() {
				if !clock.Equal(e.at) {
					t.Errorf("an event for %v ran at %v", e.at, clock)
				}
				ran = append(ran, e)
				for range rng.IntN(3) {
					if added < 3000 {
						add()
					}
				}
			})
		}
		for range 100 {
			add()
		}
		q.Run(&clock, begin.Add(time.Hour))
		if len(ran) != added || !q.Next().IsZero() {
			t.Fatalf("seed %d: %d of %d events ran", seed, len(ran), added)
		}
		if !slices.IsSortedFunc(ran, func(a, b event) int {
			if c := a.at.Compare(b.at); c != 0 {
				return c
			}
			return a.seq - b.seq
		}) {
			t.Fatalf("seed %d: events ran in the wrong order", seed)
		}
	}
}
