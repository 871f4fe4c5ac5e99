package config

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/starlingmesh/starling/overlay"
)

// Advertised returns the value of [overlay.Config.Advertise]. For a subnet, it reads the addresses of this machine.
// Validate does not, because other machines can share the file.
func (c *Config) Advertised() ([]string, error) {
	if c.Advertise == "" {
		return nil, nil
	}
	subnet, _ := netip.ParsePrefix(c.Advertise) // Validate reports a mistake
	if !subnet.IsValid() {
		return []string{c.Advertise}, nil
	}
	ip, err := overlay.AddressIn(unmapped(subnet), c.Listen)
	if err != nil {
		return nil, fmt.Errorf("advertise: %w", err)
	}
	return []string{netip.AddrPortFrom(ip, 0).String()}, nil // 0 stands for the port of the listener
}

func (v *validation) advertise(value string) {
	if !strings.Contains(value, "/") {
		v.address("advertise", value, false)
	} else if _, err := netip.ParsePrefix(value); err != nil {
		v.add("advertise", "must be host:port, or a subnet without a port such as 10.0.0.0/8, not %q", value)
	}
}
