package state

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

type noMembers struct{}

func (noMembers) Member(peer.ID) *protocol.Member { return nil }

// A copy needs many responses. Meanwhile pulls end and begin again, so responses to earlier ones arrive at any time.
func TestANewNodeIsSyncingUntilItHasAllEntries(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const entries = 12
		now, cfg, out := time.Unix(1_700_000_000, 0), Default(), &protocol.Out{}
		cfg.Group, cfg.ChunkBytes = "shop", 1000
		old := New(cfg, peer.ID{1}, 1, noMembers{}, now)
		for i := range entries {
			old.WriteShared(now, &protocol.WriteShared{Key: fmt.Sprint("carts@shop/", i)}, &protocol.Out{})
		}
		fits := rapid.Bool().Draw(t, "fits")
		if !fits {
			cfg.Shared.Bytes = 2000
		}
		fresh := New(cfg, peer.ID{2}, 1, noMembers{}, now)
		fresh.progress.syncing = true
		fresh.NeighborUp(1, out)
		deliver := func(i int) {
			send, _ := out.List[i].(protocol.Send)
			out.List = slices.Delete(out.List, i, i+1)
			switch m := send.Msg.(type) {
			case protocol.StatePull:
				old.Receive(now, 1, fresh.self, m, out)
			case protocol.StateReplicas:
				fresh.Receive(now, 1, old.self, m, out)
			default:
			}
			if has := fresh.Stats().Entries; fresh.HasCopied() && has < entries {
				t.Fatalf("R12: the node is synced with %d of %d entries", has, entries)
			}
		}
		for range 40 {
			if len(out.List) == 0 || rapid.IntRange(0, 5).Draw(t, "interrupt") == 5 {
				fresh.EndPull(now, 1, out)
				fresh.PullFromAll(now, out)
			} else {
				deliver(rapid.IntRange(0, len(out.List)-1).Draw(t, "message"))
			}
		}
		for len(out.List) > 0 {
			deliver(0)
		}
		if fits && !fresh.HasCopied() {
			t.Fatal("the copy does not end")
		}
	})
}

func TestANewNodeDoesNotTrustAnotherNewNode(t *testing.T) {
	now, out := time.Unix(1_700_000_000, 0), &protocol.Out{}
	s := New(Default(), peer.ID{2}, 1, noMembers{}, now)
	s.progress.syncing = true
	s.NeighborUp(1, out)
	for _, syncing := range []bool{true, false} {
		s.PullFromAll(now, out)
		s.Receive(now, 1, peer.ID{1}, protocol.StateReplicas{Syncing: syncing}, out)
		if s.HasCopied() == syncing || s.AllPeersAreNew() != syncing {
			t.Fatalf("R12: the peer is syncing: %t; copied: %t; all peers are new: %t", syncing, s.HasCopied(), s.AllPeersAreNew())
		}
	}
}

// A node that has the entries still needs a complete peer, from which it gets the members.
func TestANewNodeThatLosesItsSourceFindsAnother(t *testing.T) {
	now, out := time.Unix(1_700_000_000, 0), &protocol.Out{}
	old, fresh := New(Default(), peer.ID{1}, 1, noMembers{}, now), New(Default(), peer.ID{2}, 1, noMembers{}, now)
	fresh.progress.syncing = true
	for id := protocol.LinkID(1); id <= 3; id++ {
		fresh.NeighborUp(id, out)
		fresh.PullFromAll(now, out)
		for ; len(out.List) > 0; out.List = out.List[1:] {
			switch send, _ := out.List[0].(protocol.Send); m := send.Msg.(type) {
			case protocol.StatePull:
				old.Receive(now, id, fresh.self, m, out)
			case protocol.StateReplicas:
				fresh.Receive(now, id, old.self, m, out)
			default:
			}
		}
		if !fresh.HasCopied() || fresh.Source() != id {
			t.Fatalf("with the peer at link %d: copied: %t; the source is link %d", id, fresh.HasCopied(), fresh.Source())
		}
		fresh.NeighborDown(now, id, out)
	}
}
