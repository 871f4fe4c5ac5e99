package instances

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Roll is what a node remembers of the instances beyond its member list, which a restart erases. Package rpc/roll keeps
// it. It is never changed once it is in use.
type Roll struct {
	// Recalled has the last sidecars of instances, as if each had left while its application went on.
	Recalled []*protocol.Member
	// Ends has the instances that have ended lately, by name.
	Ends map[string]End
	// Knows has the prefixes of the IDs in both.
	Knows map[uint32]bool
	// SawSamples means that the sidecars before a recent restart had found out that their list returns samples.
	SawSamples bool
}

// NoRoll is the roll of a node that remembers nothing.
var NoRoll = &Roll{}

// End is the last entry of an instance that has ended. A later entry with its name shows that it has begun again.
type End struct {
	Started, Incarnation, Version uint64
	// IsForgotten means that an operator has ended it. That includes later versions, which other nodes may have heard.
	IsForgotten bool
}

// EndOf returns the End with an entry.
func EndOf(e *protocol.Entry) End {
	return End{Started: e.Started, Incarnation: e.Incarnation, Version: e.Version}
}

// Compare orders the entries of one name by their age, the oldest first.
func (e End) Compare(o End) int {
	return cmp.Or(cmp.Compare(e.Started, o.Started), cmp.Compare(e.Incarnation, o.Incarnation),
		cmp.Compare(e.lastVersion(), o.lastVersion()))
}

func (e End) lastVersion() uint64 {
	if e.IsForgotten {
		return math.MaxUint64
	}
	return e.Version
}

// retires reports whether an operator has ended the instance of an entry. Any other end follows from the member list,
// whose rules also hold for a node that is cut off.
func (e End) retires(entry *protocol.Entry) bool {
	return e.IsForgotten && e.Compare(EndOf(entry)) >= 0
}

// HasEnded reports whether the roll has the end of an instance.
func (r *Roll) HasEnded(name string) bool { return r.Ends[name] != End{} }

// ListIsRoll reports whether the list from discovery can stand in for the roll.
//
// All sidecars restart. Two of them get a first sample that lacks the third instance, and meet each other. Nothing
// would show them that it exists, so samples need a roll.
func (t *Table) ListIsRoll() bool {
	return t.List.HasAll() && !t.List.IsSample && !t.List.MaySample && !t.othersSeeSamples
}

// seesSamples reports whether a member knows that its list returns samples. Only a record that comes back shows that,
// so a new node cannot know it yet.
func seesSamples(now time.Time, m *protocol.Member) bool {
	return m.Entry.Condition.SeesSamples && (m.TakesPart() || now.Sub(m.Since) < restart.Arrival)
}

// withRecalled returns the members of the roster, and the recalled ones that it lacks or doubts.
//
// A complete list decides about the instances that it has had. Their recalled sidecars only show what the applications
// of their successors are about to register.
func (t *Table) withRecalled() []*protocol.Member {
	members := slices.Clip(t.Roster.Members)
	for _, m := range t.Roll.Recalled {
		known := t.Roster.Get(m.Entry.ID)
		isUnknown := known == nil || known.Doubtful
		if isUnknown && (!t.ListIsRoll() || !m.Entry.Condition.WasListed || t.byName[m.Entry.Name] != nil) {
			members = append(members, m)
		}
	}
	return members
}

// Standing is what the roll records about an instance that has had a sidecar.
type Standing struct {
	Last *protocol.Member // its last sidecar
	// Witness is the one that knows best about its application, and has the methods that selectors match.
	Witness *protocol.Member
	// Predecessor is the last earlier one whose application may go on, or nil.
	Predecessor *protocol.Member

	HasEnded, IsListed bool
	IsRetired          bool // an operator has ended it
}

// Standings returns the instances that are on the roll, or have left it. An instance enters it when an application
// serves a method or subscribes there.
func (t *Table) Standings(now time.Time) iter.Seq[Standing] {
	return func(yield func(Standing) bool) {
		for _, i := range t.all {
			m := i.Member
			if m == nil || m.Doubtful || m.Second || (i.witness() == nil && len(i.earlier) == 0) {
				continue
			}
			s := Standing{Last: m, Witness: i.witness(), Predecessor: i.predecessor, IsRetired: i.isRetired}
			s.IsListed = i.IsListed() || i.isContact
			s.HasEnded = !i.leavesApplication() || (!m.TakesPart() && !i.isAbsent)
			if !yield(s) {
				return
			}
		}
	}
}

// Find returns the member of the roster whose ID has a prefix, or nil.
func (t *Table) Find(prefix uint32) *protocol.Member {
	compare := func(m *protocol.Member, prefix uint32) int { return cmp.Compare(m.Entry.ID.Prefix(), prefix) }
	if at, exists := slices.BinarySearchFunc(t.Roster.Members, prefix, compare); exists {
		return t.Roster.Members[at]
	}
	return nil
}

// Knows reports whether calls take account of the sidecar whose ID has a prefix.
func (t *Table) Knows(prefix uint32) bool {
	m := t.Find(prefix)
	return (m != nil && !m.Doubtful && !m.Second) || t.Roll.Knows[prefix]
}
