package overlay

import (
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/base/memnet"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestNodesRunOnAnotherNetworkInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New(time.Millisecond)
		var hosts []*memnet.Host
		var nodes []*real
		for i, name := range []string{"a", "b", "c"} {
			addr := netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)})
			h, cfg := network.Host(addr), testConfig(t, name)
			cfg.Listen, cfg.Limits = addr.String()+":7000", Default().Limits
			cfg.Network = Network{Listen: h.Listen, Dial: h.Dial, AwaitResume: h.AwaitResume}
			n := startReal(t, cfg, "10.0.0.1:7000")
			defer n.stop()
			defer h.Kill()
			hosts, nodes = append(hosts, h), append(nodes, n)
		}
		a, b := nodes[0], nodes[1]
		a.awaitMembers(t, protocol.StatusAlive, 3)
		if got := fmt.Sprint(a.call(t, 1)); got != "[a replied b replied c replied]" {
			t.Errorf("results %s", got)
		}

		hosts[1].Pause()
		time.Sleep(30 * time.Second)
		a.awaitMembers(t, protocol.StatusDown, 1)
		if b.Healthy() == nil {
			t.Error("the event loop of a paused node runs")
		}
		hosts[1].Resume()
		a.awaitMembers(t, protocol.StatusAlive, 3)

		hosts[2].Kill()
		a.awaitMembers(t, protocol.StatusDown, 1)
	})
}
