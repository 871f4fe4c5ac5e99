package state

import (
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// emptyRoster is the member list of a node that has not received one yet.
type emptyRoster struct{}

func (emptyRoster) Member(peer.ID) *protocol.Member { return nil }
func (emptyRoster) Self() *protocol.Entry           { return &protocol.Entry{ID: idOf(1), Incarnation: 1} }
func (emptyRoster) Roster() *protocol.Roster        { return &protocol.Roster{} }

// The first peer is new too. Only the second one belongs to the cluster that has run meanwhile.
func TestANodeDecidesAboutItsOldFilesOnlyWhenItIsSynced(t *testing.T) {
	var out protocol.Out
	now := time.Unix(1_000_000_000, 0)
	s, young := NewStates(Default(), emptyRoster{}, now), protocol.Origin{Began: protocol.Milliseconds(now)}
	s.Resume(now, protocol.Resume{Origin: young, Old: []protocol.OldFile{{Saved: now.AddDate(0, -1, 0)}}}, &out)
	for i, origin := range []protocol.Origin{young, {}} {
		link := protocol.LinkID(i + 1)
		s.Common.NeighborUp(link, &out)
		s.ReceiveCommon(now, link, idOf(i+2), protocol.StateDigest{Origin: origin}, &out)
	}
	s.Complete(now, &out)

	var merged []bool
	for _, o := range out.List {
		if resumed, ok := o.(protocol.Resumed); ok {
			merged = append(merged, resumed.IsMerged...)
		}
	}
	if !slices.Equal(merged, []bool{false}) {
		t.Errorf("R17: the decisions are %v, want one refusal", merged)
	}
}
