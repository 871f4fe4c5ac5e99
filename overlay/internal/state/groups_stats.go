package state

import (
	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
)

// TotalStats has the size of all parts together, and describes each group.
type TotalStats struct {
	Stats
	Groups []GroupStats
}

// GroupStats describes one state group of this node.
type GroupStats struct {
	Name   string
	Nodes  int       // living ones, including this one
	Bytes  int       // of its entries
	Silent []peer.ID // living neighbors that have not responded for 30 s
}

// Stats returns the present state.
func (s *States) Stats() TotalStats {
	all := TotalStats{Stats: s.Common.Stats()}
	for _, g := range s.groups {
		part := g.Stats()
		all.Entries += part.Entries
		all.Bytes += part.Bytes
		all.FullUntil = deadline.Later(all.FullUntil, part.FullUntil)
		one := GroupStats{Name: g.name, Nodes: 1 + len(g.ring), Bytes: part.Bytes}
		for _, n := range g.neighbors {
			if n.isSilent(s.learned) {
				one.Silent = append(one.Silent, n.id)
			}
		}
		all.Groups = append(all.Groups, one)
	}
	return all
}

// Held returns the memory of all entries in bytes.
func (s *States) Held() int {
	bytes := s.Common.Held()
	for _, g := range s.groups {
		bytes += g.Held()
	}
	return bytes
}
