package overlay

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/starlingmesh/starling/internal/base/beat"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// machineAddrs has the facts from which a node chooses the addresses that it advertises. Addresses that no interface
// has are ignored.
type machineAddrs struct {
	local        []netip.Addr // addresses of the interfaces that are up
	confirmed    []netip.Addr // this side's addresses of connections with other nodes
	seeds        []netip.Addr // the source address of packets to each address of Overlay.Toward
	contacts     []netip.Addr // the source address of packets to each contact
	defaultRoute []netip.Addr // the source address of packets to the internet
	v4           bool         // the listener takes IPv4 only
	subnet       netip.Prefix // if it is valid, local has only addresses in it
}

// best returns the addresses to advertise, the preferred one first. These are the addresses that had a connection with
// another node, or else the source addresses of packets to seeds, or to contacts. The one that is used for most
// contacts comes first. Without contacts, it is one address: that of the default route, or the first global one.
// Only a subnet can leave none.
func (w machineAddrs) best() []netip.Addr {
	used := map[netip.Addr]int{}
	for _, a := range append(w.defaultRoute, w.contacts...) {
		used[a]++
	}
	for _, list := range [][]netip.Addr{w.confirmed, w.seeds, w.contacts} {
		if good := w.usable(list); len(good) > 0 {
			slices.SortStableFunc(good, func(a, b netip.Addr) int { return used[b] - used[a] })
			return good[:min(len(good), protocol.MaxAddrs)]
		}
	}
	for _, list := range [][]netip.Addr{w.defaultRoute, w.local} {
		good := w.usable(list)
		if i := slices.IndexFunc(good, netip.Addr.Is4); i > 0 {
			good = good[i:]
		}
		if len(good) > 0 {
			return good[:1]
		}
	}
	if w.subnet.IsValid() {
		if base := w.subnet.Addr(); base.IsLoopback() || base.IsLinkLocalUnicast() { // the user wants such an address
			return w.local[:min(len(w.local), 1)]
		}
		return nil
	}
	if !w.v4 && len(w.local) > 0 && !slices.ContainsFunc(w.local, netip.Addr.Is4) {
		return []netip.Addr{netip.IPv6Loopback()}
	}
	return []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1})}
}

// usable returns the addresses of a list to which other machines can connect, without duplicates.
func (w machineAddrs) usable(list []netip.Addr) []netip.Addr {
	var good []netip.Addr
	for _, a := range list {
		if a.IsGlobalUnicast() && (a.Is4() || !w.v4) && slices.Contains(w.local, a) && !slices.Contains(good, a) {
			good = append(good, a)
		}
	}
	return good
}

// An advertiser keeps the advertised addresses up to date, unless the configuration sets them.
type advertiser struct {
	fixed bool
	port  uint16
	v4    bool
	here  func() ([]netip.Addr, error)       // returns the addresses of interfaces that are up; tests replace it
	route func(to string) (netip.Addr, bool) // returns the source address of packets to host:port; tests replace it

	subnet netip.Prefix  // see restrict
	found  chan struct{} // closed with the first address in subnet; nil without a subnet

	mu        sync.Mutex   // guards the rest; held while changed is called, so that changes keep their order
	seen      []netip.Addr // the result of here in the last update
	confirmed []netip.Addr
	seeds     []string
	contacts  []string
	changed   bool // confirmed, seeds or contacts have changed since the last update
	current   []string
	isCurrent bool // false while the machine has no address in subnet
}

const (
	// updateAddrsEvery is the interval at which the addresses of the machine are read.
	updateAddrsEvery = 2 * time.Second
	// routesMax limits the contacts for which the routing table is queried.
	routesMax = 16
)

func newAdvertiser(port uint16, v4 bool) *advertiser {
	return &advertiser{port: port, v4: v4, here: hostAddrs, route: sourceOf}
}

// update determines the addresses to advertise, and calls changed if they differ from the previous ones.
func (l *advertiser) update(changed func(addrs []string)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.fixed {
		return
	}
	here, err := l.here()
	if err != nil || !l.changed && slices.Equal(here, l.seen) {
		return
	}
	l.seen, l.changed = here, false
	// An address that was removed is confirmed again only by a new connection.
	l.confirmed = slices.DeleteFunc(l.confirmed, func(a netip.Addr) bool { return !slices.Contains(here, a) })
	w := machineAddrs{
		subnet: l.subnet,
		local:  here, v4: l.v4, confirmed: l.confirmed, seeds: l.sources(l.seeds), contacts: l.sources(l.contacts),
		defaultRoute: l.sources([]string{"192.0.2.1:9", "[2001:db8::1]:9"}), // addresses for documentation (RFC 5737, RFC 3849)
	}
	var addrs []string
	for _, a := range w.best() {
		addrs = append(addrs, netip.AddrPortFrom(a, l.port).String())
	}
	l.isCurrent = len(addrs) > 0
	if !l.isCurrent || slices.Equal(addrs, l.current) { // a VPN that reconnects usually gets its last address again
		return
	}
	if l.found != nil && len(l.current) == 0 {
		defer close(l.found)
	}
	l.current = addrs
	changed(addrs)
}

func (l *advertiser) sources(list []string) []netip.Addr {
	var all []netip.Addr
	for _, to := range list {
		if a, ok := l.route(to); ok {
			all = append(all, a)
		}
	}
	return all
}

