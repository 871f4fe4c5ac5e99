package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// One node after another is replaced, while the first one calls all. The new ones know one seed, three, or all nodes.
func TestAReplacementCostsFewDialsAndMessages(t *testing.T) {
	quick.SkipHeavy(t)
	const nodes, replacements, calls = 30, 8, 8
	for _, contacts := range []int{1, 3, nodes} {
		t.Run(fmt.Sprint(contacts, " contacts"), func(t *testing.T) {
			forSeeds(t, 3, func(t *testing.T, seed uint64) {
				w := startSettled(t, seed, nodes)
				call := func(times int) {
					for range times {
						w.Nodes[0].Ask(protocol.Selector{}, 5*time.Second, 32, 0)
						w.Run(time.Second / 2)
					}
				}
				call(10)
				w.Report = NewReport()
				for i := range replacements {
					var addrs []string
					for _, at := range w.rng.Perm(contacts) {
						addrs = append(addrs, w.Running()[at].Addr())
					}
					w.Start(addrs...)
					call(calls / 2)
					w.Leave(w.Nodes[nodes-1-i])
					call(calls / 2)
				}
				messages := 0
				for kind, count := range w.Report.Messages {
					if kind != "ping" && kind != "pong" {
						messages += count
					}
				}
				messages = messages/replacements/nodes - 2*calls // a request and a reply for each call
				dials := w.Report.Dials[protocol.LinkOverlay.String()] / replacements
				t.Logf("seed %d: %d dials for peers, and %d messages for each node", seed, dials, messages)
				if dials > 24 || messages > 15 { // a single flood adds six messages
					t.Error("want at most 24 dials and 15 messages")
				}
				waitFor(t, w, 10*time.Second, w.Settled)
			})
		})
	}
}
