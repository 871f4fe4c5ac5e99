package overlay

import (
	"fmt"
	"net/netip"
	"slices"
)

// AddressIn returns the address in a subnet at which a node that listens on listen (host:port) accepts connections.
// It is an error if the machine has no such address, or several.
func AddressIn(subnet netip.Prefix, listen string) (netip.Addr, error) {
	if on, err := netip.ParseAddrPort(listen); err == nil && !on.Addr().IsUnspecified() {
		return onlyAddressIn(subnet, []netip.Addr{on.Addr().Unmap()})
	}
	local, err := hostAddrs()
	if err != nil {
		return netip.Addr{}, err
	}
	return onlyAddressIn(subnet, local)
}

func onlyAddressIn(subnet netip.Prefix, local []netip.Addr) (netip.Addr, error) {
	var found []netip.Addr
	for _, a := range local {
		if subnet.Contains(a) && !slices.Contains(found, a) { // two interfaces can have the same address
			found = append(found, a)
		}
	}
	switch len(found) {
	case 0:
		return netip.Addr{}, fmt.Errorf("this node has no address in the subnet %v; it listens on %v", subnet, local)
	case 1:
		return found[0], nil
	default:
		return netip.Addr{}, fmt.Errorf("this node has several addresses in the subnet %v: %v; "+
			"use a smaller subnet, or host:port", subnet, found)
	}
}
