package core

import (
	"slices"
	"testing"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestAPooledLinkCarriesOnlyTheDirectBroadcastsOfItsMember(t *testing.T) {
	const link = 9
	member, other, stranger := benchEntry(7), benchEntry(8), benchEntry(99)
	for name, c := range map[string]struct {
		from, origin     *protocol.Entry
		direct, accepted bool
	}{
		"a member":         {member, member, true, true},
		"a stranger":       {stranger, stranger, true, false},
		"another origin":   {member, other, true, false},
		"a forwarded copy": {member, member, false, false},
	} {
		n := newBenchNode(60)
		n.step(protocol.LinkUp{Link: link, Peer: c.from.Info(), Kind: protocol.LinkPool})
		m := protocol.Gossip{
			ID:    protocol.MsgID{Origin: c.origin.ID, Stream: protocol.TopicStream("t"), Seq: 1},
			Round: 1, Body: protocol.CastBody{Method: "t"}, Direct: c.direct,
		}
		outputs := n.core.Step(n.now, protocol.Received{Link: link, Msg: m})
		isDelivered := slices.ContainsFunc(outputs, func(o protocol.Output) bool {
			_, is := o.(protocol.Deliver)
			return is
		})
		if isDelivered != c.accepted {
			t.Errorf("%s: the outputs are %+v", name, outputs)
		}
	}
}
