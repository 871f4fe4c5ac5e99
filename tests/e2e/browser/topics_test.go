package browser

import (
	"strings"
	"testing"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
)

func TestATopicSaysInItsRowThatNodesAreMissing(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 3, Faults: true})
	for _, node := range []int{1, 3} {
		if _, err := w.Node(node).Client().Listen(t.Context(), "news"); err != nil {
			t.Fatal(err)
		}
	}
	w.Meet(w.Node(1), w.Node(3))
	if row := b.shows("#topics tbody", "node-1, node-3"); strings.Contains(row, "or more") {
		t.Errorf("with all nodes, the row is %q", row)
	}

	mustRun(t, w, w.Node(3), "fault", "cut", "*", "--for", "1h")

	b.shows("#topics tbody", "1 or more")
	b.shows("#topics tbody", "node-1 (some nodes are missing)")
	b.shows("#topics-missing", "node-3")
	b.picture("partition")
}
