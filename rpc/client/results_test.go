package client_test

import (
	"testing"

	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/rpc/client"
)

func TestResultsWithFewerRepliesThanExpectedAreNotComplete(t *testing.T) {
	c := newSidecar(t, overlaytest.Echo).dial()
	nobody := client.Tagged("role", "unused")
	for name, test := range map[string]struct {
		targets, expectation client.CallOption
		isComplete           bool
	}{
		"enough replies":           {client.To("b", "c"), client.Expect(2), true},
		"too few replies":          {client.To("b", "c"), client.Expect(3), false},
		"no target, none expected": {nobody, client.Expect(0), true},
		"no target, one expected":  {nobody, client.Expect(1), false},
		"no target for a quorum":   {nobody, client.MinReplies(2), false},
	} {
		r, err := c.Multicall(t.Context(), "m", client.Text("hi"), test.targets, test.expectation)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if r.Complete() != test.isComplete {
			t.Errorf("%s: Complete() is %t for %+v", name, r.Complete(), r)
		}
	}
}
