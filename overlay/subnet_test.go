package overlay

import (
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// inSubnetOf returns a machine that advertises a subnet, and a function that sets its interfaces.
func inSubnetOf(subnet string) (m *moving, set func(networks string)) {
	var local []netip.Prefix
	m = newMoving("")
	m.restrict(netip.MustParsePrefix(subnet), func() ([]netip.Prefix, error) { return local, nil })
	return m, func(networks string) {
		local = nil
		m.addrs = ""
		for text := range strings.FieldsSeq("127.0.0.1/8 ::1/128 " + networks) {
			local = append(local, netip.MustParsePrefix(text))
			m.addrs += " " + local[len(local)-1].Addr().String()
		}
	}
}

func TestASubnetFiltersTheChoiceOfAnAddress(t *testing.T) {
	for _, c := range []struct{ name, subnet, local, want string }{
		{"routes lead elsewhere", "10.2.3.4/16", "10.2.0.5/24 10.1.0.5/24", "10.2.0.5:7827"},
		{"the contacts decide", "10.0.0.0/8", "10.2.0.5/24 10.1.0.5/24 10.3.0.5/24", "10.1.0.5:7827"},
		{"a floating address", "10.1.0.0/24", "10.1.0.100/32 10.1.0.5/24", "10.1.0.5:7827"},
		{"only the floating address", "10.1.0.100/32", "10.1.0.100/32 10.1.0.5/24", "10.1.0.100:7827"},
		{"a VPN", "100.64.0.0/10", "100.64.0.7/32 10.1.0.5/24", "100.64.0.7:7827"},
		{"IPv6", "fd00::/8", "fd00::5/64 10.1.0.5/24", "[fd00::5]:7827"},
		{"loopback", "127.0.0.0/8", "10.1.0.5/24", "127.0.0.1:7827"},
		{"IPv6 loopback", "::1/128", "10.1.0.5/24", "[::1]:7827"},
		{"link-local", "169.254.0.0/16", "169.254.3.4/16 10.1.0.5/24", "169.254.3.4:7827"},
		{"none", "192.168.0.0/16", "10.1.0.5/24", ""},
	} {
		m, set := inSubnetOf(c.subnet)
		set(c.local)
		m.setContacts([]protocol.Contact{{Addrs: []string{"10.1.0.6:7827"}}})
		m.look()
		m.confirm(&net.TCPAddr{IP: net.IPv4(10, 1, 0, 100)})
		m.confirm(&net.TCPAddr{IP: net.IPv4(10, 1, 0, 5)})
		if got := m.look(); got != c.want {
			t.Errorf("%s: advertised %q, want %q", c.name, got, c.want)
		}
	}
}

func TestANodeWaitsForAnAddressInItsSubnetAndFollowsIt(t *testing.T) {
	m, set := inSubnetOf("10.8.0.0/24")
	o := &Overlay{addrs: m.advertiser}
	for _, step := range []struct{ vpn, want string }{
		{"", ""}, {"10.8.0.2/24", "10.8.0.2:7827"}, {"", "10.8.0.2:7827"}, {"10.8.0.3/24", "10.8.0.3:7827"},
	} {
		set(step.vpn + " 192.168.1.5/24")
		m.look()
		waits := true
		select {
		case <-m.found:
			waits = false
		default:
		}
		got := strings.Join(o.Advertised(), " ")
		if got != step.want || waits != (got == "") || (o.MissingAddress() != "") != (step.vpn == "") {
			t.Errorf("%+v: advertises %q, waits %v, reports %q", step, got, waits, o.MissingAddress())
		}
	}
}