// setContacts sets the contacts to which this node needs a route. It reports whether they can change its addresses,
// which they cannot once a single one is confirmed. In an outage they change all the time, and an update takes about a
// hundred system calls.
func (l *advertiser) setContacts(contacts []protocol.Contact) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.contacts = nil
	l.changed = l.changed || len(l.confirmed) != 1
	for _, c := range contacts[:min(len(contacts), routesMax)] {
		for _, addr := range c.Addrs[:min(len(c.Addrs), 2)] {
			if _, err := netip.ParseAddrPort(addr); err == nil { // a host name would need a DNS query
				l.contacts = append(l.contacts, addr)
			}
		}
	}
	return l.changed
}

// Toward names addresses on the machines of other nodes that are not contacts, such as the seeds of a gossip. This node
// then advertises the address from which it reaches them. They replace the previous ones.
func (o *Overlay) Toward(seeds []netip.AddrPort) {
	var list []string
	for _, seed := range seeds[:min(len(seeds), routesMax)] {
		list = append(list, seed.String())
	}
	o.addrs.mu.Lock()
	o.addrs.seeds, o.addrs.changed = list, true
	o.addrs.mu.Unlock()
	o.updateAddrs()
}

// Advertised returns the addresses of this node. Unlike Self, it has a change before the event loop has seen it.
func (o *Overlay) Advertised() []string {
	o.addrs.mu.Lock()
	defer o.addrs.mu.Unlock()
	return slices.Clone(o.addrs.current)
}

// confirm notes the local address of a connection with another node. It returns true if the address is new.
func (l *advertiser) confirm(end net.Addr) bool {
	tcp, ok := end.(*net.TCPAddr)
	if !ok {
		return false
	}
	a := tcp.AddrPort().Addr().Unmap()
	l.mu.Lock()
	defer l.mu.Unlock()
	isExcluded := l.subnet.IsValid() && !slices.Contains(l.seen, a)
	if l.fixed || isExcluded || !a.IsGlobalUnicast() || slices.Contains(l.confirmed, a) {
		return false
	}
	l.confirmed, l.changed = append(l.confirmed, a), true
	return true
}

// Owns reports whether an address belongs to this machine and has the port on which this node listens. Connections to
// it always reach this node.
func (o *Overlay) Owns(addr string) bool {
	to, err := netip.ParseAddrPort(addr)
	listening, ok := o.Addr().(*net.TCPAddr)
	if err != nil || !ok || int(to.Port()) != listening.Port {
		return false
	}
	ip, on := to.Addr().Unmap(), listening.AddrPort().Addr().Unmap()
	if !on.IsUnspecified() {
		return ip == on
	}
	here, err := hostAddrs()
	return ip.IsLoopback() || err == nil && slices.Contains(here, ip)
}

// updateAddrs informs the core if the advertised addresses have changed.
func (o *Overlay) updateAddrs() {
	o.addrs.update(func(addrs []string) {
		o.log.Info("other nodes reach this node at another address now", "advertise", addrs)
		o.inbox.Post(protocol.Readdress{Addrs: addrs})
	})
}

// followAddrs updates the advertised addresses until ctx ends: after a new DHCP lease, in another network, or on a
// machine that was resumed elsewhere.
func (o *Overlay) followAddrs(ctx context.Context) {
	if o.addrs.fixed {
		return
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-beat.Next(ctx, updateAddrsEvery):
			o.updateAddrs()
		}
	}
}

// hostAddrs returns the addresses of all interfaces that are up and connected.
func hostAddrs() ([]netip.Addr, error) {
	networks, err := hostNetworks()
	var all []netip.Addr
	for _, p := range networks {
		all = append(all, p.Addr().Unmap())
	}
	return all, err
}

// hostNetworks is like hostAddrs, with the length of each address's network.
func hostNetworks() ([]netip.Prefix, error) {
	var all []netip.Prefix
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil, fmt.Errorf("read the interfaces: %w", err)
	}
	for _, i := range interfaces {
		if i.Flags&net.FlagUp == 0 || i.Flags&net.FlagRunning == 0 {
			continue
		}
		addrs, err := i.Addrs()
		if err != nil {
			continue // the interface has just been removed
		}
		for _, a := range addrs {
			if prefix, err := netip.ParsePrefix(a.String()); err == nil {
				all = append(all, prefix)
			}
		}
	}
	return all, nil
}

// sourceOf returns the source address of packets to host:port, according to the routing table. It sends nothing.
func sourceOf(to string) (netip.Addr, bool) {
	c, err := net.Dial("udp", to) //nolint:noctx // it does not block
	if err != nil {
		return netip.Addr{}, false
	}
	defer func() { _ = c.Close() }() // nothing was sent
	end, ok := c.LocalAddr().(*net.UDPAddr)
	if !ok {
		return netip.Addr{}, false
	}
	return end.AddrPort().Addr().Unmap(), true
}

// advertiser returns the advertiser of a node that listens on an address. Addresses in the configuration are fixed,
// unless they have no host.
func (c *Config) advertiser(listening *net.TCPAddr) (*advertiser, error) {
	if err := CheckSubnet(c.Subnet, listening.String()); err != nil {
		return nil, err
	}
	addrs := c.Advertise
	if len(addrs) == 0 {
		addrs = []string{listening.String()}
	}
	l := &advertiser{fixed: true}
	for _, addr := range addrs {
		host, portText, err := net.SplitHostPort(addr)
		if err != nil {
			return nil, fmt.Errorf("advertise %q: %w", addr, err)
		}
		port := uint16(listening.Port)
		if n, err := strconv.ParseUint(portText, 10, 16); err == nil && n > 0 {
			port = uint16(n)
		}
		if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
			l = newAdvertiser(port, listening.IP.To4() != nil)
			if c.Subnet.IsValid() {
				l.restrict(c.Subnet, hostNetworks)
			}
			return l, nil
		}
		l.current = append(l.current, net.JoinHostPort(host, strconv.Itoa(int(port))))
	}
	return l, nil
}
