package plumtree

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A hostile peer sends any messages. Nothing panics, all tables stay within their limits, and everything is deleted after
// some time.
func TestNoMessageBreaksTheInvariants(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		o := newSingle(t, smallLimits())
		links, last := []protocol.LinkID{1, 2, 3}, protocol.LinkID(3) // the first ones are not up
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			i := rapid.IntRange(0, len(links)-1).Draw(t, "link")
			switch rapid.IntRange(0, 9).Draw(t, "what") {
			case 0:
				last++
				links[i] = last
				o.up(last, "b")
			case 1:
				o.step(func(out *protocol.Out) { o.tree.NeighborDown(o.now, links[i], out) })
			case 2:
				o.publish(rapid.Uint8Range(0, 15).Draw(t, "stream"), rapid.IntRange(0, 1200).Draw(t, "size"))
			case 3:
				o.wait(time.Duration(rapid.SampledFrom([]int{1, 30, 90, 1000, 6000, 70_000}).Draw(t, "wait")) * time.Millisecond)
			default:
				o.recv(links[i], hostile(t))
			}
		}
		o.wait(70 * time.Second)
		if o.tree.missing != 0 || o.tree.waitingBytes != 0 || len(o.tree.windows) != 0 || o.tree.cache.count != 0 || o.tree.cache.bytes != 0 {
			t.Fatalf("after 70 s without messages: %d missing, %d bytes waiting, %d windows, %d cached", o.tree.missing, o.tree.waitingBytes, len(o.tree.windows), o.tree.cache.count)
		}
	})
}

func hostile(t *rapid.T) protocol.Message {
	stream := rapid.SampledFrom([]uint8{0, 0, 3, 3, 3, 15, 16, 255}).Draw(t, "stream")
	seq := rapid.OneOf(rapid.Uint64Range(0, 40), rapid.Uint64Range(100, 300), rapid.SampledFrom([]uint64{1<<64 - 1, 1<<64 - 2, 1 << 63, 1<<40 - 9, 1<<40 + 1}))
	origin := rapid.Custom(func(t *rapid.T) peer.ID {
		return peer.ID{rapid.SampledFrom([]byte("\x00abcdefghij")).Draw(t, "origin")}
	})
	rangeOf := rapid.Custom(func(t *rapid.T) protocol.Range {
		return protocol.Range{Origin: origin.Draw(t, "origin"), From: seq.Draw(t, "from"), To: seq.Draw(t, "to"), Round: rapid.Uint16().Draw(t, "round")}
	})
	id := protocol.MsgID{Origin: origin.Draw(t, "origin"), Stream: stream, Seq: seq.Draw(t, "seq")}
	list := rapid.SliceOfN(rangeOf, 0, 5).Draw(t, "ranges")
	if rapid.IntRange(0, 20).Draw(t, "long") == 0 {
		list = slices.Repeat(append(list, protocol.Range{Origin: idOf("x"), From: 1, To: 1 << 63}), 300)
	}
	switch rapid.IntRange(0, 9).Draw(t, "kind") {
	case 0:
		return protocol.IHave{Stream: stream, Ranges: list}
	case 1:
		return protocol.Graft{Stream: stream, Ranges: list, Origin: id.Origin}
	case 2:
		return protocol.GraftMiss{Stream: stream, Ranges: list}
	case 3:
		return protocol.Prune{Stream: stream, Origin: id.Origin}
	case 4:
		return protocol.Last{ID: id, Repeat: rapid.Byte().Draw(t, "repeat")}
	case 5:
		return protocol.Gossip{ID: id}
	case 6, 7:
		count := rapid.Uint32Range(1, 30).Draw(t, "count")
		return protocol.Gossip{ID: id, Body: protocol.CastBody{Payload: make([]byte, count), Count: count}}
	default:
		return protocol.Gossip{ID: id, Round: rapid.Uint16().Draw(t, "round"), Body: protocol.CastBody{Payload: make([]byte, rapid.IntRange(0, 1200).Draw(t, "size"))}}
	}
}

// A member that is no peer sends a direct broadcast. It may send only its own, and only those of topics.
func TestASideLinkCarriesOnlyTheTopicsOfItsOwnNode(t *testing.T) {
	sender := Target{Link: 9, Peer: idOf("b")}
	for name, c := range map[string]struct {
		id         protocol.MsgID
		isAdmitted bool
	}{
		"its own topic":        {protocol.MsgID{Origin: sender.Peer, Stream: topic, Seq: 1}, true},
		"another origin":       {protocol.MsgID{Origin: idOf("x"), Stream: topic, Seq: 1}, false},
		"the member list":      {protocol.MsgID{Origin: sender.Peer, Stream: protocol.DirStream, Seq: 1}, false},
		"the replicated state": {protocol.MsgID{Origin: sender.Peer, Stream: protocol.StateStream, Seq: 1}, false},
	} {
		tree := New(idOf("a"), Default())
		if got := tree.AdmitSide(sender, protocol.Gossip{ID: c.id, Direct: true}); got != c.isAdmitted {
			t.Errorf("%s: the broadcast is admitted: %t, want %t", name, got, c.isAdmitted)
		}
	}
}
