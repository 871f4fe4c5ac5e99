package health

import (
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/starlingmesh/starling/discovery"
)

// sharedEntryNote returns a note if this node takes an entry of discovery for its own, although the entry also has
// addresses of other machines. It is not a failure, because NAT can lead these addresses to this node. advertised has
// the addresses of this node, and owns reports whether it listens on an address.
func sharedEntryNote(entries []discovery.Explained, advertised []string, owns func(addr string) bool) []Finding {
	isAdvertised := func(addr string) bool { return slices.Contains(advertised, addr) }
	isHere := func(addr string) bool { return isAdvertised(addr) || owns(addr) || isOfInterface(addr) }
	for _, c := range entries {
		isOwn := c.Use == discovery.UseSelf || c.Use == discovery.UseLedBack || slices.ContainsFunc(c.Addrs, isAdvertised)
		if !isOwn || !c.Listed || len(c.Addrs) < 2 {
			continue
		}
		if others := slices.DeleteFunc(slices.Clone(c.Addrs), isHere); len(others) > 0 {
			return []Finding{{
				OK: true, What: "this node's entry in discovery stands for one machine",
				Saw: fmt.Sprintf("this node takes %s for itself, but the entry also has addresses of other machines: %s",
					c.Key, list(others)),
				Fix: "calls do not expect sidecars at these addresses, and the nodes may never meet; " +
					"give each machine its own SRV target, or put the shared host name in the source's names",
			}}
		}
	}
	return nil
}

// isOfInterface reports whether an interface of this machine has the IP of an address.
func isOfInterface(addr string) bool {
	at, _ := netip.ParseAddrPort(addr) // a host name matches no interface
	own, _ := net.InterfaceAddrs()     // without them, no address is known to be local
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		subnet, ok := a.(*net.IPNet)
		return ok && subnet.IP.Equal(at.Addr().AsSlice())
	})
}
