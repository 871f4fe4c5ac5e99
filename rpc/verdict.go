package rpc

import (
	"github.com/starlingmesh/starling/internal/base/codec"
	"github.com/starlingmesh/starling/overlay/protocol"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// sharedPayloadMax is the largest reply that shares an allocation with its result. A larger one must be free to go when
// the call drops it to save memory.
const sharedPayloadMax = 256

// newVerdict translates the result of a handler. It does not set the fields that describe the node.
func newVerdict(verdict protocol.Verdict, r *protocol.Result) *starlingv1.NodeVerdict {
	var all struct { // one allocation needs less CPU time than three
		verdict starlingv1.NodeVerdict
		payload starlingv1.Payload
		data    starlingv1.Payload_Data
	}
	nv := &all.verdict
	payload := &all.payload
	data := &all.data
	if len(r.Payload) > sharedPayloadMax {
		payload = &starlingv1.Payload{}
		data = &starlingv1.Payload_Data{}
	}
	nv.Verdict, nv.Executed, nv.Stage, nv.Reason = verdict.String(), r.Executed.String(), r.Stage.String(), r.Reason
	data.Data = r.Payload
	payload.Body = data
	payload.ContentType = r.ContentType
	switch verdict {
	case protocol.Replied:
		nv.Payload, nv.Reason = payload, ""
	case protocol.AppError:
		nv.Error = &starlingv1.AppError{Code: r.Code, Message: r.Reason}
		if len(r.Payload) > 0 || r.ContentType != "" {
			nv.Error.Details = payload
		}
	}
	return nv
}

// joinedType is the content type of joined results. The payload is a MulticallResponse.
const joinedType = "application/x-starling-results"

// joinVerdict returns the results of several applications on a node as the one result that the overlay transports for each node.
func joinVerdict(results []*starlingv1.NodeVerdict) protocol.Result {
	data, err := codec.MarshalAppend(nil, &starlingv1.MulticallResponse{Verdicts: results})
	if err != nil { // the text of an application is not valid UTF-8
		return protocol.Result{Outcome: protocol.ResultLost, Executed: protocol.ExecutedMaybe, Stage: protocol.StageFinished, Reason: err.Error()}
	}
	return protocol.Result{
		Outcome: protocol.Replied, Executed: protocol.ExecutedYes, Stage: protocol.StageFinished, ContentType: joinedType, Payload: data,
	}
}

// splitVerdict returns the results that Join joined. It returns nil for any other result.
func splitVerdict(r *protocol.Result) []*starlingv1.NodeVerdict {
	joined := &starlingv1.MulticallResponse{}
	if r.ContentType != joinedType || codec.Unmarshal(r.Payload, joined) != nil {
		return nil
	}
	return joined.GetVerdicts()
}
