package client

import (
	"errors"
	"testing"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestARollingCallIsNotSentToASidecarThatWouldIgnoreTheBatches(t *testing.T) {
	request := collect(t.Context(), callTimeout, callTimeoutMax, []CallOption{Batch(1)}).multicallRequest(t.Context(), "m", Payload{})
	for _, start := range []*starlingv1.StartCall{
		{What: &starlingv1.StartCall_Multicall{Multicall: request}}, {What: &starlingv1.StartCall_MulticallStream{MulticallStream: request}},
	} {
		if e, ok := errors.AsType[*Error](supported(&starlingv1.Welcome{Revision: 3}, start)); !ok || e.Code != "SIDECAR_TOO_OLD" {
			t.Errorf("%v: %v", start, e)
		}
	}
}
