package faults

import (
	"time"

	"github.com/starlingmesh/starling/overlay/internal/sim"
)

// The network of a simulation follows from its seed, and uses no random number. Mutations name seeds up to plainSeeds,
// so those have neither regions nor a lasting partial partition.
const plainSeeds = 200

// partialFrom is the time at which a lasting partial partition begins. The cluster has usually formed by then.
const partialFrom = 10 * time.Second

// The names under which the report counts these networks.
const (
	threeRegions  = "three regions"
	separateZones = "two zones reach only the third"
	firewall      = "one node reaches only its peers"
)

// distances returns the distances between the zones.
func (s *Schedule) distances() sim.Distances {
	if s.Seed > plainSeeds && s.Seed%13 < 4 {
		return sim.Regions
	}
	return sim.Distances{}
}

// setUpNetwork may plan a partial partition, which lasts until all faults end.
func (s *Schedule) setUpNetwork() {
	w := s.world
	if s.distances() == sim.Regions {
		w.Report.Faults[threeRegions]++
	}
	if s.Seed <= plainSeeds {
		return
	}
	switch s.Seed % 11 {
	case 1, 2:
		w.Report.Faults[separateZones]++
		w.After(partialFrom, w.SeparateZones)
	case 3, 4:
		w.After(partialFrom, func() {
			if running := w.Running(); len(running) > 0 {
				w.Report.Faults[firewall]++
				w.Firewall(running[0])
			}
		})
	}
}
