package shared

import (
	"slices"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Reasons for which Write refuses saved counts, for the operator.
const (
	RefusedSaved   = "the saved counts are malformed, or dated in the future"
	RefusedReset   = "the counter was deleted after the file was saved, and has another value now"
	RefusedOverlap = "the counter may already include the saved counts, because it has additions older than four days"
)

// reviver is the writer of a count that undoes a deletion. No process has this ID, so none continues the count.
var reviver = peer.ID{peer.IDLen - 1: 2}

// restore merges saved counts into an entry, or returns why it does not.
func (s *Store) restore(e *entry, saved []count, stamp uint64) (refused string) {
	file := entry{Key: e.Key, Counts: saved}
	isFromFuture := newest(&file) > stampAfter(stamp, s.cfg.skew()) || file.CounterEnds() > stampAfter(stamp, futureMax)
	if len(saved) == 0 || !isValid(&file) || isFromFuture {
		return RefusedSaved
	}
	if end := e.CounterEnds(); isOver(end, s.now) { // as for an addition, another counter begins
		*e = endCounter(*e, end, stamp)
	}
	counts, refused := withSaved(e, tidyCounts(saved, 0, 0))
	if refused != "" {
		return refused
	}
	if _, exact := protocol.SumOf(counts); !exact {
		return RefusedSum
	}
	idle := s.horizon.combineBefore()
	if slices.Equal(tidyCounts(counts, e.Cleared, idle), tidyCounts(e.Counts, e.Cleared, idle)) {
		return protocol.RefusedRestored
	}
	e.Counts = counts
	return ""
}

// withSaved returns the counts of an entry together with saved ones, so that no addition is lost or counted twice.
func withSaved(e *entry, saved []count) (counts []count, refused string) {
	sum, _ := protocol.SumOf(saved)
	wasDeleted := slices.ContainsFunc(saved, func(c count) bool { return c.Started <= e.Cleared })
	// A revived count proves a deletion even after the entry has forgotten it.
	revived := slices.IndexFunc(e.Counts, func(c count) bool { return c.Writer == reviver && !hasCount(saved, c) })
	switch {
	case revived >= 0 && e.Counts[revived].Sum == sum:
		return e.Counts, ""
	case wasDeleted && len(e.Counts) == 0:
		start := e.Cleared + 1 // the same on each node that restores the file
		end := (&entry{Counts: saved}).CounterEnds()
		return []count{{Writer: reviver, Started: start, Changed: start, Sum: sum, Expires: end}}, ""
	case wasDeleted || revived >= 0:
		return nil, RefusedReset
	case mayOverlap(e.Counts, saved):
		return nil, RefusedOverlap
	default:
		return tidyCounts(joinCounts(e.Counts, saved), e.Cleared, 0), ""
	}
}

// mayOverlap reports whether a combined count in one list may or may not include additions of the other list. A merge
// assumes that it includes all that changed before it, which is only certain for copies that were kept in sync.
func mayOverlap(present, saved []count) bool {
	until := max(combinedOf(present).Started, combinedOf(saved).Started)
	ours, theirs := combinedOf(tidyCounts(present, 0, until)), combinedOf(tidyCounts(saved, 0, until))
	switch {
	case ours.Started == 0:
		return false
	case theirs.Started > 0:
		return ours.Started != theirs.Started || ours.Sum != theirs.Sum
	default: // an older file can have brought an earlier state of a count
		return slices.ContainsFunc(saved, func(c count) bool { return c.Started < until && !hasCount(present, c) })
	}
}

// combinedOf returns the combined count of a tidy list, or a zero count if it has none.
func combinedOf(all []count) count {
	if len(all) == 0 || !all[0].Writer.IsZero() {
		return count{}
	}
	return all[0]
}

// hasCount reports whether a list has any state of a count.
func hasCount(all []count, c count) bool {
	_, found := slices.BinarySearchFunc(all, c, compareCounts)
	return found
}
