package plumtree

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// The first link of the node came up 10 s ago. The clock of its peer is an hour ahead.
func TestABroadcastFromBeforeTheFirstLinkIsOnlyForwarded(t *testing.T) { // T1
	const peerNow = time.Hour + 10*time.Second
	for name, c := range map[string]struct {
		age, stamp time.Duration
		delivered  int
	}{
		"a recent one":                    {9 * time.Second, peerNow, 1},
		"one from a cache":                {11 * time.Second, peerNow, 0},
		"one that was long on the link":   {6 * time.Second, peerNow - 5*time.Second, 0},
		"one from a node without an age":  {0, 0, 1},
		"one with only a part of its age": {11 * time.Second, 0, 0},
	} {
		cfg := Default()
		cfg.Started = begin
		o := newSingle(t, cfg)
		o.up(1, "b")
		o.up(2, "c")
		o.tree.Offset(o.now, 1, time.Millisecond, -time.Hour)
		o.wait(10 * time.Second)
		m := gossip("x", 1, 1)
		m.Age, m.Stamp = c.age, c.stamp
		out := o.recv(1, m)
		if count[protocol.DeliverBody](out) != c.delivered || count[protocol.Gap](out) != 1-c.delivered {
			t.Errorf("%s: the outputs are %v, want %d deliveries or else a gap", name, out, c.delivered)
		}
		if next := out[0].(protocol.Send).Msg.(protocol.Gossip); next.Age < c.age || (next.Stamp == 0) != (c.stamp == 0) {
			t.Errorf("%s: it is forwarded as %+v", name, next)
		}
	}
}

// A later broadcast can overtake the first ones, for example while a link of an old node becomes eager.
func TestANewNodeReportsAGapForBroadcastsThatWereOvertaken(t *testing.T) {
	o := newSingle(t, Default())
	o.up(1, "b")
	var got []protocol.Output
	for _, seq := range []uint64{257, 1, 256} {
		for _, out := range o.recv(1, gossip("x", seq, 1)) {
			switch out.(type) {
			case protocol.Gap, protocol.DeliverBody:
				got = append(got, out)
			default:
			}
		}
	}
	if len(got) != 2 || count[protocol.Gap](got[:1]) != 1 || count[protocol.DeliverBody](got[1:]) != 1 {
		t.Errorf("the outputs are %v, want a gap and then one delivery", got)
	}
}
