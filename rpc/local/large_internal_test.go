package local

import (
	"net"
	"slices"
	"testing"

	"github.com/starlingmesh/starling/rpc/api/rawsession"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestALargePayloadHasAMessageOfItsOwn(t *testing.T) {
	const large = rawsession.OwnFrom + 1
	want := [][]int{{large}, {1, 2}, {large + 1}, {large + 2}, {3}}
	var all starlingv1.SessionResponse
	for _, size := range slices.Concat(want...) {
		event := &starlingv1.Event{Payload: &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: make([]byte, size)}}}
		all.Frames = append(all.Frames, &starlingv1.ServerFrame{Frame: &starlingv1.ServerFrame_Event{Event: event}})
	}
	here, there := net.Pipe()
	sent := make(chan error)
	go func() {
		err := (&rawStream{Conn: rawsession.New(here, 0)}).Send(&all)
		_ = here.Close()
		sent <- err
	}()
	var got [][]int
	for app := rawsession.New(there, 1<<20); ; {
		var m starlingv1.SessionResponse
		if app.Recv(&m) != nil {
			break
		}
		var sizes []int
		for _, f := range m.GetFrames() {
			sizes = append(sizes, len(f.GetEvent().GetPayload().GetData()))
		}
		got = append(got, sizes)
	}
	if err := <-sent; err != nil || !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("the messages have payloads of %v bytes, want %v; error %v", got, want, err)
	}
}
