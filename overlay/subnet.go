package overlay

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
)

// inSubnet returns the addresses in a subnet, of those that the interfaces have with their networks.
//
// An address without a network (/32) comes last. Within the network of another one, it is left out: it is a floating
// address, as keepalived moves them between machines. Otherwise it can be that of a VPN.
func inSubnet(subnet netip.Prefix, local []netip.Prefix) []netip.Addr {
	var own, single []netip.Addr
	var networks []netip.Prefix
	for _, p := range local {
		switch {
		case !subnet.Contains(p.Addr()):
		case p.IsSingleIP():
			single = append(single, p.Addr())
		default:
			own = append(own, p.Addr())
			networks = append(networks, p)
		}
	}
	isFloating := func(a netip.Addr) bool {
		return slices.ContainsFunc(networks, func(p netip.Prefix) bool { return p.Contains(a) })
	}
	return append(own, slices.DeleteFunc(single, isFloating)...)
}

// restrict limits the choice to a subnet. networks is hostNetworks, except in tests.
func (l *advertiser) restrict(subnet netip.Prefix, networks func() ([]netip.Prefix, error)) {
	l.subnet = subnet
	l.found = make(chan struct{})
	l.here = func() ([]netip.Addr, error) {
		local, err := networks()
		return inSubnet(subnet, local), err
	}
}

// CheckSubnet returns an error if a node that listens on listen (host:port) can never have an address in a subnet.
func CheckSubnet(subnet netip.Prefix, listen string) error {
	on, _ := netip.ParseAddrPort(listen) // it can lack the host, or have a name
	ip := on.Addr().Unmap()
	if !subnet.IsValid() || !ip.IsValid() || ip.IsUnspecified() || subnet.Contains(ip) {
		return nil
	}
	return fmt.Errorf("advertise: this node has no address in the subnet %v, because it listens only on %v; "+
		"correct listen or advertise", subnet, ip)
}

// AwaitAddress waits until this node has an address to advertise, which takes time only with Config.Subnet. It returns
// false if ctx ends first.
func (o *Overlay) AwaitAddress(ctx context.Context) bool {
	if o.addrs.found == nil {
		return true
	}
	select {
	case <-o.addrs.found:
		return true
	case <-ctx.Done():
		return false
	}
}

// MissingAddress describes the addresses of this machine if none is in Config.Subnet. Otherwise it is empty.
func (o *Overlay) MissingAddress() string {
	o.addrs.mu.Lock()
	isMissing := o.addrs.subnet.IsValid() && !o.addrs.isCurrent
	o.addrs.mu.Unlock()
	if !isMissing {
		return ""
	}
	text := fmt.Sprintf("this node has no address in the subnet %v", o.addrs.subnet)
	local, err := hostAddrs()
	if err != nil {
		return fmt.Sprintf("%s: %v", text, err)
	}
	return fmt.Sprintf("%s; its addresses are %v", text, local)
}

// HasOnlyLoopback reports whether this machine has no other interface that is up.
func (o *Overlay) HasOnlyLoopback() bool {
	if o.cfg.Network.Listen != nil { // the node does not use the interfaces
		return false
	}
	local, err := hostAddrs()
	return err == nil && !slices.ContainsFunc(local, func(ip netip.Addr) bool { return !ip.IsLoopback() })
}
