package nodetest

import (
	"slices"
	"testing"
	"testing/synctest"
)

func TestTheSeedDeterminesTheIDOfEachProcess(t *testing.T) {
	idsOf := func(seed string) (ids []string) {
		t.Setenv(seedVariable, seed)
		synctest.Test(t, func(t *testing.T) {
			c := Start(t, Options{Nodes: 2})
			ids = append(ids, c.Node(1).ID(), c.Node(2).ID())
			c.Node(1).Restart()
			ids = append(ids, c.Node(1).ID())
		})
		return ids
	}
	first, again, other := idsOf("7"), idsOf("7"), idsOf("8")
	if !slices.Equal(first, again) {
		t.Errorf("one seed gives %v and %v", first, again)
	}
	all := slices.Sorted(slices.Values(slices.Concat(first, other)))
	if len(slices.Compact(all)) != 6 {
		t.Errorf("two processes have the same ID: %v and %v", first, other)
	}
}
