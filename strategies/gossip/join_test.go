package gossip

import (
	"io"
	"net/netip"
	"strings"
	"testing"
)

func TestANodeTakesOnlyTheAddressesOnWhichItListensForItself(t *testing.T) {
	for _, c := range []struct {
		bound, join string
		isSelf      bool
	}{
		{"127.0.0.2:7946", "127.0.0.1:7946", false},
		{"127.0.0.1:7946", "127.0.0.2:7946", false},
		{"127.0.0.2:7946", "127.0.0.2:7946", true},
		{"127.0.0.1:7946", "[::1]:7946", true}, // localhost has both
		{"[::]:7946", "127.0.1.1:7946", true},  // the host name on Debian
		{"[::]:7947", "127.0.0.1:7946", false},
		{"[::]:7946", "203.0.113.77:7946", false},
	} {
		if got := standsFor(netip.MustParseAddrPort(c.join), netip.MustParseAddrPort(c.bound)); got != c.isSelf {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestAMistakeInJoinNamesTheGossipPort(t *testing.T) {
	c := Default()
	c.Join = []string{"cart-0"}
	for _, text := range []string{c.Validate().Error(), explain(io.EOF)} {
		if !strings.Contains(text, "7946") || strings.Contains(text, "7827") {
			t.Error(text)
		}
	}
}
