package dns

import "slices"

// sampler finds out whether the responses for a name contain only a random selection of the nodes, as some cloud services return.
//
// There are two signs. If a response has as many nodes as the previous one, but more than a quarter of them are different, this response
// and the next two count as samples, because two equal samples in a row are common in a small selection. The effect on a rolling update
// is a delay of three rounds. If a node was missing and returns while the number of nodes stays the same, the next 20 responses count as
// samples.
type sampler struct {
	before []string       // the previous response, sorted
	gone   map[string]int // for missing nodes: number of rounds since they were in a response
	sticky int            // number of further rounds whose responses count as samples
	// isProven means that they do so because a missing node has returned. The other sign is also that of a deployment.
	isProven bool
	size     int // of the samples that have proven it
}

const (
	goneMax        = 10   // rounds for which a missing node is remembered
	goneKeys       = 4096 // missing nodes that are remembered
	replacedRounds = 3    // after many nodes were replaced at once
	returnedRounds = 20   // after the last time that a missing node returned
)

// observe handles the nodes in a response and reports whether they are a sample.
func (s *sampler) observe(keys []string) bool {
	if s.gone == nil {
		s.gone = map[string]int{}
	}
	before := s.before
	s.before = slices.Sorted(slices.Values(keys))
	for k, rounds := range s.gone {
		if s.gone[k] = rounds + 1; rounds >= goneMax {
			delete(s.gone, k)
		}
	}
	dropped, back := 0, 0
	for _, k := range before {
		if _, still := slices.BinarySearch(s.before, k); !still {
			dropped++
			if len(s.gone) < goneKeys {
				s.gone[k] = 0
			}
		}
	}
	for _, k := range keys {
		if _, was := s.gone[k]; was {
			back++
			delete(s.gone, k)
		}
	}
	sameSize := len(before) == len(keys)
	s.sticky = max(s.sticky-1, 0)
	switch {
	case sameSize && back > 0:
		s.sticky, s.isProven = returnedRounds, true
		s.size = len(keys)
	case sameSize && 4*dropped > len(keys):
		s.sticky = max(s.sticky, replacedRounds)
	}
	// A response with room for more nodes has had all, so a node that it had and that is missing now is gone.
	s.isProven = s.isProven && s.sticky > 0 && len(before) >= s.size
	return s.sticky > 0
}

// repeats reports whether a response has the same nodes as the previous one.
func (s *sampler) repeats(keys []string) bool {
	return slices.Equal(s.before, slices.Sorted(slices.Values(keys)))
}
