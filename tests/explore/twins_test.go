package explore

import (
	"slices"
	"testing"

	"github.com/starlingmesh/starling/internal/testing/quick"
)

// A twins has a sequence with an exempt false success, and a harmless one that looks the same to the caller.
type twins struct {
	situation    string
	kind         kind
	setup        string
	events, twin string
}

var allTwins = []twins{
	{
		"a new machine reaches no seed", unannounced, "seeds agent 4 1 0s seldom",
		"shutdown 0+1+2 15s, add new 6s", "shutdown 0+1+2 15s",
	},
	{
		"a sidecar is killed before its application has served", unannounced, "seeds agent 3 1 8s seldom",
		"add new 2s, side-kill new 1s, shutdown 0+1+2 1s, boot 0+1+2 30s",
		"add new 2s, side-kill new 0s, app-kill new 1s, shutdown 0+1+2 1s, boot 0+1+2 30s",
	},
	{
		"all disks that knew a machine are lost", unheard, "seeds agent 4 1 0s seldom",
		"side-kill 3 1s, reinstall 0+1+2 15s", "app-stop 3 1s, side-stop 3 1s, reinstall 0+1+2 15s",
	},
	{
		"no reachable node has met a silent seed", unheard, "seeds agent 3 1 0s seldom",
		"side-kill 0 1s, reinstall rest 15s", "side-kill 0 0s, app-kill 0 1s, reinstall rest 15s",
	},
	{
		"an application starts after an announced end", returned, "seeds agent 3 1 0s seldom",
		"app-stop 2 1s, side-stop 2 6s, app-start 2 6s", "app-stop 2 1s, side-stop 2 12s",
	},
	{
		"a drained machine gets users again", returned, "seeds agent 3 1 0s seldom",
		"drain 2 1s, side-stop 2 6s, undrain 2 6s", "drain 2 1s, side-stop 2 6s, app-stop 2 6s",
	},
	{
		"a selector skips an application that has stopped", returned, "seeds agent 3 1 0s seldom select-serving",
		"app-stop 2 2s, side-kill 2 6s, app-start 2 6s", "app-stop 2 2s, side-kill 2 12s",
	},
	{
		"an operator forgets a machine that serves", forgotten, "seeds agent 3 1 0s seldom",
		"side-kill 2 6s, forget 2 6s", "side-kill 2 0s, app-kill 2 6s, forget 2 6s",
	},
	{
		"a machine boots after DNS has dropped it", dropped, "dns agent 3 1 0s seldom",
		"power-off 2 1m20s, cut 2 0s, boot 2 2s", "power-off 2 1m22s",
	},
	{
		"a forgotten machine writes", staleByLimit, "seeds agent 3 1 0s seldom select-serving cache",
		"side-kill 2 6s, forget 2 40s", "side-kill 2 0s, app-kill 2 6s, forget 2 40s",
	},
	{"a machine joins", joining, "seeds agent 3 1 0s seldom", "add new 100us", ""},
	{
		"a cut ends between two attempts to connect", joining, "seeds agent 3 1 0s often",
		"shutdown 2 1s, cut 2 0s, boot 2 40s, heal 2 2s", "shutdown 2 43s",
	},
	{
		"an application registers", joining, "seeds agent 3 1 0s seldom select-group",
		"app-stop 2 6s, app-start 2 100us", "app-stop 2 6s",
	},
}

// After the last event, the caller's side sees the same in a sequence and in its twin, whose calls must succeed. A
// failure would be needless in the orderly twins. In the others, it would mean that nothing can retire a machine.
func TestOnlyTwinsAreExempt(t *testing.T) {
	quick.SkipHeavy(t)
	for _, pair := range allTwins {
		t.Run(pair.situation, func(t *testing.T) {
			t.Parallel()
			found, _ := run(t, mustParse(t, pair.setup+":"+pair.events), false)
			if found[pair.kind].calls == 0 || found.worst(faults) != "" {
				t.Errorf("want the finding %s and no fault in the sequence, got %v", pair.kind, found)
			}
			found, twin := run(t, mustParse(t, pair.setup+":"+pair.twin), false)
			if found.worst(faults) != "" {
				t.Errorf("want no fault in the twin, got %v", found)
			}
			hasFailed := func(c *call) bool { return !c.hasSucceeded() }
			if len(twin.last) == 0 || slices.ContainsFunc(twin.last, hasFailed) {
				t.Errorf("want the last calls of the twin to succeed, got %v", twin.last)
			}
		})
	}
	for _, k := range exempt {
		if !slices.ContainsFunc(allTwins, func(pair twins) bool { return pair.kind == k }) {
			t.Errorf("the exemption %s has no twins", k)
		}
	}
}
