package core

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

// benchNode is one node of a large cluster. The benchmark plays its five peers. All messages are encoded and decoded.
type benchNode struct {
	core    *Core
	now     time.Time
	frame   []byte
	members []*protocol.Entry
	seq     uint64
	sent    int
}

func benchEntry(i int) *protocol.Entry {
	return &protocol.Entry{
		ID: peer.ID{byte(i >> 8), byte(i), 1}, Name: fmt.Sprintf("orders-7d9f8b6c5-%04d", i), Started: 1_700_000_000_000, Incarnation: 1_700_000_000_000, Version: 1,
		Addrs: []string{fmt.Sprintf("10.0.%d.%d:7946", i/250, i%250)}, Zone: "eu-central-1a", Streams: 0xffff, VersionMin: 1, VersionMax: 1,
		Handlers: []string{"cache/flush", "orders/get"}, Groups: []string{"orders"}, Tags: []protocol.Tag{{Key: "version", Value: "1.27.3"}},
	}
}

func newBenchNode(members int) *benchNode {
	n := &benchNode{now: time.UnixMilli(1_700_000_000_000)}
	self := benchEntry(members)
	n.core = New(Default(), *self, rand.New(rand.NewPCG(1, 1)), n.now)
	for i := range members {
		n.members = append(n.members, benchEntry(i))
	}
	for i := range 5 {
		n.step(protocol.LinkUp{Link: protocol.LinkID(i + 1), Peer: n.members[i].Info(), Kind: protocol.LinkOverlay})
		n.receive(i, protocol.Neighbor{Self: n.members[i].Info()})
	}
	for i := 0; i < members; i += 100 {
		records := protocol.SyncRecords{More: i+100 < members}
		for _, e := range n.members[i:min(members, i+100)] {
			records.Records = append(records.Records, protocol.Record{Entry: e})
		}
		n.receive(0, records)
	}
	for range 20 {
		n.second(0)
	}
	return n
}

func (n *benchNode) receive(from int, m protocol.Message) {
	n.frame = wire.Append(n.frame[:0], m)
	got, err := wire.Parse(n.frame)
	if err != nil {
		panic(err)
	}
	n.step(protocol.Received{Link: protocol.LinkID(from + 1), Msg: got, Size: len(n.frame)})
}

// step gives an input to the node, and responds to its pings. All its connections fail.
func (n *benchNode) step(in protocol.Input) {
	var replies []protocol.Input
	var pongs []protocol.Send
	for _, o := range n.core.Step(n.now, in) {
		switch o := o.(type) {
		case protocol.Send:
			n.sent++
			n.frame = wire.Append(n.frame[:0], o.Msg)
			if p, ok := o.Msg.(protocol.Ping); ok && o.Link <= 5 {
				pongs = append(pongs, protocol.Send{Link: o.Link, Msg: protocol.Pong{Seq: p.Seq, Echo: p.Sent, Received: p.Sent, Sent: p.Sent, Digest: p.Digest, Component: p.Component, Size: p.Size}})
			}
		case protocol.Dial:
			replies = append(replies, protocol.DialFailed{Tag: o.Tag, Why: protocol.DialLocal})
		case protocol.Dispatch:
			replies = append(replies, protocol.LocalResult{ID: o.ID, Result: protocol.Result{
				Outcome: protocol.Replied, Executed: protocol.ExecutedYes, Stage: protocol.StageFinished, Payload: make([]byte, 32), Size: 32,
			}})
		default:
		}
	}
	for _, r := range replies {
		n.step(r)
	}
	for _, p := range pongs {
		n.receive(int(p.Link)-1, p.Msg)
	}
}

// second simulates a second with a number of calls, the same number of broadcasts, and a change of a member.
func (n *benchNode) second(messages int) {
	end := n.now.Add(time.Second)
	caller, origin := n.members[10], n.members[11]
	for i := range messages {
		n.seq++
		n.sleep(end.Add(-time.Second * time.Duration(messages-i) / time.Duration(messages+1)))
		call := protocol.Call{
			ID: protocol.CallID{Caller: caller.ID, Seq: n.seq}, Round: 1, Oldest: n.seq, Remaining: time.Second, Size: 32, From: caller.Info(),
			Request: protocol.Request{Mode: protocol.ModeCall, Method: "orders/get", Payload: make([]byte, 32)},
		}
		n.receive(0, call)
		for peer := 1; peer < 5; peer++ {
			n.receive(peer, protocol.CallDuplicate{ID: call.ID, Round: 1})
		}
		id := protocol.MsgID{Origin: origin.ID, Stream: 3, Seq: n.seq}
		n.receive(1, protocol.Gossip{ID: id, Round: 2, Body: protocol.CastBody{Method: "orders", Payload: make([]byte, 100)}})
		n.receive(2, protocol.IHave{Stream: 3, Ranges: []protocol.Range{{Origin: id.Origin, From: id.Seq, To: id.Seq, Round: 3}}})
		n.receive(3, protocol.IHave{Stream: 3, Ranges: []protocol.Range{{Origin: id.Origin, From: id.Seq, To: id.Seq, Round: 3}}})
	}
	if messages > 0 {
		i := 50 + int(n.seq)%900
		e := *n.members[i]
		e.Version++
		n.members[i] = &e
		n.receive(1, protocol.Gossip{ID: protocol.MsgID{Origin: e.ID, Seq: e.Version - 1}, Round: 2, Body: protocol.DirectoryBody{Records: []protocol.Record{{Entry: &e}}}})
	}
	n.sleep(end)
}

func (n *benchNode) sleep(until time.Time) {
	for at := n.core.Deadline(); !at.IsZero() && !at.After(until); at = n.core.Deadline() {
		n.now = at
		n.step(protocol.Wake{})
	}
	n.now = until
}

// BenchmarkNodeOf1000Members measures the CPU time that a node needs for a second with 100 calls and 100 broadcasts, and the memory
// of its core.
func BenchmarkNodeOf1000Members(b *testing.B) {
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	before := heap()
	n := newBenchNode(1000)
	roster := n.core.Roster()
	used := heap() - before
	if len(roster.Members) != 1001 {
		b.Fatalf("the node knows %d members", len(roster.Members))
	}
	b.ReportAllocs()
	b.ResetTimer()
	for range b.N {
		n.second(100)
	}
	b.ReportMetric(used/1e6, "MB/node")
	b.ReportMetric(float64(n.sent)/float64(b.N), "sent/op")
	runtime.KeepAlive(roster)
	runtime.KeepAlive(n)
}
