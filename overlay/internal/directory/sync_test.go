package directory

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestMissingRecordsAreSentInMessagesBelowTheLimits(t *testing.T) {
	cl := newCluster(t, 1, 2, nil, func(c *Config) { c.ChunkBytes = 4 << 10; c.ProbeEvery = time.Hour })
	for i := range 3000 {
		e := entryOf(1000+i, fmt.Sprintf("m%d", i), 1000)
		for k, n := range cl.nodes {
			if i%3 == k {
				continue // a third of the members is known only to node 0, another third only to node 1
			}
			n.d.apply(cl.now, &protocol.Record{Entry: e}, idOf(9), &protocol.Out{})
		}
	}
	for _, n := range cl.nodes {
		n.d.received(cl.now, &protocol.Out{})
	}
	largest := 0
	cl.watch = func(m protocol.Message) {
		if s, ok := m.(protocol.SyncRecords); ok {
			size := 0
			for i := range s.Records {
				size += sizeOf(&s.Records[i])
			}
			largest = max(largest, size)
			if len(s.Records) > protocol.MaxRecords {
				t.Fatalf("%d records in one message", len(s.Records))
			}
		}
	}
	cl.link(cl.nodes[0], cl.nodes[1])
	took := cl.runUntil(time.Second, func() bool { return equal(cl.nodes...) && cl.nodes[0].d.records.Len() == 3002 })
	t.Logf("equal after %v, largest message %d bytes, %v", took, largest, cl.sent)
	if largest > 4<<10 || largest < 2<<10 {
		t.Errorf("the largest message has %d bytes, want 2 to 4 KiB", largest)
	}
	cl.checkSums()
	clear(cl.sent)
	cl.run(5 * time.Second)
	if cl.sent["protocol.SyncHashes"] > 0 {
		t.Errorf("the nodes have equal records and still exchange them: %v", cl.sent)
	}
}

func TestInvalidMessagesAreIgnored(t *testing.T) {
	d := newDirectory(idOf(0), nil)
	var out protocol.Out
	d.Receive(noon, 1, idOf(1), protocol.SyncHashes{Buckets: make([]uint64, 255)}, &out)
	d.Receive(noon, 1, idOf(1), protocol.Pong{Seq: 1, Echo: time.Hour}, &out)
	d.Receive(noon, 1, idOf(1), protocol.Prune{}, &out)
	for i, why := range []string{"sync_hashes_invalid_length", "unexpected_pong", "unexpected_message_type"} {
		if got, ok := out.List[i].(protocol.Ignored); !ok || got.Why != why {
			t.Errorf("output %v, want ignored for %s", out.List[i], why)
		}
	}
}

func TestAPongMeasuresRoundTripTimeAndClockOffset(t *testing.T) {
	d := newDirectory(idOf(0), nil)
	now := noon.Add(500 * time.Millisecond)
	var out protocol.Out
	d.NeighborUp(now, 1, protocol.PeerInfo{ID: idOf(1)}, &out)
	ping := out.List[0].(protocol.Send).Msg.(protocol.Ping)
	out.List = nil
	// The clock of the peer is 30 s ahead. Each direction takes 2 ms, and the peer is busy for 3 ms.
	d.Receive(now.Add(7*time.Millisecond), 1, idOf(1), protocol.Pong{
		Seq: ping.Seq, Echo: ping.Sent, Received: 30*time.Second + ping.Sent + 2*time.Millisecond, Sent: 30*time.Second + ping.Sent + 5*time.Millisecond,
		Digest: d.digest,
	}, &out)
	want := protocol.LinkTiming{Link: 1, RTT: 4 * time.Millisecond, Offset: -30 * time.Second}
	if out.List[0] != want {
		t.Fatalf("got %+v, want %+v", out.List[0], want)
	}
}

func TestRecordsFromAnExchangeReachDistantNodesBeforeTheNextPing(t *testing.T) {
	var line [][2]int
	for i := range 15 {
		line = append(line, [2]int{i, i + 1})
	}
	cl := newCluster(t, 1, 16, line, func(c *Config) { c.ProbeEvery = time.Hour })
	cl.settle(5 * time.Second)
	cl.run(5 * time.Second)
	far := cl.nodes[15]
	cl.step(cl.nodes[0], func(out *protocol.Out) { // a peer sends a new member
		rec := protocol.SyncRecords{Records: []protocol.Record{{Entry: entryOf(99, "m99", 1000)}}}
		cl.nodes[0].d.Receive(cl.now, 1000, idOf(99), rec, out)
	})
	took := cl.runUntil(15*200*time.Millisecond, func() bool { return far.d.Member(idOf(99)) != nil })
	t.Logf("15 hops in %v", took)
}

func TestANewNodeWaitsForALongListButNotForEver(t *testing.T) {
	d := New(Default(), *entryOf(0, "self", 0), rand.New(rand.NewPCG(1, 2)), noon)
	d.NeighborUp(noon, 1, protocol.PeerInfo{ID: idOf(1)}, &protocol.Out{})
	now := noon
	for n := 2; d.unpublished; n++ {
		left := entryOf(n, fmt.Sprint("left-", n), 1000)
		left.Left = true
		part := protocol.SyncRecords{Records: []protocol.Record{{Entry: left}}, More: true}
		d.Receive(now, 1, idOf(1), part, &protocol.Out{})
		now, _ = wait(d, now, syncWait/2)
	}
	if waited := now.Sub(noon); waited < syncMax || waited > syncMax+time.Second {
		t.Errorf("the node has waited for %v, want %v", waited, syncMax)
	}
}
