package client_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/client"
)

// withExamples runs the tests and examples of this package. For the examples it starts a sidecar in this process, node-1 of
// three nodes, and an application that the examples talk to.
type withExamples struct{ *testing.M }

func (m withExamples) Run() int {
	stop, err := startExamples()
	if err != nil {
		fmt.Println("start the sidecar for the examples:", err)
		return 1
	}
	code := m.M.Run()
	if err := stop(); err != nil {
		fmt.Println("stop the sidecar for the examples:", err)
		return 1
	}
	return code
}

func startExamples() (stop func() error, err error) {
	dir, err := os.MkdirTemp("", "starling")
	if err != nil {
		return nil, err
	}
	socket := filepath.Join(dir, "api.sock")
	ctx, cancel := context.WithCancel(context.Background())
	end, err := serve(ctx, overlaytest.NewMesh(otherNodes, "node-1", "node-2", "node-3"), socket)
	if err != nil {
		cancel()
		return nil, err
	}
	if err := os.Setenv(client.EnvSocket, socket); err != nil {
		cancel()
		return nil, err
	}
	var wg sync.WaitGroup
	app, err := client.Dial(ctx, client.Options{})
	if err == nil {
		err = app.Handle(ctx, "cache.size", func(context.Context, *client.Request) (client.Payload, error) { return client.Text("42"), nil })
		wg.Go(func() { publish(ctx, app) })
	}
	return func() error {
		cancel()
		wg.Wait()
		_ = app.Close()
		_ = os.RemoveAll(dir)
		return end()
	}, err
}

// otherMethods ends the reason of node-3. The examples of the last release also run here, and expect this default.
var otherMethods = ", or any other method"

// otherNodes has the results of node-2 and node-3. The README compares the reason with that of a real sidecar.
func otherNodes(m *protocol.Member, r *protocol.Request) (protocol.CallVerdict, bool) {
	if m.Entry.Name == "node-3" {
		return protocol.CallVerdict{
			Verdict: protocol.NoHandler, Executed: protocol.ExecutedNo, Stage: protocol.StageFinished,
			Reason: "no application on this node serves " + r.Method + otherMethods,
		}, true
	}
	return overlaytest.Echo(m, &protocol.Request{Payload: []byte("17")})
}

// publish repeats a message until an example has received it.
func publish(ctx context.Context, app *client.Client) {
	for ctx.Err() == nil {
		r, err := app.Publish(ctx, "cache.invalidate", client.Text("user:42"), client.To("node-1"), client.ConfirmHandler())
		if err == nil && r.Verdicts[0].OK() {
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(10 * time.Millisecond): // it always expires
		}
	}
}
