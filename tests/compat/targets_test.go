package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A call lists its targets only when it is forwarded. A relay of either version must then pass it to the remaining
// target, and no other node may run it.
func TestACallForSomeNodesRunsOnlyThereInAMixedCluster(t *testing.T) {
	begin(t)
	for name, order := range map[string][2]version{"old calls": {old, current}, "new calls": {current, old}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			caller := order[0].start(t, "a", nil)
			receivers := map[string]*sidecar{}
			for name, v := range map[string]version{"b": order[1], "c": order[1], "d": order[0], "other": order[1]} {
				s := v.start(t, name, caller.joining())
				s.background(t, "handle", "note", "--", "tee", "-a", write(t, s.dir, "runs", ""))
				receivers[name] = s
			}
			caller.do(t, "await 4 --serving note --timeout 1m")
			const calls = "12345678"
			for n, payload := range calls {
				if n == len(calls)/2 { // by now, the caller is a frequent one
					receivers["d"].cut(t, "a")
				}
				caller.do(t, fmt.Sprintf("multicall note %c --node b --node c --node d --timeout 1m", payload))
			}
			for name, want := range map[string]string{"b": calls, "c": calls, "d": calls, "other": ""} {
				runs := must(os.ReadFile(filepath.Join(receivers[name].dir, "runs")))(t)
				if got := strings.TrimSpace(string(runs)); got != want {
					t.Errorf("%s has run %q, want %q", name, got, want)
				}
			}
		})
	}
}
