package wire

import (
	"fmt"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// code is the first byte of a frame. It identifies the message. A code is never reused for
// another message.
type code uint8

const (
	codeHello   code = 1
	codeRefusal code = 2

	codeJoin         code = 8
	codeForwardJoin  code = 9
	codeNeighbor     code = 10
	codeAccept       code = 11
	codeRefuse       code = 12
	codeBye          code = 13
	codeShuffle      code = 14
	codeShuffleReply code = 15

	codeGossip    code = 16
	codeIHave     code = 17
	codeGraft     code = 18
	codeGraftMiss code = 19
	codePrune     code = 20
	codeLast      code = 21

	codePing        code = 24
	codePong        code = 25
	codeSyncHashes  code = 26
	codeSyncRecords code = 27

	codeStateDigest   code = 28
	codeStatePull     code = 29
	codeStateReplicas code = 30
	codeGroupUpdate   code = 31

	codeCall          code = 32
	codeCallAccepted  code = 33
	codeCallDuplicate code = 34
	codeEcho          code = 35
	codeOrphanResults code = 36
	codeCancel        code = 37
	codePull          code = 38
	codeCallBody      code = 39
	codeAsk           code = 40
	codeAnswer        code = 41
	codeStatusAsk     code = 42
	codeStatusAnswer  code = 43
	codeHelp          code = 44
	codeHelpless      code = 45
	lastCode          code = 46

	firstMessage = codeJoin

	// firstOptional is the first code that a receiver can skip if it does not know the
	// message. An unknown code below closes the connection.
	firstOptional code = 128
)

var names = [lastCode]string{
	codeHello: "hello", codeRefusal: "refusal",
	codeJoin: "join", codeForwardJoin: "forward_join", codeNeighbor: "neighbor", codeAccept: "accept",
	codeRefuse: "refuse", codeBye: "bye", codeShuffle: "shuffle", codeShuffleReply: "shuffle_reply",
	codeGossip: "gossip", codeIHave: "ihave", codeGraft: "graft", codeGraftMiss: "graft_miss",
	codePrune: "prune", codeLast: "last",
	codePing: "ping", codePong: "pong", codeSyncHashes: "sync_hashes", codeSyncRecords: "sync_records",
	codeStateDigest: "state_digest", codeStatePull: "state_pull", codeStateReplicas: "state_replicas", codeGroupUpdate: "group_update",
	codeCall: "call", codeCallAccepted: "call_accepted", codeCallDuplicate: "call_duplicate", codeEcho: "echo", codeOrphanResults: "orphan_results",
	codeCancel: "cancel", codePull: "pull", codeCallBody: "call_body", codeAsk: "ask", codeAnswer: "answer",
	codeStatusAsk: "status_ask", codeStatusAnswer: "status_answer", codeHelp: "help", codeHelpless: "helpless",
}

// String returns the name of the message, or "unknown".
func (c code) String() string {
	if c >= lastCode || names[c] == "" {
		return "unknown"
	}
	return names[c]
}

func codeOf(m protocol.Message) code { //nolint:funlen // one case for each message
	switch m.(type) {
	case protocol.Join:
		return codeJoin
	case protocol.ForwardJoin:
		return codeForwardJoin
	case protocol.Neighbor:
		return codeNeighbor
	case protocol.Accept:
		return codeAccept
	case protocol.Refuse:
		return codeRefuse
	case protocol.Bye:
		return codeBye
	case protocol.Shuffle:
		return codeShuffle
	case protocol.ShuffleReply:
		return codeShuffleReply
	case protocol.Gossip:
		return codeGossip
	case protocol.IHave:
		return codeIHave
	case protocol.Graft:
		return codeGraft
	case protocol.GraftMiss:
		return codeGraftMiss
	case protocol.Prune:
		return codePrune
	case protocol.Last:
		return codeLast
	case protocol.Ping:
		return codePing
	case protocol.Pong:
		return codePong
	case protocol.SyncHashes:
		return codeSyncHashes
	case protocol.SyncRecords:
		return codeSyncRecords
	case protocol.StateDigest:
		return codeStateDigest
	case protocol.StatePull:
		return codeStatePull
	case protocol.StateReplicas:
		return codeStateReplicas
	case protocol.GroupUpdate:
		return codeGroupUpdate
	case protocol.Call:
		return codeCall
	case protocol.CallAccepted:
		return codeCallAccepted
	case protocol.CallDuplicate:
		return codeCallDuplicate
	case protocol.Echo:
		return codeEcho
	case protocol.OrphanResults:
		return codeOrphanResults
	case protocol.Cancel:
		return codeCancel
	case protocol.Pull:
		return codePull
	case protocol.CallBody:
		return codeCallBody
	case protocol.Ask:
		return codeAsk
	case protocol.Answer:
		return codeAnswer
	case protocol.StatusAsk:
		return codeStatusAsk
	case protocol.StatusAnswer:
		return codeStatusAnswer
	case protocol.Help:
		return codeHelp
	case protocol.Helpless:
		return codeHelpless
	default:
		panic(fmt.Sprintf("wire: no code for %T", m))
	}
}
