package health

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
)

const whatListen = "other machines can reach the address in listen"

// loopbackNote returns a note if listen has a host name that means loopback, while a contact is on another machine.
// bound is the address of the listener.
func loopbackNote(listen, bound string, contacts []Contact) []Finding {
	host, port, _ := net.SplitHostPort(listen) // the configuration has been validated
	at, _ := netip.ParseAddrPort(bound)        // an invalid address is not loopback
	if !at.Addr().IsLoopback() || net.ParseIP(host) != nil {
		return nil
	}
	n := slices.IndexFunc(contacts, func(c Contact) bool { return slices.ContainsFunc(c.addrs, isOnAnotherMachine) })
	if n < 0 {
		return nil
	}
	return []Finding{{
		OK: true, What: whatListen,
		Saw: fmt.Sprintf("%s resolves to the loopback address %s, but %s is on another machine",
			host, at.Addr(), contacts[n].Addr),
		Fix: fmt.Sprintf("set listen to \":%s\" or to an IP address of this machine, or correct /etc/hosts", port),
	}}
}

func isOnAnotherMachine(addr string) bool {
	at, err := netip.ParseAddrPort(addr)
	return err == nil && !at.Addr().IsLoopback() && !isOfInterface(addr)
}
