package scenarios

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

func TestTheExitCodeTellsWhetherACallDidWhatWasAsked(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		caller := w.Node(1)
		w.must(w.Node(3), "drain")
		for _, call := range []string{"multicall demo.echo", "multicall demo.echo --stream"} {
			w.awaitOutput(caller, spread, call, term.Partial, "--require serving")
			w.must(caller, call+" --require serving")
			w.must(caller, call+" --min-replies 2")
			w.awaitOutput(caller, spread, call+" --min-replies 2 --expect 3", term.Partial, "2 of 3 expected")
		}
		w.awaitOutput(caller, spread, "abcast demo.echo --confirm handler", term.Partial, "--require serving")
		w.Node(2).Kill()
		w.Sleep(30 * time.Second)
		for _, call := range []string{"multicall demo.echo", "multicall demo.echo --stream"} {
			if out, code := w.run(caller, call); code != term.Partial || strings.Count(out, "--require") != 1 {
				t.Errorf("%s must fail with a hint only for the drained node, and exits with %d:\n%s", call, code, out)
			}
		}
	})
}

func TestAllAttemptsOfACallShareItsTimeout(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 2}, func(t *testing.T, w world) {
		const timeout = 10 * time.Second
		app := w.Node(1).App()
		check(t, app.Handle(t.Context(), "slow", func(context.Context, *client.Request) (client.Payload, error) {
			<-time.After(timeout / 2)
			return client.Payload{}, nil
		}))
		began := time.Now()
		r, err := app.Multicall(t.Context(), "slow", client.Payload{}, client.RetryIfNotExecuted(), client.Timeout(timeout))
		check(t, err)
		if took := time.Since(began); took > timeout || took < timeout*3/4 || r.Summary.ExecutedNo != 1 {
			t.Errorf("the call took %v, and returned %+v", took, r)
		}
	})
}
