package delivery

import (
	"testing"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/flow"
)

func TestAQuestionNamesNoMoreNodesThanTheWireAllows(t *testing.T) {
	d := newDriver(t)

	d.m.ask(make([]flow.Question, protocol.MaxSelectIDs+1))
	d.report("ask")

	if len(d.open) != 2 {
		t.Errorf("want two calls, got %s", &d.log)
	}
}
