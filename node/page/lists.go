package page

import (
	"cmp"
	"slices"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// bucketsMax is the maximum number of buckets that the page shows.
const bucketsMax = 50

// Lists has facts that take more time to collect than those of View. The page may change them.
type Lists struct {
	Topics  *starlingv1.ListTopicsResponse // of all members
	Buckets []*starlingv1.Bucket           // all, on this node
}

// describe returns the lists as a part of a state.
func (l *Lists) describe() (state, error) {
	s := state{}
	slices.SortStableFunc(l.Buckets, func(a, b *starlingv1.Bucket) int { return cmp.Compare(b.GetBytes(), a.GetBytes()) })
	buckets := map[string]any{"count": len(l.Buckets), "largest": l.Buckets[:min(len(l.Buckets), bucketsMax)]}
	return s, cmp.Or(s.add("topics", l.Topics), s.add("buckets", buckets))
}
