package protocol

import (
	"iter"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
)

// LongPause is Pause for the passes that neither calls, watches nor the majority wait for. In a deployment, one such
// pass covers many changes.
func (r *Roster) LongPause() time.Duration {
	const factor = 30 // three seconds with 100 members
	return max(r.Pause, min(factor*r.Pause, PassPauseMax))
}

// PassPauseMax is the longest time for which a node puts off a pass over the members to save CPU time.
const PassPauseMax = 5 * time.Second

// Diff iterates over the members that differ between an older roster and this one, in the order of their IDs. It yields
// the older and the newer value, of which one is nil if that roster lacks the member. old can be nil.
//
// Rosters share the members that have not changed, so Diff needs only a comparison of pointers for each of those.
func (r *Roster) Diff(old *Roster) iter.Seq2[*Member, *Member] {
	return func(yield func(before, after *Member) bool) {
		var was []*Member
		if old != nil {
			was = old.Members
		}
		for is := r.Members; len(was) > 0 || len(is) > 0; {
			var before, after *Member
			switch {
			case len(was) > 0 && len(is) > 0 && was[0] == is[0]:
				was, is = was[1:], is[1:]
				continue
			case len(is) == 0 || len(was) > 0 && was[0].Entry.ID.Less(is[0].Entry.ID):
				before, was = was[0], was[1:]
			case len(was) == 0 || is[0].Entry.ID.Less(was[0].Entry.ID):
				after, is = is[0], is[1:]
			default:
				before, was = was[0], was[1:]
				after, is = is[0], is[1:]
			}
			if !yield(before, after) {
				return
			}
		}
	}
}

// NameOf returns the name of a member. If the node is not a member, it returns the beginning of its ID.
func (r *Roster) NameOf(id peer.ID) string {
	if m := r.Get(id); m != nil {
		return m.Entry.Name
	}
	return id.Short()
}
