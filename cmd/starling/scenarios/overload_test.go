package scenarios

import (
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
)

func TestOperatorsSeeAnOverloadWhileItLasts(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 4}, func(t *testing.T, w world) {
		n := w.Node(1)
		want := func(level float64) {
			t.Helper()
			if got := n.Metrics()["starling_overlay_overload"]; got != level {
				t.Errorf("the gauge is %v, want %v", got, level)
			}
			for _, command := range []string{"status", "check"} {
				if out, _ := w.run(n, command); strings.Contains(out, "several members respond late") != (level > 0) {
					t.Errorf("at level %v, %s prints:\n%s", level, command, out)
				}
			}
		}
		delay := func(d time.Duration) {
			for _, other := range w.Except(n) {
				w.Delay(other, n, d)
			}
		}
		w.Sleep(10 * time.Second)
		want(0)
		delay(500 * time.Millisecond)
		w.Sleep(10 * time.Second)
		delay(nodetest.Latency)
		w.Sleep(2 * time.Second)
		want(2)
		w.Sleep(30 * time.Second)
		want(0)
	})
}
