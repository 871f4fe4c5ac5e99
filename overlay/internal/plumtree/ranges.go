package plumtree

import (
	"cmp"
	"math"
	"slices"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// span has the sequence numbers from and to, and those between them.
type span struct{ from, to uint64 }

func (s span) covers(o span) bool { return s.from <= o.from && o.to <= s.to }

// numbered has the ID of a broadcast and of some that follow it.
type numbered struct {
	id    protocol.MsgID
	more  uint64 // how many follow
	round uint16 // hops, only for announcements
	size  int    // in bytes, only for announcements
}

func (k key) numbered(s span) numbered {
	return numbered{id: protocol.MsgID{Origin: k.origin, Stream: k.stream, Seq: s.from}, more: s.to - s.from}
}

// largeFrom is the size in bytes from which an announcement has the size of a broadcast.
const largeFrom = 16 << 10

// ranges joins consecutive sequence numbers. It calls emit with lists that fit in one message each. It sorts
// ids.
func ranges(ids []numbered, emit func(stream uint8, list []protocol.Range)) {
	slices.SortFunc(ids, func(a, b numbered) int {
		return cmp.Or(cmp.Compare(a.id.Stream, b.id.Stream), a.id.Origin.Compare(b.id.Origin), cmp.Compare(a.id.Seq, b.id.Seq))
	})
	var list []protocol.Range
	for i, n := range ids {
		r := protocol.Range{Origin: n.id.Origin, From: n.id.Seq, To: n.id.Seq + n.more, Round: n.round}
		if n.size >= largeFrom {
			r.Size = uint32(n.size)
		}
		if i > 0 && ids[i-1].id.Stream == n.id.Stream {
			last := &list[len(list)-1]
			if last.Origin == r.Origin && last.To+1 >= r.From && protocol.SeriesOf(last.To) == protocol.SeriesOf(r.From) {
				last.To, last.Round, last.Size = max(last.To, r.To), r.Round, max(last.Size, r.Size)
				continue
			}
		}
		if len(list) > 0 && (ids[i-1].id.Stream != n.id.Stream || len(list) == protocol.MaxRanges) {
			emit(ids[i-1].id.Stream, list)
			list = nil
		}
		list = append(list, r)
	}
	if len(list) > 0 {
		emit(ids[len(ids)-1].id.Stream, list)
	}
}

// isValid reports whether a received range is valid. It is part of one series of numbers.
func isValid(r protocol.Range) bool {
	return !r.Origin.IsZero() && protocol.CountOf(r.From) >= 1 && r.From <= r.To && r.To < math.MaxUint64 && protocol.SeriesOf(r.From) == protocol.SeriesOf(r.To)
}

// areValid reports whether all ranges of a message are valid. It is called first, so that an invalid message
// changes nothing.
func areValid(stream uint8, list []protocol.Range) bool {
	return stream < protocol.Streams && len(list) <= protocol.MaxRanges && !slices.ContainsFunc(list, func(r protocol.Range) bool { return !isValid(r) })
}

// nextRound returns the number of hops after one more hop.
func nextRound(round uint16) uint16 { return min(round, protocol.RoundHistory-2) + 1 }
