package node

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/rpc"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// The recoverer retries its own calls, so nothing else makes up for them.
func TestTheResultOfARecoveryHasNoFollowUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newLoneNode(t, "recover: {clear: clear}", "forward: [{method: clear, url: 'http://127.0.0.1:8080/'}]")
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go func() { _ = n.Run(ctx) }() // the calls fail if the node does
		time.Sleep(time.Minute)

		for origin, want := range map[string]string{"": api.FollowUpRecovery, recoveryOrigin: ""} {
			caller := rpc.WithCaller(ctx, rpc.Caller{Origin: origin})
			r, err := n.calls.Multicall(caller, &starlingv1.MulticallRequest{Method: "clear"})
			if err != nil || r.GetVerdicts()[0].GetFollowUp() != want {
				t.Errorf("the origin %q got %v, %v; want the follow-up %q", origin, r.GetVerdicts(), err, want)
			}
		}

		stop()
		time.Sleep(time.Minute) // until it has left
	})
}
