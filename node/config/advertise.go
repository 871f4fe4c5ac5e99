package config

import (
	"net"
	"net/netip"
	"strings"

	"github.com/starlingmesh/starling/overlay"
)

// Advertised returns the values of [overlay.Config.Advertise] and [overlay.Config.Subnet].
func (c *Config) Advertised() (addrs []string, subnet netip.Prefix, err error) {
	subnet, _ = netip.ParsePrefix(c.Advertise) // Validate reports a mistake
	if subnet.IsValid() {
		subnet = unmapped(subnet)
	} else if c.Advertise != "" {
		addrs = []string{c.Advertise}
	}
	return addrs, subnet, overlay.CheckSubnet(subnet, c.Listen)
}

func (v *validation) advertise(value string) {
	_, _, notAddress := net.SplitHostPort(value)
	_, notSubnet := netip.ParsePrefix(value)
	switch {
	case value == "", notSubnet == nil:
	case strings.Contains(value, "/"):
		v.add("advertise", "must be host:port, or a subnet without a port such as 10.0.0.0/8, not %q", value)
	case notAddress != nil:
		v.add("advertise", "must be host:port, not %q; to select an interface, write its subnet, such as 10.0.0.0/8", value)
	default:
		v.address("advertise", value, false)
	}
}
