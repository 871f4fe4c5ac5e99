package explore

import (
	"testing"

	"github.com/starlingmesh/starling/internal/testing/quick"
)

// After the last event, the caller's side sees the same in a sequence and in its twin. A failure would be needless in
// the orderly twins. In the others, it would mean that neither `forget` nor DNS can retire a machine.
func TestOnlyTwinsAreExempt(t *testing.T) {
	quick.SkipHeavy(t)
	for k, pair := range map[kind]struct{ setup, events, twin string }{
		unannounced: {
			"seeds agent 4 1 0s seldom", "shutdown 0+1+2 15s, add new 6s",
			"shutdown 0+1+2 15s",
		},
		unheard: {
			"seeds agent 4 1 0s seldom", "side-kill 3 1s, reinstall 0+1+2 15s",
			"app-stop 3 1s, side-stop 3 1s, reinstall 0+1+2 15s",
		},
		returned: {
			"seeds agent 3 1 0s seldom", "app-stop 2 1s, side-stop 2 6s, app-start 2 6s",
			"app-stop 2 1s, side-stop 2 12s",
		},
		forgotten: {
			"seeds agent 3 1 0s seldom", "side-kill 2 6s, forget 2 6s",
			"side-kill 2 0s, app-kill 2 6s, forget 2 6s",
		},
		joining: {"seeds agent 3 1 0s seldom", "add new 100us", ""},
		dropped: {
			"dns agent 3 1 0s seldom", "power-off 2 1m20s, cut 2 0s, boot 2 2s",
			"power-off 2 1m22s",
		},
	} {
		t.Run(string(k), func(t *testing.T) {
			if found, _ := run(t, mustParse(t, pair.setup+":"+pair.events), false); found[k].calls == 0 {
				t.Errorf("the sequence has the findings %v", found)
			}
			if found, _ := run(t, mustParse(t, pair.setup+":"+pair.twin), false); found.worst(faults) != "" {
				t.Errorf("the twin has the findings %v", found)
			}
		})
	}
}
