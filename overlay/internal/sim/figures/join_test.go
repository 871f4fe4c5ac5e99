package figures

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// TestManyNewNodesAreCalledAtOnce starts many nodes that join a small cluster. Its nodes must soon call all of them. Nodes distrust many new
// members until they have connected to some of them.
func TestManyNewNodesAreCalledAtOnce(t *testing.T) {
	n := *large
	if testing.Short() {
		n = 100
	}
	c, _ := newCluster(t, 10, nil)
	c.Run(time.Minute)
	old := c.Running()
	for range n {
		c.start()
	}
	// missing returns how many of the new nodes one of the old ones does not know, or does not call.
	missing := func(isMissing func(*protocol.Member) bool) int {
		most := 0
		for _, o := range old {
			found := 0
			for _, m := range o.Core().Roster().Members {
				if !isMissing(m) {
					found++
				}
			}
			most = max(most, n+len(old)-found)
		}
		return most
	}
	known, _ := c.Until(time.Minute, func() bool {
		return missing(func(m *protocol.Member) bool { return m.Status != protocol.StatusAlive }) == 0
	})
	called, _ := c.Until(time.Minute, func() bool { return missing(func(m *protocol.Member) bool { return m.Doubtful }) == 0 })
	t.Logf("the old nodes know all new ones after %v, and call them %v later", known, called)
	if called > 100*time.Millisecond {
		t.Errorf("want at most 100 ms")
	}
	call := old[0].Ask(protocol.Selector{}, 2*time.Second, 32, 0)
	c.Until(3*time.Second, func() bool { return call.Done })
	if replied := call.Verdicts()["replied"]; replied != n+len(old) {
		t.Errorf("%d of %d nodes replied: %v", replied, n+len(old), call.Verdicts())
	}
	c.mustBeValid()
}
