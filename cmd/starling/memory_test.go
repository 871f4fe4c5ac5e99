package main

import (
	"runtime/debug"
	"strconv"
	"testing"

	"github.com/starlingmesh/starling/memory"
	"github.com/starlingmesh/starling/overlay"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestTheMemoryLimitStaysTheSameWhenTheNodeStartsAgain(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1 << 30))
	first, second := useMemory().Max(), useMemory().Max()
	if first == 0 || first != second {
		t.Errorf("the budget is %d bytes, and %d bytes after another start", first, second)
	}
}

func TestAllStateGroupsFitIntoTheSmallestBudget(t *testing.T) {
	o := overlay.Default()
	for i := range protocol.MaxStateGroups {
		o.Tags = append(o.Tags, protocol.StateGroupTag(strconv.Itoa(i)))
	}
	fitInto(memory.New(leastBudget), &o)
	group := o.Core.GroupState
	if all := protocol.MaxStateGroups * (group.TotalBytes + group.Shared.Bytes); all > leastBudget/4 {
		t.Errorf("the groups can use %d of %d bytes", all, leastBudget)
	}
	if err := group.Validate(); err != nil {
		t.Error(err)
	}
}
