package wire

import (
	"fmt"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// write encodes the fields of a message.
func (c *codec) write(m protocol.Message) { //nolint:funlen // one case for each message
	switch m := m.(type) {
	case protocol.Join:
		c.join(&m)
	case protocol.ForwardJoin:
		c.forwardJoin(&m)
	case protocol.Neighbor:
		c.neighbor(&m)
	case protocol.Accept:
		c.accept(&m)
	case protocol.Refuse:
		c.refuse(&m)
	case protocol.Bye:
		c.bye(&m)
	case protocol.Shuffle:
		c.shuffle(&m)
	case protocol.ShuffleReply:
		c.shuffleReply(&m)
	case protocol.Gossip:
		c.gossip(&m)
	case protocol.IHave:
		c.ranges(&m.Stream, &m.Ranges)
	case protocol.Graft:
		c.graft(&m)
	case protocol.GraftMiss:
		c.ranges(&m.Stream, &m.Ranges)
	case protocol.Prune:
		c.prune(&m)
	case protocol.Last:
		c.last(&m)
	case protocol.Ping:
		c.ping(&m)
	case protocol.Pong:
		c.pong(&m)
	case protocol.SyncHashes:
		c.syncHashes(&m)
	case protocol.SyncRecords:
		c.syncRecords(&m)
	case protocol.StateDigest:
		c.stateDigest(&m)
	case protocol.StatePull:
		c.statePull(&m)
	case protocol.StateReplicas:
		c.stateReplicas(&m)
	case protocol.GroupUpdate:
		c.groupUpdate(&m)
	case protocol.Call:
		c.call(&m)
	case protocol.CallAccepted:
		c.receipt(&m.ID, &m.Round)
	case protocol.CallDuplicate:
		c.receipt(&m.ID, &m.Round)
	case protocol.Echo:
		c.echo(&m)
	case protocol.OrphanResults:
		c.orphanResults(&m)
	case protocol.Cancel:
		c.callID(&m.ID)
	case protocol.Pull:
		c.callID(&m.ID)
	case protocol.CallBody:
		c.callBody(&m)
	case protocol.Ask:
		c.ask(&m)
	case protocol.Answer:
		c.answer(&m)
	case protocol.StatusAsk:
		c.callID(&m.ID)
	case protocol.StatusAnswer:
		c.statusAnswer(&m)
	case protocol.Help:
		c.help(&m)
	case protocol.Helpless:
		c.helpless(&m)
	default:
		panic(fmt.Sprintf("wire: no frame for %T", m))
	}
}

// read decodes the fields of a message. It returns nil for a message that this version
// can skip.
func (c *codec) read(code code) protocol.Message {
	switch code {
	case codeJoin:
		var m protocol.Join
		c.join(&m)
		return m
	case codeForwardJoin:
		var m protocol.ForwardJoin
		c.forwardJoin(&m)
		return m
	case codeNeighbor:
		var m protocol.Neighbor
		c.neighbor(&m)
		return m
	case codeAccept:
		var m protocol.Accept
		c.accept(&m)
		return m
	case codeRefuse:
		var m protocol.Refuse
		c.refuse(&m)
		return m
	case codeBye:
		var m protocol.Bye
		c.bye(&m)
		return m
	case codeShuffle:
		var m protocol.Shuffle
		c.shuffle(&m)
		return m
	case codeShuffleReply:
		var m protocol.ShuffleReply
		c.shuffleReply(&m)
		return m
	case codeGossip:
		var m protocol.Gossip
		c.gossip(&m)
		return m
	case codeIHave:
		var m protocol.IHave
		c.ranges(&m.Stream, &m.Ranges)
		return m
	case codeGraft:
		var m protocol.Graft
		c.graft(&m)
		return m
	case codeGraftMiss:
		var m protocol.GraftMiss
		c.ranges(&m.Stream, &m.Ranges)
		return m
	case codePrune:
		var m protocol.Prune
		c.prune(&m)
		return m
	case codeLast:
		var m protocol.Last
		c.last(&m)
		return m
	default:
		return c.readDirectory(code)
	}
}

func (c *codec) readDirectory(code code) protocol.Message {
	switch code {
	case codePing:
		var m protocol.Ping
		c.ping(&m)
		return m
	case codePong:
		var m protocol.Pong
		c.pong(&m)
		return m
	case codeSyncHashes:
		var m protocol.SyncHashes
		c.syncHashes(&m)
		return m
	case codeSyncRecords:
		var m protocol.SyncRecords
		c.syncRecords(&m)
		return m
	default:
		return c.readWave(code)
	}
}

func (c *codec) readWave(code code) protocol.Message {
	switch code {
	case codeCall:
		var m protocol.Call
		c.call(&m)
		return m
	case codeCallAccepted:
		var m protocol.CallAccepted
		c.receipt(&m.ID, &m.Round)
		return m
	case codeCallDuplicate:
		var m protocol.CallDuplicate
		c.receipt(&m.ID, &m.Round)
		return m
	case codeEcho:
		var m protocol.Echo
		c.echo(&m)
		return m
	case codeOrphanResults:
		var m protocol.OrphanResults
		c.orphanResults(&m)
		return m
	case codeCancel:
		var m protocol.Cancel
		c.callID(&m.ID)
		return m
	case codePull:
		var m protocol.Pull
		c.callID(&m.ID)
		return m
	case codeCallBody:
		var m protocol.CallBody
		c.callBody(&m)
		return m
	default:
		return c.readDirect(code)
	}
}

func (c *codec) readDirect(code code) protocol.Message {
	switch code {
	case codeAsk:
		var m protocol.Ask
		c.ask(&m)
		return m
	case codeAnswer:
		var m protocol.Answer
		c.answer(&m)
		return m
	case codeStatusAsk:
		var m protocol.StatusAsk
		c.callID(&m.ID)
		return m
	case codeStatusAnswer:
		var m protocol.StatusAnswer
		c.statusAnswer(&m)
		return m
	case codeHelp:
		var m protocol.Help
		c.help(&m)
		return m
	case codeHelpless:
		var m protocol.Helpless
		c.helpless(&m)
		return m
	default:
		return c.readState(code)
	}
}
