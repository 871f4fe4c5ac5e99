package local

import (
	"github.com/starlingmesh/starling/internal/base/codec"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// grpcMessageMax is the maximum size of a message that gRPC clients accept by default, in bytes. They end the session if one is larger.
const grpcMessageMax = 4 << 20

// grpcStream sends only messages that the client accepts.
type grpcStream struct {
	stream
	app *rpc.App
	max int // bytes; 0 before the session has started
}

// Send sends the frames of a message that is too large one by one. A frame that is too large alone loses its payloads.
func (g *grpcStream) Send(m *starlingv1.SessionResponse) error {
	if g.max == 0 || codec.Size(m) <= g.max {
		return g.stream.Send(m) //nolint:wrapcheck // see Server.send
	}
	for _, f := range m.GetFrames() {
		one := &starlingv1.SessionResponse{Frames: []*starlingv1.ServerFrame{f}}
		if codec.Size(one) > g.max {
			one.Frames[0] = g.shrink(f)
		}
		if one.GetFrames()[0] == nil {
			continue
		}
		if err := g.stream.Send(one); err != nil {
			return err //nolint:wrapcheck // see Server.send
		}
	}
	return nil
}

const tooLargeForClient = "more than its gRPC client accepts; raise the limit of the client and message_max in Hello"

// shrink returns a frame without its payloads, or nil if the application does not need it.
func (g *grpcStream) shrink(f *starlingv1.ServerFrame) *starlingv1.ServerFrame {
	switch f := f.GetFrame().(type) {
	case *starlingv1.ServerFrame_Verdict:
		g.dropReplies(f.Verdict.GetVerdict())
	case *starlingv1.ServerFrame_Done:
		if v := f.Done.GetCall().GetVerdict(); v != nil {
			g.dropReplies(v)
		}
		g.dropReplies(f.Done.GetMulticall().GetVerdicts()...)
		g.dropReplies(f.Done.GetMulticall().GetExtra()...)
	case *starlingv1.ServerFrame_Request:
		g.app.Reject(f.Request.GetId(), "the request is too large for the application: "+tooLargeForClient)
		return nil
	case *starlingv1.ServerFrame_Event:
		e := f.Event
		g.app.Acknowledge(e)
		g.app.Reject(e.GetId(), "the message is too large for the application: "+tooLargeForClient)
		return &starlingv1.ServerFrame{Frame: &starlingv1.ServerFrame_Event{Event: &starlingv1.Event{
			Topic: e.GetTopic(), OriginId: e.GetOriginId(), Origin: e.GetOrigin(), Gap: max(e.GetCount(), 1), EarlierUnknown: e.GetEarlierUnknown(),
			Reason: "a message was larger than the application accepts: " + tooLargeForClient,
		}}}
	}
	return f
}

// dropReplies removes the replies that do not fit into one message together. The others stay.
func (g *grpcStream) dropReplies(verdicts ...*starlingv1.NodeVerdict) {
	const spare = 1 << 10 // for everything except the payload of a result
	left := g.max - spare*(len(verdicts)+1)
	for _, v := range verdicts {
		if left -= len(v.GetPayload().GetData()) + len(v.GetError().GetDetails().GetData()); left >= 0 {
			continue
		}
		left += len(v.GetPayload().GetData()) + len(v.GetError().GetDetails().GetData())
		v.Payload, v.Error = nil, nil
		v.Verdict, v.Reason = protocol.ResultLost.String(), "the reply is too large for the caller: "+tooLargeForClient
	}
}
