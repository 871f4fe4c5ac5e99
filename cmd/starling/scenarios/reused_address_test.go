package scenarios

import (
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
)

// Docker gives a container the lowest free address at each start. Here the first of three nodes returns at the address
// of the second, with its own name and file. The second one stays away, or runs elsewhere behind a partition.
func TestANodeAtADepartedMembersAddressHasAMajorityUnlessThatMemberIsListed(t *testing.T) {
	quick.SkipHeavy(t)
	for _, secondRuns := range []bool{false, true} {
		inListedCluster(t, 3, func(t *testing.T, w world) {
			for _, n := range w.Nodes() {
				n.Stop()
			}
			first := w.AddAt("node-1", netip.MustParseAddrPort(w.Node(2).Address()).Addr())
			check(t, os.Rename(w.Node(1).MembersFile(), first.MembersFile()))
			listEachOther(first)
			if secondRuns {
				second := w.Add("node-2")
				listEachOther(first, second)
				w.Partition(second)
				second.Start()
			}

			first.Start()
			w.Sleep(2 * time.Minute)
			w.wantMajority(!secondRuns, first)
		})
	}
}
