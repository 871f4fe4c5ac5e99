package overlaytest

import (
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// service accepts connections, sends a greeting, and counts them. It does not belong to the cluster.
func service(t *testing.T, greeting string) (addr string, connections *atomic.Int64) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	connections = new(atomic.Int64)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			connections.Add(1)
			_, _ = c.Write([]byte(greeting))
			_ = c.Close()
		}
	}()
	return l.Addr().String(), connections
}

// TestAMemberCannotUseANodeAsAPortScanner asks a node to connect to services for it.
func TestAMemberCannotUseANodeAsAPortScanner(t *testing.T) {
	c := newCluster(t, 2)
	p := c.member(c.nodes[0], false)
	ssh, connections := service(t, "SSH-2.0-x\r\n")
	closed, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_ = closed.Close()
	seq := uint64(0)
	ask := func(addr string) protocol.DialWhy {
		t.Helper()
		seq++
		target := peer.ID{1, byte(seq), byte(seq >> 8)}
		p.Send(protocol.Help{Target: protocol.PeerInfo{ID: target, Addrs: []string{addr}}, Ask: protocol.Ask{Call: protocol.Call{
			ID: protocol.CallID{Caller: p.Info().ID, Target: target, Seq: seq}, Oldest: 1, Remaining: time.Minute,
			Request: protocol.Request{Mode: protocol.ModeCall, Method: "m"}, From: p.Info(),
		}}})
		for m := range p.received {
			if m, ok := m.(protocol.Helpless); ok && m.Target == target {
				return m.Why
			}
		}
		t.Fatal("the node closed the connection")
		return 0
	}
	if open, none := ask(ssh), ask(closed.Addr().String()); open != none {
		t.Errorf("an open port is %v, a closed one is %v", open, none)
	}
	began := time.Now()
	const attempts = 1000
	for range attempts {
		ask(ssh)
	}
	most := 128 + 16*int64(time.Since(began).Seconds()+1)
	if got := connections.Load(); got > most {
		t.Errorf("%d of %d requests were followed, want at most %d", got, attempts, most)
	}
	c.unharmed()
}

// TestMessagesCauseFewConnectionsToOtherServices names nodes that do not exist, with several addresses of one service.
func TestMessagesCauseFewConnectionsToOtherServices(t *testing.T) {
	for what, message := range map[string]func(p *Peer, who protocol.PeerInfo) protocol.Message{
		"requests for help": func(p *Peer, who protocol.PeerInfo) protocol.Message {
			m := protocol.Ask{Call: call(p, 0, 0)}
			m.Call.ID.Target = who.ID
			return protocol.Help{Target: who, Ask: m}
		},
		"joining nodes": func(_ *Peer, who protocol.PeerInfo) protocol.Message {
			return protocol.ForwardJoin{Joiner: who, TTL: 1}
		},
		"nodes that want peers": func(_ *Peer, who protocol.PeerInfo) protocol.Message { return protocol.Shuffle{Origin: who, TTL: 1} },
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 2)
			p := c.member(c.nodes[0], true)
			addr, connections := service(t, "")
			began := time.Now()
			for i := range 2000 {
				id := peer.ID{1, byte(i), byte(i >> 8)}
				p.Send(message(p, protocol.PeerInfo{ID: id, Name: id.String(), Incarnation: 1, Addrs: slices.Repeat([]string{addr}, protocol.MaxAddrs)}))
				if !c.arrived(p) {
					t.Fatal("the node closed the connection")
				}
			}
			most := int64(len(c.nodes)) * (128 + protocol.MaxAddrs + 16*int64(time.Since(began).Seconds()+1))
			if got := connections.Load(); got > most || got == 0 {
				t.Errorf("the nodes made %d connections, want 1 to %d", got, most)
			}
			c.unharmed()
		})
	}
}

// TestViolationsAreCountedForThePeerThatSentThem sends three invalid messages. The content of the broadcast does not count, because
// correct nodes forward it, too.
func TestViolationsAreCountedForThePeerThatSentThem(t *testing.T) {
	c := newCluster(t, 3)
	to, victim := c.nodes[0], c.nodes[1].entry()
	p := c.member(to, true)
	other := p.Info()
	other.ID = victim.ID
	p.Send(protocol.Neighbor{Self: other, High: true}, protocol.Pong{Seq: 1 << 40, Echo: time.Hour})
	invalid := p.entry("mallory", soon(), p.Addrs...)
	invalid.Version = 1 << 40
	p.Sign(invalid)
	p.Send(protocol.Gossip{ID: protocol.MsgID{Origin: peer.ID{7}, Seq: 1}, Body: protocol.DirectoryBody{Records: []protocol.Record{{Entry: invalid}}}})
	c.arrived(p)
	c.await("the log names the hostile node", func() bool {
		return c.log.count("node="+to.name, "no correct node sends", "peer=mallory", "why=unexpected_pong") == 1
	})
	for _, n := range c.nodes {
		for _, v := range n.Violations() {
			if v.Name != "mallory" || v.Host != "127.0.0.1" || n != to {
				t.Errorf("%s counts %+v", n.name, v)
			}
		}
	}
	if got := to.Violations(); len(got) != 1 || got[0].Count != 2 {
		t.Errorf("%s counts %+v, want 2 violations", to.name, got)
	}
}
