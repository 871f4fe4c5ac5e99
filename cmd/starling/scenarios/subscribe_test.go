package scenarios

import (
	"io"
	"syscall"
	"testing"

	"github.com/starlingmesh/starling/cmd/starling/internal/cli"
	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/node/nodetest"
)

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

func TestSubscribeConfirmsOnlyWhatItHasWritten(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 1}, func(t *testing.T, w world) {
		for _, format := range []string{"--json=false", "--json"} {
			for out, want := range map[io.Writer]bool{io.Discard: true, fullDisk{}: false} {
				c := cli.Subscribe()
				c.SetArgs([]string{"news", "--count=1", format, "--socket", w.Node(1).Socket()})
				c.SetOut(term.Checked(out))
				c.SetErr(io.Discard)
				w.Go(func() { _ = c.ExecuteContext(w.Context()) })
				w.Sleep(spread)

				said, code := w.run(w.Node(1), "abcast --topic news --confirm handler")

				if (code == 0) != want {
					t.Errorf("%s to %T: want a confirmation: %t, got:\n%s", format, out, want, said)
				}
				w.Sleep(spread)
			}
		}
	})
}
