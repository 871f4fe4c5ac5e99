package client

import (
	"testing"

	"pgregory.net/rapid"
)

// Too much credit would end the backpressure, and too little would stop all events at last.
func TestEachByteGetsItsCreditOnce(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var l ledger
		var a *account
		var waiting []int64
		var owed int64
		for _, step := range rapid.SliceOf(rapid.IntRange(-4, 4)).Draw(t, "steps") {
			var credit int64
			switch {
			case step > 0:
				a, credit, _ = l.queued("t", int64(step))
				waiting, owed = append(waiting, int64(step)), owed+int64(step)
			case step < -1 && len(waiting) > 0:
				credit, waiting = l.processed(a, waiting[0]), waiting[1:]
			default:
				for range hangLooks {
					got, _ := l.look(step < 0)
					credit += got
				}
			}
			if owed -= credit; credit < 0 || owed < 0 || owed > 0 && (len(waiting) == 0 || step == -1) {
				t.Fatalf("after the step %d with the credit %d, %d bytes are owed for the events %v", step, credit, owed, waiting)
			}
		}
	})
}
