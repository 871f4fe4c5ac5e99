package scenarios

import (
	"testing"

	"github.com/starlingmesh/starling/node/nodetest"
)

func TestAnApplicationThatSurvivesSIGQUITCountsAgain(t *testing.T) {
	for _, survives := range []bool{true, false} {
		inCluster(t, nodetest.Options{Nodes: 2}, func(t *testing.T, w world) {
			n := w.Node(2)
			n.Client().Kill()
			lapse := n.Quit()
			if !survives {
				n.App().Kill()
			}
			w.Sleep(spread)
			if lapse() != survives {
				t.Errorf("survives %t: the stop has lapsed: %t", survives, !survives)
			}
			n.App().Kill()
			w.Sleep(spread)
			said, code := w.run(w.Node(1), "multicall "+nodetest.EchoMethod+" --require serving")
			if (code != 0) != survives {
				t.Errorf("survives %t: exit code %d: %s", survives, code, said)
			}
		})
	}
}
