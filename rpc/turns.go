package rpc

import (
	"context"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/overlay/protocol"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// TurnMethod is the built-in method with which a new candidate for a role asks for rivals, see package buckets.
const TurnMethod = api.BuiltInPrefix + "turn"

// askForTurns returns the replies of the other members. Sidecars of the release b8cfa92 have none.
func (s *Service) askForTurns(ctx context.Context, question []byte) (answers [][]byte, err error) {
	payload := &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: question}}
	r, err := s.Multicall(ctx, &starlingv1.MulticallRequest{Method: TurnMethod, Payload: payload, Targets: &starlingv1.Selector{ExcludeSelf: true}})
	for _, v := range r.GetVerdicts() {
		answers = append(answers, v.GetPayload().GetData())
	}
	return answers, err
}

// answerTurn serves TurnMethod, also while the node drains, because its applications keep their roles. It returns false for other requests.
func (s *Service) answerTurn(d *protocol.Dispatch) bool {
	if d.Request.Method != TurnMethod || d.Request.Mode != protocol.ModeCall {
		return false
	}
	answer := s.Entries.Answer(d.Request.Payload)
	s.submitResult(d.ID, protocol.Result{Outcome: protocol.Replied, Executed: protocol.ExecutedYes, Stage: protocol.StageFinished, Payload: answer})
	return true
}
