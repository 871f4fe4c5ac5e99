package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

func TestACallToAllNodesStopsWaitingForItsSidecarBeforeItsTimeout(t *testing.T) {
	for timeout, want := range map[time.Duration]time.Duration{
		2 * time.Second: 1800 * time.Millisecond, 20 * time.Second: 19500 * time.Millisecond,
	} {
		for _, isKilled := range []bool{true, false} {
			t.Run(fmt.Sprint(timeout, " ", isKilled), func(t *testing.T) {
				restarting(t, func(t *testing.T, c *nodetest.Cluster, app *nodetest.App) {
					type sender func(context.Context, string, client.Payload, ...client.CallOption) (*client.Results, error)
					send := func(name string, call sender) {
						began := time.Now()
						_, err := call(t.Context(), "m", client.Payload{}, client.Timeout(timeout), client.ConfirmHandler())
						if _, isUnsent := errors.AsType[*client.Error](err); isUnsent && time.Since(began) != want {
							t.Errorf("%s: %v after %v, want %v", name, err, time.Since(began), want)
						} else if isKilled && !isUnsent {
							t.Errorf("%s: got %v, want an unsent call", name, err)
						}
					}
					if isKilled {
						c.Node(1).Kill()
					} else {
						c.Node(1).Terminate()
					}
					for range 20 { // a sidecar that stops accepts the first ones, and refuses the next ones
						c.Sleep(50 * time.Millisecond)
						c.Go(func() { send("multicall", app.Multicall) })
						c.Go(func() { send("abcast", app.Abcast) })
					}
					c.Sleep(2 * timeout)
				})
			})
		}
	}
}
