package scenarios

import (
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A deployment leaves sidecars and members behind that serve no users.

func TestTheIdleHalfOfABlueGreenDeploymentIsExcusedOnlyForCallsThatRequireServing(t *testing.T) {
	list := []string{"10.0.0.1:7827", "10.0.0.2:7827"}
	o := nodetest.Options{Nodes: 2, ConfigOf: func(n *nodetest.Node) string {
		return strings.Replace(listInFile(n, list...), "1h", "1s", 1)
	}}
	inCluster(t, o, func(_ *testing.T, w world) {
		const serving = "multicall demo.echo --require serving"
		w.Sleep(10 * time.Second)
		w.Node(2).App().Kill()
		w.Sleep(10 * time.Second)
		w.wantRun(serving, false, "no_handler")

		list = list[:1]
		listInFile(w.Node(1), list...)
		w.Sleep(3 * spread)
		w.wantRun(serving, true, "does not count")
		w.wantRun("multicall demo.echo", false, "starling drain")

		w.Node(1).Restart() // its next sidecar has never seen the address
		w.Sleep(10 * time.Second)
		w.wantRun(serving, true, "does not count")

		w.must(w.Node(2), "drain")
		w.wantRun("multicall demo.echo", true)
	})
}

func TestASidecarThatHasStoppedFirstStaysEndedAfterTheListHasDroppedIt(t *testing.T) {
	list := []string{"10.0.0.1:7827", "10.0.0.2:7827"}
	o := nodetest.Options{Nodes: 2, ConfigOf: func(n *nodetest.Node) string {
		return strings.Replace(listInFile(n, list...), "1h", "1s", 1)
	}}
	inCluster(t, o, func(_ *testing.T, w world) {
		w.Sleep(spread)
		w.Node(2).Restart() // it is younger than the caller
		w.Sleep(2 * time.Minute)
		w.Node(2).Stop()
		listInFile(w.Node(1), list[0])
		w.Sleep(5 * spread)
		for range 20 {
			w.wantRun("multicall demo.echo", true)
			w.Sleep(4 * spread)
		}
	})
}

func TestADrainedRouteCountsOnlyWhileItsPortIsOpen(t *testing.T) {
	withRoutes(t, "", func(_ *testing.T, w world, start func() func(), _ *atomic.Int32) {
		w.wantRun("multicall work", false, "starling drain")
		w.must(w.Node(2), "drain")
		w.wantRun("multicall work", true, "does not count")
		start()
		w.wantRun("multicall work", false, "rejected")
	})
}

func TestANewNameTakesThePlaceOfAKilledSidecarAtItsAddressWithoutAList(t *testing.T) {
	inCluster(t, withSeed(3, new(string)), func(_ *testing.T, w world) {
		old := w.Node(3)
		old.App().Kill()
		old.Kill()
		w.Sleep(spread)
		w.wantRun("multicall demo.echo", false, "starling forget node-3")

		w.AddAt("successor", netip.MustParseAddrPort(old.Address()).Addr()).Start()
		w.Sleep(3 * spread)
		w.wantRun("multicall demo.echo", true, "successor")
	})
}

func TestAKilledSidecarThatNeverServedLeavesNothingOnlyIfItsCommandEndsWithIt(t *testing.T) {
	for _, isRun := range []bool{true, false} {
		o := withSeed(2, new(string))
		o.NoApps = true
		inCluster(t, o, func(_ *testing.T, w world) {
			connectApp(w.Node(1))
			connectApp(w.Node(2))
			job := w.Add("job")
			job.Start()
			if sidecar, _ := job.Process(); isRun {
				sidecar.RunsApplication()
			}
			w.Sleep(3 * spread)
			job.Kill()
			w.Sleep(protocol.RecentlyDown + 5*spread)
			w.wantRun("multicall demo.echo", isRun)
		})
	}
}
