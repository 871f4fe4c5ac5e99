package instances

import (
	"cmp"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Holders has the member that has each advertised address, or had it last. Platforms give the address of a stopped
// container to a new one, which has another name.
type Holders map[string]*protocol.Member

// HoldersOf returns the holders among the members of a roster.
func HoldersOf(roster *protocol.Roster) Holders {
	h := make(Holders, len(roster.Members))
	for _, m := range roster.Members {
		for _, addr := range m.Entry.Addrs {
			if other := h[addr]; other == nil || compareClaims(m, other) > 0 {
				h[addr] = m
			}
		}
	}
	return h
}

// compareClaims orders members by the evidence that they run, and then by their start.
func compareClaims(a, b *protocol.Member) int {
	return cmp.Or(cmp.Compare(evidenceOf(a), evidenceOf(b)), cmp.Compare(a.Entry.Started, b.Entry.Started))
}

func evidenceOf(m *protocol.Member) int {
	switch {
	case m.TakesPart() && !m.Doubtful && !m.Second:
		return 3
	case m.TakesPart():
		return 2
	case !m.Doubtful:
		return 1
	default: // it may never have existed
		return 0
	}
}

// HasReplaced reports whether a member has ended, and another one has got its address. Then it cannot return.
func (h Holders) HasReplaced(m *protocol.Member) bool {
	if m.TakesPart() {
		return false
	}
	return slices.ContainsFunc(m.Entry.Addrs, func(addr string) bool {
		// Members that have run at the same time share an address, and can all be behind a partition.
		holder := h[addr]
		started := time.UnixMilli(int64(holder.Entry.Started))
		isLater := holder.Entry.Started > m.Entry.Started && started.After(m.Since.Add(-restart.DownWithin))
		return holder != m && (holder.TakesPart() || isLater)
	})
}
