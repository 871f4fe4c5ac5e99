package overlay

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func ips(list string) (all []netip.Addr) {
	for a := range strings.FieldsSeq(list) {
		all = append(all, netip.MustParseAddr(a))
	}
	return all
}

func TestTheAdvertisedAddressHadAConnectionWithAnotherNode(t *testing.T) {
	for _, c := range []struct {
		name                                    string
		here, confirmed, contacts, defaultRoute string
		v4                                      bool
		want                                    string
	}{
		{name: "one interface", here: "127.0.0.1 10.0.0.5", contacts: "10.0.0.5", defaultRoute: "10.0.0.5", want: "10.0.0.5"},
		{name: "virtual machines that share their first address", here: "127.0.0.1 10.0.2.15 192.168.56.11", contacts: "192.168.56.11", defaultRoute: "10.0.2.15", want: "192.168.56.11"},
		{name: "docker0 before eth0", here: "127.0.0.1 172.17.0.1 10.0.0.5", contacts: "10.0.0.5 10.0.0.5", defaultRoute: "10.0.0.5", want: "10.0.0.5"},
		{name: "docker0 before eth0, without contacts", here: "127.0.0.1 172.17.0.1 10.0.0.5", defaultRoute: "10.0.0.5", want: "10.0.0.5"},
		{name: "a container on this machine connected first", here: "127.0.0.1 172.17.0.1 10.0.0.5", confirmed: "172.17.0.1 10.0.0.5", defaultRoute: "10.0.0.5", want: "10.0.0.5 172.17.0.1"},
		{name: "a connection says more than routes", here: "127.0.0.1 10.0.2.15 192.168.56.11", confirmed: "192.168.56.11", contacts: "10.0.2.15", defaultRoute: "10.0.2.15", want: "192.168.56.11"},
		{name: "contacts in two networks", here: "127.0.0.1 10.1.0.5 10.2.0.5", contacts: "10.1.0.5 10.2.0.5 10.2.0.5", defaultRoute: "10.9.0.1", want: "10.2.0.5 10.1.0.5"},
		{name: "contacts over IPv6", here: "127.0.0.1 ::1 10.0.0.5 fd00::5 fe80::5", contacts: "fd00::5 fe80::5", defaultRoute: "10.0.0.5 fd00::5", want: "fd00::5"},
		{name: "without contacts IPv4 comes first", here: "127.0.0.1 ::1 fd00::5 10.0.0.5", defaultRoute: "fd00::5 10.0.0.5", want: "10.0.0.5"},
		{name: "a listener for IPv4 only", here: "127.0.0.1 fd00::5 10.0.0.5", contacts: "fd00::5", defaultRoute: "fd00::5 10.0.0.5", v4: true, want: "10.0.0.5"},
		{name: "all nodes on one machine", here: "127.0.0.1 10.0.0.5", confirmed: "127.0.0.1", contacts: "127.0.0.1", defaultRoute: "10.0.0.5", want: "10.0.0.5"},
		{name: "no default route", here: "127.0.0.1 10.0.0.5 10.1.0.5", want: "10.0.0.5"},
		{name: "no network", here: "127.0.0.1 ::1", contacts: "127.0.0.1", want: "127.0.0.1"},
		{name: "no network and no IPv4", here: "::1", want: "::1"},
		{name: "an address that has just gone", here: "127.0.0.1 10.0.0.9", confirmed: "10.0.0.5", defaultRoute: "10.0.0.9", want: "10.0.0.9"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := machineAddrs{local: ips(c.here), confirmed: ips(c.confirmed), contacts: ips(c.contacts), defaultRoute: ips(c.defaultRoute), v4: c.v4}
			if got := strings.Trim(fmt.Sprint(w.best()), "[]"); got != c.want {
				t.Errorf("advertises %s, want %s", got, c.want)
			}
		})
	}
}

// moving is a machine with addresses that the test changes.
type moving struct {
	*advertiser
	addrs string
	err   error
	moves []string
}

