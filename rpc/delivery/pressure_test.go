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

// Otherwise messages with large metadata would pass each window.
func TestMetadataCountsForTheSizeOfAMessage(t *testing.T) {
	r := protocol.Request{Meta: []protocol.Tag{{Key: "key", Value: "value"}}}

	if got, least := Size(&r), len("keyvalue"); got < least {
		t.Errorf("got %d bytes, want at least %d", got, least)
	}
}
