package directory

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestAMemberHasStartedByItsAgeWhateverItsClockShows(t *testing.T) {
	const age, stall = time.Hour, 20 * time.Second
	for name, c := range map[string]struct {
		clock, stall time.Duration // how far the member's clock is ahead; how long the record waits for this node
		wantOff      time.Duration
	}{
		"a slow clock":             {clock: -10 * time.Minute},
		"a fast clock":             {clock: 10 * time.Minute},
		"a stall":                  {stall: stall},
		"a stall and a slow clock": {stall: stall, clock: -10 * time.Minute},
		"a stall and a fast clock": {stall: stall, clock: 10 * time.Minute, wantOff: stall},
	} {
		d, began := newDirectory(idOf(0), nil), noon.Add(-age)
		rec := protocol.Record{Entry: entryOf(1, "other", uint64(began.Add(c.clock).UnixMilli())), Age: age}

		now := noon.Add(c.stall)
		d.Delivered(now, idOf(1), protocol.DirectoryBody{Records: []protocol.Record{rec}}, &protocol.Out{})

		if off := d.Member(idOf(1)).StartedAt().Sub(began); off != c.wantOff {
			t.Errorf("%s: the start is off by %v, want %v", name, off, c.wantOff)
		}
		r, _ := d.records.Get(idOf(1))
		if got, want := r.exportAt(now).Age, age+c.stall-c.wantOff; got != want {
			t.Errorf("%s: the node passes on the age %v, want %v", name, got, want)
		}
	}
}
