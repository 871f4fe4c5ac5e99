package deadline

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	_ "github.com/starlingmesh/starling/internal/testing/quick" // -short is the default
)

// The queue is compared with a list of deadlines that is searched each time.
func TestTimersReturnInTheOrderOfTheirDeadlines(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var q Queue[int]
		start := time.Unix(0, 0)
		at := make([]time.Time, 20) // zero: not in the queue
		timers := make([]Timer[int], len(at))
		for i := range timers {
			timers[i].Owner = i
		}
		first := func() time.Time { return Earliest(at...) }
		for range rapid.IntRange(1, 80).Draw(t, "steps") {
			i := rapid.IntRange(0, len(at)-1).Draw(t, "timer")
			when := start.Add(time.Duration(rapid.IntRange(0, 30).Draw(t, "when")) * time.Second)
			switch rapid.IntRange(0, 3).Draw(t, "what") {
			case 0:
				q.Set(&timers[i], time.Time{})
				at[i] = time.Time{}
			case 1:
				a := q.Due(when)
				due := !first().IsZero() && !first().After(when)
				if (a != nil) != due || a != nil && !at[a.Owner].Equal(first()) {
					t.Fatalf("Due(%v) returned %v; the earliest deadline is %v", when, a, first())
				}
				if a != nil {
					at[a.Owner] = time.Time{}
				}
			default:
				q.Set(&timers[i], when)
				at[i] = when
			}
			queued := len(slices.DeleteFunc(slices.Clone(at), time.Time.IsZero))
			if !q.First().Equal(first()) || q.Len() != queued {
				t.Fatalf("%d timers, the first at %v; want the first at %v and %d timers", q.Len(), q.First(), first(), queued)
			}
		}
	})
}
