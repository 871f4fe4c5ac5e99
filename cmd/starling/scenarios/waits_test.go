package scenarios

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/client"
)

func TestACallSaysThatItHasWaitedForASidecarThatRestarts(t *testing.T) {
	quick.SkipHeavy(t)
	withCaches(t, func(t *testing.T, c *caches) {
		restart := func() {
			c.Node(2).Stop()
			c.Go(func() {
				<-time.After(2 * time.Second)
				c.Node(2).Start()
			})
		}
		const reason = "s for node-2: its sidecar restarts"
		restart()
		said := c.must(c.Node(1), "multicall purge")
		wantWords(t, "the output", said, "waited 2.", reason+"\n3 of 3 replied")
		if strings.Contains(said, "terminating") {
			t.Errorf("the sidecar has returned: %s", said)
		}
		c.Sleep(time.Minute)
		restart()
		results, err := c.Node(1).Client().Multicall(t.Context(), "purge", client.Text(""))
		check(t, err)
		wantWords(t, "the results", fmt.Sprint(results.Waits), reason)
		c.Sleep(time.Minute)
		restart()
		_, text := c.send(c.Node(1), "PURGE /all/purge/page", "Host: localhost\n", "")
		wantWords(t, "the response", strings.ReplaceAll(text, " ", ""), `"reason":"restart"`, `"instance":"node-2"`)
		c.Sleep(spread)
		wantWords(t, "the log", c.Node(1).Log(), `waits="waited 2.`, reason)
	})
}

func TestAGatewaySaysWhatElseItHasWaitedFor(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, noKeys, func(t *testing.T, s *shop) {
		s.stopTogether(s.Nodes()...)
		s.Partition(s.caches[2])
		each(s.gateways, (*nodetest.Node).Start)
		s.Go(func() {
			<-time.After(time.Second)
			each(s.caches[:2], (*nodetest.Node).Start)
		})
		_, text := s.purge("1?starling-output=table")
		wantWords(t, "the response", text, "s for the routes", "s for the members", "s for 10.0.0.3:7827: discovery lists it")
	})
}

func TestAFailedResultSaysWhatWillMakeUpForIt(t *testing.T) {
	quick.SkipHeavy(t)
	for _, c := range []struct {
		route         func(*nodetest.Node) string
		command, want string
	}{
		{withRepeat, "multicall purge --serving purge", "the request is kept, and will be repeated on node-3"},
		{withRepeat, "multicall purge --serving purge --stream", "will be repeated on node-3"},
		{withRepeat, "multicall purge --serving purge --batch 1", "a recovery will make up for the call on node-3"},
		{noKeys, "multicall purge --serving purge", "a recovery will make up for the call on node-3"},
		{noKeys, "multicall flush --serving flush", ""},
		{withRepeat, "multicall purge --serving purge --verb GET", ""}, // all others refuse it
	} {
		inShop(t, c.route, func(t *testing.T, s *shop) {
			s.caches[2].Kill()
			s.Sleep(hangIsDown)
			said, _ := s.run(s.gateways[0], c.command)
			if !strings.Contains(said, c.want) || strings.Contains(said, " will ") != (c.want != "") {
				t.Errorf("%s: want %q in: %s", c.command, c.want, said)
			}
		})
	}
}

func TestTheManualHasEachWait(t *testing.T) {
	page, err := os.ReadFile("../../../docs/troubleshooting.md")
	check(t, err)
	for reason := range api.WaitTexts {
		wantWords(t, "docs/troubleshooting.md", string(page), fmt.Sprintf("| `%s` |", reason))
	}
}
