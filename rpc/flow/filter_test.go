package flow

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestAFilterHasItsAddressesAndFewOthers(t *testing.T) {
	for _, count := range []int{0, 1, 100, 4096} {
		var rooms []string
		for i := range count {
			rooms = append(rooms, fmt.Sprint("room.", i))
		}
		f, others := NewFilter(count, slices.Values(rooms)), 0
		if i := slices.IndexFunc(rooms, func(room string) bool { return !f.MayHave(room) }); i >= 0 || len(f) > FilterMax {
			t.Errorf("a filter of %d bytes for %d addresses lacks number %d", len(f), count, i)
		}
		for i := range 10_000 {
			if f.MayHave(fmt.Sprint("room.", count+i)) {
				others++
			}
		}
		if others > 100 {
			t.Errorf("a filter of %d addresses has %d of 10,000 others", count, others)
		}
	}
}

func TestTheHoldOfAWholeNodeConcernsOnlyTheTopicsInItsFilter(t *testing.T) {
	var h Holds
	now := time.Unix(1000, 0)
	waits := func(address string) bool {
		wait, _ := h.Wait(now, Message{Address: address})
		return wait > 0
	}
	h.Notice(now, Holder{Node: slow}, Notice{Only: NewFilter(1, slices.Values([]string{"busy"}))})
	if !waits("busy") || waits("other") {
		t.Error("the hold does not follow its filter")
	}
	h.Notice(now, Holder{Node: slow}, Notice{})
	if !waits("other") {
		t.Error("a hold without a filter does not concern all addresses")
	}
}
