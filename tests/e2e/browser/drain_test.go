package browser

import (
	"testing"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
)

func TestTheDrainOfAnotherNodeIsANote(t *testing.T) {
	w, b := visitCluster(t, localcluster.Options{Nodes: 2})

	mustRun(t, w, w.Node(2), "drain")

	b.shows("#problems .note", "node-2")
	b.shows("#problems .note", "drain --undo")
	b.shows("#headline", "The cluster is healthy")
	b.wait(`document.title.startsWith('healthy') && !document.querySelector('#problems .bad')`)
	if said, code := w.Run("check", "--socket", w.Node(2).Socket()); code == 0 {
		t.Errorf("the check passes on the drained node:\n%s", said)
	}
}
