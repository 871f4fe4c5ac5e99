package instances

import (
	"testing"
	"time"
)

func TestAReadyPodThatIsDrainedIsNotAwaitedAsStarting(t *testing.T) {
	for _, isDrained := range []bool{false, true} {
		m := joined(0, alive(2, "b"))
		m.Entry.Draining = isDrained
		table := tableWith(records{pod(2, "b", Serving)}, m)

		expect(t, "starting", table.HasStarting(now, &Selector{}, time.Second), !isDrained)
	}
}