func newMoving(addrs string) *moving {
	m := &moving{advertiser: newAdvertiser(7827, false), addrs: addrs}
	m.here = func() ([]netip.Addr, error) { return ips(m.addrs), m.err }
	m.route = func(to string) (netip.Addr, bool) { // by the first two numbers, or else by the last interface
		all, dst := ips(m.addrs), netip.MustParseAddrPort(to).Addr()
		for _, a := range all {
			if p, _ := a.Prefix(16); p.Contains(dst) {
				return a, true
			}
		}
		return all[len(all)-1], true
	}
	return m
}

func (m *moving) look() string {
	m.update(func(addrs []string) { m.moves = append(m.moves, strings.Join(addrs, " ")) })
	return strings.Join(m.moves, ", ")
}

func TestTheAdvertisedAddressFollowsTheMachine(t *testing.T) {
	m := newMoving("127.0.0.1 10.0.2.15")
	want := func(moves string) {
		t.Helper()
		if got := m.look(); got != moves {
			t.Fatalf("advertised %s, want %s", got, moves)
		}
		m.moves = nil
	}
	want("10.0.2.15:7827")
	m.addrs = "127.0.0.1 192.168.56.11 10.0.2.15"
	want("") // another interface changes nothing while no node is known there
	m.setContacts([]protocol.Contact{{Addrs: []string{"node-1.example:7827", "192.168.56.12:7827"}}})
	want("192.168.56.11:7827")
	if !m.confirm(&net.TCPAddr{IP: net.IPv4(192, 168, 56, 11), Port: 7827}) || m.confirm(&net.TCPAddr{IP: net.IPv4(192, 168, 56, 11), Port: 40000}) {
		t.Error("only the first connection at an address is news")
	}
	want("")
	m.err = errors.New("too many open files")
	m.addrs = ""
	want("") // interfaces that cannot be read have not gone
	m.err, m.addrs = nil, "127.0.0.1 192.168.56.77 10.0.2.15"
	want("192.168.56.77:7827") // a new lease
	m.addrs = "127.0.0.1 172.20.0.4"
	want("172.20.0.4:7827") // another network
}

func TestAnAddressInTheConfigurationIsNotChanged(t *testing.T) {
	listening := &net.TCPAddr{IP: net.IPv6unspecified, Port: 7827}
	for _, c := range []struct {
		advertise []string
		listen    net.IP
		want      string // empty: it follows the machine
	}{
		{[]string{"198.51.100.7:0", "node-1.example:17827"}, net.IPv6unspecified, "198.51.100.7:7827 node-1.example:17827"},
		{nil, net.IPv4(10, 0, 0, 5), "10.0.0.5:7827"},
		{nil, net.IPv6unspecified, ""},
		{[]string{":17827"}, net.IPv6unspecified, ""},
		{[]string{"0.0.0.0:17827"}, net.IPv4zero, ""},
	} {
		listening.IP = c.listen
		cfg := Config{Advertise: c.advertise}
		l, err := cfg.advertiser(listening)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(l.current, " "); got != c.want || l.fixed != (c.want != "") {
			t.Errorf("advertise %q, listen on %v: got %q, fixed %t, want %q", c.advertise, c.listen, got, l.fixed, c.want)
		}
		if c.want == "" && len(c.advertise) > 0 && l.port != 17827 {
			t.Errorf("advertise %q: port %d", c.advertise, l.port)
		}
	}
}

func TestNewContactsNeedNoUpdateOnceAnAddressIsConfirmed(t *testing.T) {
	m := newMoving("127.0.0.1 10.0.2.15")
	m.confirm(&net.TCPAddr{IP: net.IPv4(10, 0, 2, 15), Port: 7827})
	m.look()
	if m.setContacts([]protocol.Contact{{Addrs: []string{"10.0.2.16:7827"}}}) {
		t.Error("the routes are looked up again")
	}
}
