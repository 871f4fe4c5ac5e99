package overlay

import (
	"net/netip"
	"testing"

	"github.com/starlingmesh/starling/overlay/internal/link"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestClientsFromOneAddressCanUseHalfOfTheLinks(t *testing.T) {
	table := table{max: 10, links: map[protocol.LinkID]*link.Link{}, shown: map[protocol.LinkID]credentials{}}
	last := protocol.LinkID(0)
	add := func(addr string, server bool) bool {
		last++
		return table.add(&link.Link{ID: last}, credentials{addr: netip.MustParseAddr(addr), server: server})
	}
	accepted := 0
	for range 20 {
		if add("10.6.6.6", false) {
			accepted++
		}
	}
	if accepted != 5 || !add("10.6.6.6", true) || !add("10.0.0.1", false) || add("::ffff:10.6.6.6", false) {
		t.Errorf("%d links from one address, want 5; links to it, and from others, are accepted", accepted)
	}
}
