package forward

import (
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestARouteToSelfFollowsTheAddressOfTheMachine(t *testing.T) {
	var addrs []net.Addr
	interfaceAddrs = func() ([]net.Addr, error) { return addrs, nil }
	defer func() { interfaceAddrs = net.InterfaceAddrs }()
	synctest.Test(t, func(t *testing.T) {
		e, err := newEndpoint(Route{URL: "http://self:81/", HealthURL: "http://self:82/"})
		if err != nil {
			t.Fatal(err)
		}
		var s server
		s.endpoint.Store(e)

		// Callers can excuse a closed port, but must not excuse this.
		_, err = s.currentEndpoint().connect(t.Context(), nil)
		if !errors.Is(err, errNoAddress) || notConnected(e, err).Code != protocol.CodeRouteFailed {
			t.Errorf("want a failure without an address, got %v", err)
		}

		for _, ip := range []string{"192.0.2.7", "192.0.2.8"} {
			addrs = []net.Addr{&net.IPNet{IP: net.ParseIP(ip), Mask: net.CIDRMask(24, 32)}}
			time.Sleep(addressesFor)
			e = s.currentEndpoint()
			_, head, _ := e.appendHead(nil, nil, "", 0)
			if e.address != ip+":81" || e.health.address != ip+":82" || !strings.Contains(string(head), ip) {
				t.Errorf("want %s in %s, %s and %q", ip, e.address, e.health.address, head)
			}
		}
		time.Sleep(addressesFor)
		if s.currentEndpoint() != e {
			t.Error("the route has lost its connections, although the address is the same")
		}
	})
}
