package once

import (
	"strings"
	"testing"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// Callers read the code, or the beginning of the reason.
func TestARefusalStatesTheFateOfTheApplicationOnlyAtItsEnd(t *testing.T) {
	for group, want := range map[string]string{
		"starling.forward::ended":    "the node is leaving the cluster",
		"starling.forward::exited":   "the node is leaving the cluster; its application has exited",
		"starling.forward::returns":  "the node is leaving the cluster; its application still runs",
		"starling.forward::restarts": "the node is leaving the cluster; its application still runs",

		"starling.forward::restarts starling.forward::ended": "the node is leaving the cluster",
	} {
		self := &protocol.Entry{Groups: strings.Fields(group)}

		got := Rejected(Unwilling(self, true, true))

		if got.Reason != want || got.Code != protocol.CodeLeaving {
			t.Errorf("%s: want the code leaving and the reason %q, got %+v", group, want, got)
		}
	}
}
