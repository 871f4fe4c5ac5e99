package scenarios

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
)

func TestStatusShowsHowTheViewsReplaceAPeer(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 8, NoApps: true}, func(t *testing.T, w world) {
		self := w.Node(1)
		// awaitViews waits until each of these nodes is in exactly one view, and returns the active view.
		awaitViews := func(others []*nodetest.Node) (active []string) {
			w.Await("the views have all other nodes", time.Minute, func() error {
				said := w.must(self, "status --views")
				first, second, _ := strings.Cut(said, "passive view")
				active = slices.DeleteFunc(strings.Fields(first), func(s string) bool { return !strings.Contains(s, "-") })
				isMissing := func(n *nodetest.Node) bool { return !strings.Contains(said, n.Name) }
				total := len(active) + strings.Count(second, "node-")
				if len(active) < 4 || total != len(others) || slices.ContainsFunc(others, isMissing) {
					return fmt.Errorf("the views are:\n%s", said)
				}
				return nil
			})
			return active
		}
		peer := awaitViews(w.Except(self))[0]
		killed := w.Nodes()[slices.IndexFunc(w.Nodes(), func(n *nodetest.Node) bool { return n.Name == peer })]
		killed.Kill()
		awaitViews(w.Except(self, killed))
	})
}
