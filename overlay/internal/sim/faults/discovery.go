package faults

import (
	"time"

	"github.com/starlingmesh/starling/overlay/internal/sim"
)

// discovery is one kind of discovery. list returns the addresses for a node. It is nil if discovery fails: then the node
// receives nothing.
type discovery struct {
	name string
	list func(*Schedule, *sim.Node) []string
}

// discoveries are all kinds. The first one has no fault.
var discoveries = []discovery{
	{"", func(s *Schedule, _ *sim.Node) []string {
		return s.addrs(func(h *sim.Host) bool { return h.Node() != nil }, 3)
	}},
	{"discovery is stale", func(s *Schedule, _ *sim.Node) []string { return s.addrs(func(*sim.Host) bool { return true }, 6) }},
	{"discovery is partial", func(s *Schedule, _ *sim.Node) []string {
		return s.addrs(func(h *sim.Host) bool { return h.Node() != nil && h.Zone() == "a" }, 1)
	}},
	{"discovery is empty", func(*Schedule, *sim.Node) []string { return nil }},
	{"discovery fails", nil},
	{"discovery has wrong addresses", func(s *Schedule, n *sim.Node) []string {
		return append([]string{"192.0.2.1:7946", n.Addr()}, s.addrs(func(*sim.Host) bool { return true }, 1)...)
	}},
}

// addrs returns up to n random addresses of matching hosts.
func (s *Schedule) addrs(matches func(*sim.Host) bool, n int) []string {
	var all []string
	for _, i := range s.rng.Perm(len(s.world.Hosts())) {
		if h := s.world.Hosts()[i]; matches(h) && len(all) < n {
			all = append(all, h.Addr())
		}
	}
	return all
}

// discover gives a node the current result of discovery.
func (s *Schedule) discover(n *sim.Node) {
	if !n.Living() {
		return
	}
	s.rng = s.discoveryRng
	d := s.discoveries[s.rng.IntN(len(s.discoveries))]
	if d.name != "" {
		s.world.Report.Faults[d.name]++
	}
	if d.list != nil {
		n.Contacts(d.list(s, n)...)
	}
}

// pollDiscovery calls discover every 10 s.
func (s *Schedule) pollDiscovery(n *sim.Node) {
	if !n.Living() {
		return
	}
	s.discover(n)
	s.rng = s.discoveryRng
	s.world.After(s.between(8*time.Second, 12*time.Second), func() { s.pollDiscovery(n) })
}
