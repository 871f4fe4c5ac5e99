package scenarios

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/cli"
)

func TestACommandThatEndsDuringARestartCausesNoGap(t *testing.T) {
	for argument, command := range map[string]func() *cobra.Command{"9": cli.Await, "news": cli.Subscribe} {
		t.Run(command().Name(), func(t *testing.T) {
			withPublisher(t, func(p publisher) {
				c := command()
				c.SetArgs([]string{argument, "--socket", p.Socket()})
				c.SetOut(io.Discard)
				c.SetErr(io.Discard)
				ctx, interrupt := context.WithCancel(p.c.Context())
				ended := make(chan error, 1)
				go func() { ended <- c.ExecuteContext(ctx) }()
				p.c.Sleep(time.Second)
				if len(ended) > 0 {
					p.t.Fatalf("the command has exited before the restart: %v", <-ended)
				}

				p.Stop()
				interrupt()
				<-ended
				p.Start()

				p.wantGaps(0, time.Minute)
			})
		})
	}
}
