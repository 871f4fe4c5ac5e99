package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestAdvertiseIsAnAddressOrASubnet(t *testing.T) {
	for _, c := range []struct{ listen, advertise, want string }{
		{":7827", "cart.example:80", "[cart.example:80]"},
		{":7827", "127.0.0.0/31", "[] 127.0.0.0/31 <nil>"},
		{"127.0.0.2:7827", "127.0.0.0/8", "[] 127.0.0.0/8 <nil>"},
		{"127.0.0.2:7827", "10.0.0.0/8", "advertise: this node has no address in the subnet 10.0.0.0/8"},
		{":7827", "10.0.0.0/33", "a subnet without a port"},
		{":7827", "10.0.0.0/8:7827", "a subnet without a port"},
	} {
		var v validation
		v.advertise(c.advertise)
		got := v.problems.Error()
		if got == "" {
			cfg := Config{Listen: c.listen, Advertise: c.advertise}
			got = fmt.Sprint(cfg.Advertised())
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
