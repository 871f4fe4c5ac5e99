package scenarios

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
)

func TestServedMethodsAreSavedAtTheStop(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 1}, func(t *testing.T, w world) {
		n := w.Node(1)
		path := strings.TrimSuffix(n.MembersFile(), "members") + "served"
		w.Sleep(time.Second)
		check(t, os.Remove(path)) // no method changes from now on, so only the stop can write it again
		n.Stop()
		text, err := os.ReadFile(path)
		check(t, err)
		wantWords(t, "the file", string(text), nodetest.EchoMethod)
	})
}
