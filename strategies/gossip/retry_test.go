package gossip

import (
	"net/netip"
	"slices"
	"testing"
	"time"
)

func TestANewNodeRetriesEachUnansweredAddressForAMinute(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		// Another new node responds. One address refuses connections, and two drop them.
		n.create(1)
		n.silent = map[string]bool{"4": true, "5": true}
		m := n.start(2, joining(1, 2, 3, 4, 5))
		pass(5 * time.Second)

		for range 11 {
			m.take(&m.dials)
			pass(5 * time.Second)
			dials := m.take(&m.dials)
			for _, number := range []string{"3", "4", "5"} {
				if !slices.Contains(dials, number) {
					t.Errorf("in five seconds of the first minute, it has contacted %q, but not %s", dials, number)
				}
			}
		}

		m.take(&m.dials)
		pass(10 * time.Minute)
		m.wantDials("later, before rejoin_every", "")
	})
}

func TestANewNodeFindsANameThatResolvesLate(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		n.create(1)
		m := n.start(2, joining(1, 0))
		pass(30 * time.Second)

		n.create(3)
		n.name(3)
		pass(5 * time.Second)

		if !liveAddrs(m.serf.Members())[at(3)] {
			t.Error("it has not joined the node behind the name")
		}
	})
}

func TestANewNodeDoesNotRetryAnAddressThatHasResponded(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *network) {
		seed := n.create(1)
		n.mu.Lock()
		n.up[at(9).String()] = seed // as behind NAT
		n.names[seedName] = []netip.AddrPort{at(9)}
		n.mu.Unlock()
		m := n.start(2, joining(0))
		pass(10 * time.Second)
		m.take(&m.dials)

		pass(startPhase)

		m.wantDials("after its response", "")
	})
}
