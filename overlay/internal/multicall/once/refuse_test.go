package once

import (
	"testing"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestARefusalHasTheConditionAndItsWords(t *testing.T) {
	for c, want := range map[protocol.Condition]string{
		{App: protocol.AppGone}:   "the node is leaving the cluster",
		{App: protocol.AppExited}: "the node is leaving the cluster; its application has exited",

		{App: protocol.AppRuns, Return: protocol.ReturnPlain}: "the node is leaving the cluster; its application still runs",
		{App: protocol.AppGone, Return: protocol.ReturnPlain}: "the node is leaving the cluster",
	} {
		c.Version, c.Leaves = 1, true

		got, refuses := Refusal(&protocol.Entry{Condition: c}, true, true)

		if !refuses || got.Reason != want || got.Code != protocol.CodeLeaving || *got.Condition != c {
			t.Errorf("%+v: want the code leaving and the reason %q, got %+v", c, want, got)
		}
	}
}
