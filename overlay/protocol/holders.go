package protocol

import (
	"cmp"
	"slices"

	"github.com/starlingmesh/starling/internal/base/restart"
)

// Holders has the member that has each advertised address, or had it last. Platforms give the address of a stopped
// container to a new one, which has another name.
type Holders map[string]*Member

// HoldersOf returns the holders among the members of a roster.
func HoldersOf(roster *Roster) Holders {
	h := make(Holders, len(roster.Members))
	for _, m := range roster.Members {
		for _, addr := range m.Entry.Addrs {
			if other := h[addr]; other == nil || CompareClaims(m, other) > 0 {
				h[addr] = m
			}
		}
	}
	return h
}

// CompareClaims orders members by the evidence that they run, and then by their start.
func CompareClaims(a, b *Member) int {
	return cmp.Or(cmp.Compare(evidenceOf(a), evidenceOf(b)), CompareStarts(a, b))
}

func evidenceOf(m *Member) int {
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
func (h Holders) HasReplaced(m *Member) bool { return h.SuccessorOf(m) != nil }

// SuccessorOf returns the member that has replaced one that has ended, or nil.
func (h Holders) SuccessorOf(m *Member) *Member {
	if m.TakesPart() {
		return nil
	}
	for _, addr := range m.Entry.Addrs {
		holder := h[addr]
		if holder == nil { // a change can name a member that the roster has already lost
			continue
		}
		// Members that have run at the same time share an address, and can all be behind a partition.
		if holder != m && (holder.TakesPart() || HasStartedAfter(holder, m)) {
			return holder
		}
	}
	return nil
}

// HasStartedAfter reports whether a member can have started after the end of another one, which is noticed late.
func HasStartedAfter(m, ended *Member) bool {
	return CompareStarts(m, ended) > 0 && m.StartedAt().After(ended.Since.Add(-restart.DownWithin))
}

// Ended returns the members that are down or have left, in the order of their IDs. It omits a process whose name or
// address a newer process has, because it cannot return, and one that never responded, because it may not exist.
func (r *Roster) Ended() []*Member {
	var ended []*Member
	for _, m := range r.Members {
		if !m.TakesPart() && !m.Superseded && !m.Doubtful {
			ended = append(ended, m)
		}
	}
	if len(ended) == 0 {
		return nil
	}
	return slices.DeleteFunc(ended, HoldersOf(r).HasReplaced)
}

// Missing returns the members that count against the majority, because they may be running behind a partition.
func (r *Roster) Missing() []*Member {
	return slices.DeleteFunc(r.Ended(), func(m *Member) bool { return m.Status != StatusDown })
}
