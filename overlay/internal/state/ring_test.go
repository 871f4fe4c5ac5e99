package state

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/starlingmesh/starling/overlay/peer"
)

func idsUpTo(n int) (ids []peer.ID) {
	for i := 1; i <= n; i++ {
		ids = append(ids, peer.ID{byte(i >> 8), byte(i)})
	}
	return ids
}

func ringOf(self peer.ID, all []peer.ID) ring {
	return newRing(self, slices.DeleteFunc(slices.Clone(all), func(id peer.ID) bool { return id == self }))
}

// broadcast returns, for each node, the number of hops of each copy that it receives.
func broadcast(origin peer.ID, ringAt func(peer.ID) ring, isDead map[peer.ID]bool) map[peer.ID][]int {
	copies := map[peer.ID][]int{}
	var send func(r ring, after, until peer.ID, hops int)
	send = func(r ring, after, until peer.ID, hops int) {
		for to, until := range r.divide(after, until) {
			if isDead[to] {
				send(r, to, until, hops)
			} else if copies[to] = append(copies[to], hops); len(copies[to]) == 1 {
				send(ringAt(to), to, until, hops+1)
			}
		}
	}
	send(ringAt(origin), origin, origin, 1)
	return copies
}

func TestAnUpdateNeedsFewHops(t *testing.T) {
	for nodes, want := range map[int]int{1: 0, 2: 1, 9: 1, 10: 2, 64: 2, 512: 3} {
		all, most := idsUpTo(nodes), 0
		for _, hops := range broadcast(all[nodes/2], func(id peer.ID) ring { return ringOf(id, all) }, nil) {
			most = max(most, hops[0])
		}
		if most != want {
			t.Errorf("%d nodes need %d hops, want %d", nodes, most, want)
		}
	}
}

func TestEachReachableNodeReceivesOneCopy(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all := idsUpTo(rapid.IntRange(1, 200).Draw(t, "nodes"))
		origin, isDead := rapid.SampledFrom(all).Draw(t, "origin"), rapid.MapOf(rapid.SampledFrom(all), rapid.Just(true)).Draw(t, "dead")
		copies := broadcast(origin, func(id peer.ID) ring { return ringOf(id, all) }, isDead)
		for _, id := range all {
			want := 1
			if id == origin || isDead[id] {
				want = 0
			}
			if len(copies[id]) != want {
				t.Fatalf("%v receives %d copies, want %d", id, len(copies[id]), want)
			}
		}
	})
}

func TestDifferentMemberListsCauseNoLoop(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all := idsUpTo(100)
		some := func(id peer.ID) ring {
			unknown := rapid.MapOf(rapid.SampledFrom(all), rapid.Just(true)).Draw(t, "unknown")
			return slices.DeleteFunc(ringOf(id, all), func(id peer.ID) bool { return unknown[id] })
		}
		for id, hops := range broadcast(rapid.SampledFrom(all).Draw(t, "origin"), some, nil) {
			if len(hops) > 1 {
				t.Fatalf("%v receives %d copies", id, len(hops))
			}
		}
	})
}

func TestNeighborsAreFewAndSelectEachOther(t *testing.T) {
	for n := 1; n <= 70; n++ {
		all := idsUpTo(n)
		for _, id := range all {
			mine := ringOf(id, all).neighbors()
			if got := len(mine.IDs()); got < min(4, n-1) || got > 8 {
				t.Fatalf("one of %d nodes has %d neighbors", n, got)
			}
			for _, other := range mine.IDs() {
				if theirs := ringOf(other, all).neighbors(); !theirs.Has(id) {
					t.Fatalf("with %d nodes, %v is no neighbor of its neighbor %v", n, id, other)
				}
			}
		}
	}
}
