package cli

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/internal/base/idle"
	"github.com/starlingmesh/starling/rpc/client"
)

// App returns the command that runs the example application. It shows everything that an application needs from the SDK.
func App() *cobra.Command {
	c := &cobra.Command{Use: localcluster.AppCommand, Short: "Run the example application of demo and dev", Hidden: true, Args: term.NoArgs}
	socket := c.Flags().String("socket", "", "the sidecar's socket")
	c.RunE = func(c *cobra.Command, _ []string) error {
		return serveDemo(c.Context(), *socket)
	}
	return c
}

// demoDrainTimeout is the maximum time to finish the running requests before the application ends.
const demoDrainTimeout = 20 * time.Second

// serveDemo serves the methods until ctx ends. Then it finishes the running requests.
func serveDemo(ctx context.Context, socket string) error {
	sidecar, err := client.Dial(ctx, client.Options{Socket: socket, Application: localcluster.AppCommand, Wait: true})
	if err != nil {
		return err
	}
	methods := map[string]client.Handler{
		localcluster.SleepMethod: sleep,
		localcluster.EchoMethod: func(_ context.Context, r *client.Request) (client.Payload, error) {
			return client.Text(r.Payload.String() + " from " + sidecar.Node().Name), nil
		},
	}
	for name, h := range methods {
		err := sidecar.Handle(ctx, name, h)
		for errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil { // many nodes start on a busy machine
			err = sidecar.Handle(ctx, name, h)
		}
		if err != nil {
			return errors.Join(err, sidecar.Close())
		}
	}
	<-ctx.Done()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), demoDrainTimeout)
	defer cancel()
	return errors.Join(sidecar.Drain(ctx), sidecar.Close())
}

func sleep(ctx context.Context, r *client.Request) (client.Payload, error) {
	d, err := time.ParseDuration(r.Payload.String())
	if err != nil {
		return client.Payload{}, &client.AppError{Code: "bad_duration", Message: err.Error()}
	}
	if err := idle.Sleep(ctx, d); err != nil {
		return client.Payload{}, err
	}
	return client.Text("slept " + d.String()), nil
}
