package restart_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/extras/recovery"
	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/rpc"
)

func TestTheDurationsFitEachOther(t *testing.T) {
	const gracePeriod = 30 * time.Second // the default of Kubernetes and ECS
	timeout := config.Default().ShutdownTimeout
	awaited := restart.Notice + restart.Return
	withLeader := restart.Notice + restart.LeaderPatience + restart.Start
	for why, c := range map[string]struct{ short, long time.Duration }{
		"a call with the default timeout outlasts a restart":  {awaited, rpc.Patience(rpc.DefaultTimeout)},
		"also if a leader delays the stop":                    {withLeader, rpc.DefaultTimeout},
		"writes fail before the stop gives up on their work":  {restart.LeaderPatience, timeout},
		"open calls leave time to notify the members":         {restart.ResultsMin, restart.Notify},
		"an application that reconnects is no new process":    {restart.Reconnect, restart.Arrival},
		"a stop with the default timeout ends before SIGKILL": {restart.LongestStop(timeout), gracePeriod},
		"a call is held well within a second":                 {rpc.SlowAfter, time.Second},
		"requests are kept until a lost instance is down":     {restart.DownWithin, recovery.KeptFor},
		"a repetition has time for a further attempt":         {2 * rpc.DefaultTimeout, recovery.DeliverWithin},
	} {
		if c.short >= c.long {
			t.Errorf("%s: %v is not less than %v", why, c.short, c.long)
		}
	}
}

// The libraries for Python and Node, and the manual, cannot import the constants.
func TestOtherFilesHaveTheSameDurations(t *testing.T) {
	longest := restart.LongestStop(config.Default().ShutdownTimeout)
	for path, texts := range map[string][]string{
		"clients/python/src/starlingmesh/_calls.py": {fmt.Sprintf("most: float = %v)", restart.RetryMax.Seconds())},
		"clients/node/src/waiting.ts":               {fmt.Sprintf("most = %d)", restart.RetryMax.Milliseconds())},
		"docs/reference/sidecar.md": {
			fmt.Sprintf("The longest stop takes %v s", longest.Seconds()),
			fmt.Sprintf("(at most %v s)", restart.Notice.Seconds()),
			fmt.Sprintf("until %v s after this one has left", restart.Return.Seconds()),
			fmt.Sprintf("within %v s", restart.Start.Seconds()),
		},
	} {
		content, err := os.ReadFile("../../../" + path)
		if err != nil {
			t.Fatal(err)
		}
		for _, text := range texts {
			if !strings.Contains(string(content), text) {
				t.Errorf("%s lacks %q", path, text)
			}
		}
	}
}
