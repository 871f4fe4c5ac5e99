package scenarios

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
)

// The three gaps stand for the lost session, the time without a connection, and what was on its way when that came up.
func TestTheGapsForARestartOfTheOwnSidecarDoNotGrowWithThePublishers(t *testing.T) {
	quick.SkipHeavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 7, NoApps: true})
		r := readTopic(c, c.Node(1), "prices")
		publishers := c.Nodes()[1:]
		publishInTurn := func(rounds int) {
			for range rounds {
				for _, n := range publishers {
					publishText(t, n, n.Name)
					c.Sleep(20 * time.Millisecond)
				}
			}
		}
		publishInTurn(3)
		// Rarely the first connection does not last, and each publisher's messages resume with a gap of their own.
		var counts []int
		for range 3 {
			c.Node(1).Restart()
			publishInTurn(25)
			gaps := slices.DeleteFunc(r.take(), func(e string) bool { return e != gapMark })
			counts = append(counts, len(gaps))
		}
		if fewest := slices.Min(counts); fewest < 1 || fewest > 3 {
			t.Errorf("the restarts caused %v gaps", counts)
		}
	})
}
