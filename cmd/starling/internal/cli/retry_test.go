package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/internal/base/sock"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
	"github.com/starlingmesh/starling/rpc/starling/v1/starlingv1connect"
)

// scriptedCalls answers each multicall with its next step, and repeats the last one. A step is an error, or the value
// of executed for the only node.
type scriptedCalls struct {
	starlingv1connect.RpcServiceClient

	steps []any
}

func (s *scriptedCalls) Multicall(
	context.Context, *starlingv1.MulticallRequest,
) (*starlingv1.MulticallResponse, error) {
	step := s.steps[0]
	if len(s.steps) > 1 {
		s.steps = s.steps[1:]
	}
	if err, ok := step.(error); ok {
		return nil, err
	}
	result := &starlingv1.NodeVerdict{NodeId: "1", Name: "a", Executed: fmt.Sprint(step)}
	return &starlingv1.MulticallResponse{Verdicts: []*starlingv1.NodeVerdict{result}}, nil
}

func TestARetryOutlastsARestartOfItsOwnSidecar(t *testing.T) {
	leaving := fmt.Errorf("%s (%w)", protocol.WhyLeaving, CodeError(api.CallRefused))
	closed := CodeError(api.ShuttingDown)
	for name, test := range map[string]struct {
		steps []any
		want  string
	}{
		"before the first attempt":  {[]any{leaving, closed, "yes"}, "yes"},
		"between two attempts":      {[]any{"no", leaving, closed, errNodeUnknown, "yes"}, "yes"},
		"a name that never existed": {[]any{errNodeUnknown, "yes"}, "NODE_UNKNOWN"},
		"a retry may have run":      {[]any{"no", errors.New("EOF"), "yes"}, "maybe"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx := sock.WithDialer(t.Context(), func(context.Context, string) (net.Conn, error) {
				conn, _ := net.Pipe()
				return conn, nil
			})
			sidecar := retrier{&scriptedCalls{steps: test.steps}, "api.sock"}
			began := time.Now()

			response, err := sidecar.Multicall(ctx, &starlingv1.MulticallRequest{Timeout: "5s"})

			got := fmt.Sprint(err)
			if err == nil {
				got = response.GetVerdicts()[0].GetExecuted()
			}
			if took := time.Since(began); got != test.want || took > 5*time.Second {
				t.Errorf("%s: got %s after %v, want %s within the timeout", name, got, took, test.want)
			}
		})
	}
}

func TestARetryThatStartsBetweenTwoSidecarsWaitsWithinItsTimeout(t *testing.T) {
	for name, test := range map[string]struct {
		cause  error
		lasts  time.Duration
		left   string
		hasErr bool
	}{
		"a restart":     {fs.ErrNotExist, 2 * time.Second, "3s", false},
		"no successor":  {fs.ErrNotExist, time.Hour, "500ms", true},
		"no permission": {fs.ErrPermission, time.Hour, "5s", true},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := &starlingv1.MulticallRequest{Timeout: "5s"}
			began := time.Now()

			_, err := awaitSidecar(t.Context(), r, true, func() (API, error) {
				if time.Since(began) < test.lasts {
					return API{}, term.Exit{Code: term.NoAgent, Err: test.cause}
				}
				return API{}, nil
			})

			if r.GetTimeout() != test.left || (err != nil) != test.hasErr {
				t.Errorf("%s: got %v with %s left, want %+v", name, err, r.GetTimeout(), test)
			}
		})
	}
}
