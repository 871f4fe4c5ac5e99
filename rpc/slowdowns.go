package rpc

import (
	"cmp"
	"slices"
	"time"

	"github.com/starlingmesh/starling/rpc/delivery"
)

// slowdownsMax is the number of remembered slowdowns, and slowdownFor the time for which they are reported.
const slowdownsMax, slowdownFor = 64, time.Minute

// slowdowns has the time at which a message last waited for a receiver.
type slowdowns map[slowdown]time.Time

// slowdown is a receiver for which messages wait. Only an application has an address.
type slowdown struct {
	delivery.Blocker

	address string
}

func (all slowdowns) add(now time.Time, by slowdown) {
	if _, known := all[by]; !known && len(all) >= slowdownsMax {
		clear(all)
	}
	all[by] = now
}

// Slowdown is a receiver for which messages of this node have waited.
type Slowdown struct {
	Node        string
	Application string // empty if the sidecar or the network was too slow
	Address     string // with an application: the topic, or a slash and the method
	Last        time.Time
}

// Slowdowns returns the receivers for which messages have waited in the last minute. Applications come first, and then
// the latest.
func (s *Service) Slowdowns() (list []Slowdown) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for by, at := range s.outbox.slowed {
		if time.Since(at) < slowdownFor {
			node := cmp.Or(nodeName(s.mesh.Roster(), by.Node), by.Node.String())
			list = append(list, Slowdown{node, by.Application, by.address, at})
		}
	}
	slices.SortFunc(list, func(a, b Slowdown) int {
		applicationsFirst := cmp.Compare(min(len(b.Address), 1), min(len(a.Address), 1))
		return cmp.Or(applicationsFirst, b.Last.Compare(a.Last), cmp.Compare(a.Node, b.Node))
	})
	return list
}
