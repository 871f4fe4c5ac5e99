package overlay

import (
	"reflect"
	"slices"
	"testing"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestTheResultsOfAStepReachTheHandlerTogetherAndInOrder(t *testing.T) {
	handler := &recorder{}
	o := &Overlay{core: newFakeCore(), handler: handler}
	events := []protocol.Output{
		protocol.CallStarted{}, protocol.CallVerdict{}, protocol.CallVerdict{}, protocol.Dispatch{}, protocol.CallDone{},
	}
	if err := o.step(want{outs: events}); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(handler.told, events) || !slices.Equal(handler.runs, []int{3, 1}) {
		t.Errorf("the handler has got %v, the events of calls in groups of %v", handler.told, handler.runs)
	}
}
