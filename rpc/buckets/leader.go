package buckets

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"time"
)

// LeaderBucket has the entries of the nodes that want to lead. The key is the name of the role, and the value is the turn.
const LeaderBucket = "starling.leader"

// inTurn returns the entries of the nodes that have applied for a role. The first one leads, and the others take over in this order.
func inTurn(entries []Entry) []Entry {
	candidates := slices.DeleteFunc(slices.Clone(entries), func(e Entry) bool { return turnOf(e) == 0 })
	slices.SortFunc(candidates, func(a, b Entry) int { return cmp.Or(cmp.Compare(turnOf(a), turnOf(b)), a.Owner.Compare(b.Owner)) })
	return candidates
}

// NextTurn returns the value for a new candidate, who leads after the present ones. They are in the order of their turns. If one of them
// has the highest number, the new candidate has it too. Only a hostile member uses such a number, and it must not keep others from leading.
//
// The turn is at least the time in milliseconds, so that the candidate also follows earlier ones that this node has not heard of.
func NextTurn(now time.Time, candidates []Entry) string {
	last := uint64(0)
	if n := len(candidates); n > 0 {
		last = min(turnOf(candidates[n-1]), math.MaxUint64-1)
	}
	return strconv.FormatUint(max(last+1, uint64(max(0, now.UnixMilli()))), 10)
}

// turnOf returns the turn of a candidate, or 0 if it is invalid.
func turnOf(e Entry) uint64 {
	turn, err := strconv.ParseUint(e.Value, 10, 64)
	if err != nil {
		return 0
	}
	return turn
}
