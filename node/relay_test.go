package node

import (
	"slices"
	"testing"
)

func TestARelayFormatsTheIDsOfAMemberListOnce(t *testing.T) {
	n := newLoneNode(t)
	defer n.Close()
	first := n.relay.Members()
	if !slices.Equal(first, []string{n.relay.Self()}) {
		t.Fatalf("the members are %v", first)
	}
	if allocations := testing.AllocsPerRun(100, func() { n.relay.Members() }); allocations > 1 {
		t.Errorf("%v allocations, want one for the copy", allocations)
	}
}
