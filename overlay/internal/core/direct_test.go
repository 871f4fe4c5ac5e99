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

func TestOneOldMemberKeepsBroadcastsOnTheTree(t *testing.T) {
	n := newSender(12, 0, 128)
	n.core.Member(n.members[9].ID).Entry.VersionMax = protocol.VersionDirect - 1
	n.core.learn(n.now)
	if dials, _ := n.broadcast(1, 8); len(dials) > 0 {
		t.Errorf("the node dials %d members, want none", len(dials))
	}
}

// The layer above skips a number so that old nodes report a gap.
func TestAPublisherCanSkipANumber(t *testing.T) {
	s := newStory(t)
	s.give(protocol.Publish{Body: protocol.CastBody{Method: "t"}, Skip: true})
	s.expect("the first broadcast has the number 2", seen[protocol.Published](s)[0].ID.Seq == 2)
}

func TestAnOldMemberThatHasLeftDoesNotKeepBroadcastsOnTheTree(t *testing.T) {
	n := newSender(12, 0, 128)
	left := recordsOf(50)
	left.Records[0].Entry.Left = true
	n.receive(0, left)
	n.second(0)
	n.core.learn(n.now)
	if dials, _ := n.broadcast(1, 8); len(dials) != 7 {
		t.Errorf("the node dials %d members, want the 7 that are no peers", len(dials))
	}
}

// A node has dialed a member for a single message, and then publishes a broadcast every few minutes.
func TestALinkForDirectBroadcastsStaysOpenBetweenThem(t *testing.T) {
	s := newStory(t)
	s.sendToMember(6)
	s.connect(6, s.dials(protocol.OwnerCalls)[0], infoOf(6))
	s.direct.members = []*protocol.Entry{benchEntry(6)}
	s.give(protocol.Publish{Body: protocol.CastBody{Method: "t"}})
	s.expect("the broadcast is direct", seen[protocol.Gossip](s)[0].Direct)
	s.pass(2 * s.cfg.PoolIdle)
	s.expect("the link outlasts an idle one", !s.hasClosed(6))
}
