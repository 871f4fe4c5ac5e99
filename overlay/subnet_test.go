package overlay

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

func TestASubnetMustHaveExactlyOneAddressOfTheMachine(t *testing.T) {
	var local []netip.Addr
	for _, a := range []string{"127.0.0.1", "10.1.0.5", "10.2.0.5", "10.2.0.5", "fd00::5"} {
		local = append(local, netip.MustParseAddr(a))
	}
	for subnet, want := range map[string]string{
		"10.1.0.0/16":    "10.1.0.5 <nil>",
		"10.2.3.4/16":    "10.2.0.5 <nil>",
		"fd00::/8":       "fd00::5 <nil>",
		"10.0.0.0/8":     "several addresses in the subnet 10.0.0.0/8: [10.1.0.5 10.2.0.5]",
		"192.168.0.0/16": "no address in the subnet 192.168.0.0/16; it listens on [127.0.0.1 10.1.0.5",
	} {
		if got := fmt.Sprint(onlyAddressIn(netip.MustParsePrefix(subnet), local)); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", subnet, got, want)
		}
	}
}
