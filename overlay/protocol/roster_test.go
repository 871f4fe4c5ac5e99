package protocol

import (
	"slices"
	"testing"

	"github.com/starlingmesh/starling/overlay/peer"
)

func TestDiffHasOnlyTheMembersThatChanged(t *testing.T) {
	member := func(id byte) *Member { return &Member{Entry: &Entry{ID: peer.ID{id}}} }
	removed, same, before, after, added, last := member(1), member(2), member(3), member(3), member(4), member(5)
	old := &Roster{Members: []*Member{removed, same, before, last}}
	next := &Roster{Members: []*Member{same, after, added}}
	for name, c := range map[string]struct {
		from *Roster
		want [][2]*Member
	}{
		"an older roster": {old, [][2]*Member{{removed, nil}, {before, after}, {nil, added}, {last, nil}}},
		"no roster":       {nil, [][2]*Member{{nil, same}, {nil, after}, {nil, added}}},
		"the same roster": {next, nil},
	} {
		var got [][2]*Member
		for was, is := range next.Diff(c.from) {
			got = append(got, [2]*Member{was, is})
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
