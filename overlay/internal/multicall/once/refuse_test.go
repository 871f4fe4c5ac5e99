package once

import (
	"testing"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// Callers read the code, or the beginning of the reason.
func TestARefusalStatesAnExitOnlyAtItsEnd(t *testing.T) {
	for group, want := range map[string]string{
		"starling.forward::ended":  "the node is leaving the cluster",
		"starling.forward::exited": "the node is leaving the cluster; its application has exited",
	} {
		self := &protocol.Entry{Groups: []string{group}}

		got := Rejected(Unwilling(self, true, true))

		if got.Reason != want || got.Code != protocol.CodeLeaving {
			t.Errorf("%s: want the code leaving and the reason %q, got %+v", group, want, got)
		}
	}
}
