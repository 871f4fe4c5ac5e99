package plumtree

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// farewellAfter returns the farewell of a node that has published some broadcasts.
func farewellAfter(t *testing.T, broadcasts int) protocol.CastBody {
	t.Helper()
	sender := newSingle(t, Default())
	for range broadcasts {
		sender.publish(topic, 1)
	}
	out := sender.step(func(out *protocol.Out) {
		sender.tree.Leave(sender.now, out)
		sender.tree.Leave(sender.now, out)
	})
	if len(out) != 1 {
		t.Fatalf("the outputs are %v, want one farewell", out)
	}
	return out[0].(protocol.DeliverBody).Body.(protocol.CastBody)
}

func TestTheLastBroadcastsOfANodeThatLeavesArriveOrHaveAGap(t *testing.T) { // T2
	for name, c := range map[string]struct {
		published  int // of which the first one arrives; 0: no farewell arrives
		gaps, lost int
	}{
		"nothing is missing":      {published: 1},
		"the last two are lost":   {published: 3, gaps: 1, lost: 2},
		"the farewell is missing": {gaps: protocol.Streams - 2},
	} {
		o := newSingle(t, Default())
		o.up(1, "b")
		o.wait(time.Minute)
		o.step(func(out *protocol.Out) {
			o.tree.Left(o.now, idOf("x"), out)
			if c.published > 0 {
				o.tree.Farewell(o.now, idOf("x"), farewellAfter(t, c.published), out)
			}
		})
		o.recv(1, gossip("x", 1, 1))
		o.wait(Default().GiveUpAfter)
		gaps, lost := 0, 0
		for _, out := range o.out {
			if g, is := out.(protocol.Gap); is {
				gaps, lost = gaps+1, lost+int(g.Count)
			}
		}
		if gaps != c.gaps || lost != c.lost || count[protocol.DeliverBody](o.out) != 1 {
			t.Errorf("%s: the outputs are %v, want one broadcast, and %d gaps for %d", name, o.out, c.gaps, c.lost)
		}
	}
}

func TestAStreamIsFinishedAfterItsLastBroadcastOrGap(t *testing.T) { // T2
	for arrived := range uint64(3) { // of two broadcasts, before the farewell
		for _, lost := range []bool{false, true} {
			o := newSingle(t, Default())
			o.up(1, "b")
			o.wait(time.Minute)
			for seq := uint64(1); seq <= arrived; seq++ {
				o.recv(1, gossip("x", seq, 1))
			}
			o.step(func(out *protocol.Out) { o.tree.Farewell(o.now, idOf("x"), farewellAfter(t, 2), out) })
			for seq := arrived + 1; seq <= 2 && !lost; seq++ {
				o.recv(1, gossip("x", seq, 1))
			}
			o.wait(Default().GiveUpAfter)
			var finished uint32
			for _, out := range o.out {
				switch out := out.(type) {
				case protocol.Finished:
					finished |= out.Streams
				case protocol.Gap, protocol.DeliverBody:
					if finished&(1<<topic) != 0 {
						t.Errorf("%d arrived, lost %t: %v follows the end of its stream", arrived, lost, out)
					}
				default:
				}
			}
			if finished != 1<<protocol.Streams-1 {
				t.Errorf("%d arrived, lost %t: the finished streams are %b, want all", arrived, lost, finished)
			}
		}
	}
}
