package localcluster

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/rpc/client"
)

// AppCommand is the name of the command that runs the example application of a sidecar.
const AppCommand = "demo-app"

// Methods of the example application.
const (
	EchoMethod  = "demo.echo"  // returns its payload and the name of the node
	SleepMethod = "demo.sleep" // sleeps for the duration in the payload, e.g. 300ms
)

// App returns the command that runs the example application. It shows everything that an application needs from the SDK.
func App() *cobra.Command {
	c := &cobra.Command{Use: AppCommand, Short: "Run the example application of demo and dev", Hidden: true, Args: term.NoArgs}
	socket := c.Flags().String("socket", "", "the sidecar's socket")
	c.RunE = func(c *cobra.Command, _ []string) error {
		return serve(c.Context(), *socket)
	}
	return c
}

// drainTimeout is the maximum time to finish the running requests before the application ends.
const drainTimeout = 20 * time.Second

// serve serves the methods until ctx ends. Then it finishes the running requests.
func serve(ctx context.Context, socket string) error {
	sidecar, err := client.Dial(ctx, client.Options{Socket: socket, Application: AppCommand, Wait: true})
	if err != nil {
		return err
	}
	methods := map[string]client.Handler{
		SleepMethod: sleep,
		EchoMethod: func(_ context.Context, r *client.Request) (client.Payload, error) {
			return client.Text(r.Payload.String() + " from " + sidecar.Node().Name), nil
		},
	}
	for name, h := range methods {
		if err := sidecar.Handle(ctx, name, h); err != nil {
			return errors.Join(err, sidecar.Close())
		}
	}
	<-ctx.Done()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainTimeout)
	defer cancel()
	return errors.Join(sidecar.Drain(ctx), sidecar.Close())
}

func sleep(ctx context.Context, r *client.Request) (client.Payload, error) {
	d, err := time.ParseDuration(r.Payload.String())
	if err != nil {
		return client.Payload{}, &client.AppError{Code: "bad_duration", Message: err.Error()}
	}
	select {
	case <-ctx.Done():
		return client.Payload{}, ctx.Err()
	case <-time.After(d):
		return client.Text("slept " + d.String()), nil
	}
}
