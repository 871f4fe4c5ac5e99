package overlaytest

import (
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

func TestMain(m *testing.M) { quick.RunWaiting(m) }

// entry returns the entry of a process, signed by it.
func (i *Identity) entry(name string, birth uint64, addrs ...string) *protocol.Entry {
	e := &protocol.Entry{ID: i.node.ID, Name: name, Started: birth, Incarnation: birth, Version: 1, Addrs: addrs}
	i.Sign(e)
	return e
}

// invented returns the entry of a process that does not exist.
func (c *cluster) invented(name string, birth uint64, addrs ...string) *protocol.Entry {
	c.t.Helper()
	who, err := NewIdentity(clusterName, c.key, name)
	if err != nil {
		c.t.Fatal(err)
	}
	return who.entry(name, birth, addrs...)
}

// tombstone returns the statement of the hostile node that a process is down.
func (i *Identity) tombstone(id peer.ID, name string, birth uint64) *protocol.Tombstone {
	t := &protocol.Tombstone{ID: id, Name: name, Started: birth, Incarnation: birth}
	i.Sign(t)
	return t
}

func soon() uint64 { return uint64(time.Now().UnixMilli()) + 1000 }

// TestNoStatementEndsOrIsolatesANode sends false records about running nodes. The hostile node signs them itself.
func TestNoStatementEndsOrIsolatesANode(t *testing.T) {
	for what, records := range map[string]func(c *cluster, p *Peer) []protocol.Record{
		"newer processes that do not exist": func(c *cluster, _ *Peer) (all []protocol.Record) {
			for _, n := range c.nodes {
				all = append(all, protocol.Record{Entry: c.invented(n.name, soon(), "127.0.0.1:1")})
			}
			return all
		},
		"the hostile node has the name of another one": func(c *cluster, p *Peer) []protocol.Record {
			return []protocol.Record{{Entry: p.entry(c.nodes[1].name, soon(), p.Addrs...)}}
		},
		"a newer process at the address of another node": func(c *cluster, _ *Peer) []protocol.Record {
			return []protocol.Record{{Entry: c.invented(c.nodes[1].name, soon(), c.nodes[2].Addr().String())}}
		},
		"a newer process in the far future": func(c *cluster, _ *Peer) []protocol.Record {
			return []protocol.Record{{Entry: c.invented(c.nodes[1].name, 1<<48, "127.0.0.1:1")}}
		},
		"many newer processes": func(c *cluster, _ *Peer) (all []protocol.Record) {
			for i := range uint64(200) {
				all = append(all, protocol.Record{Entry: c.invented(c.nodes[1].name, soon()+i, "127.0.0.1:1")})
			}
			return all
		},
		"a newer process that has left": func(c *cluster, p *Peer) []protocol.Record {
			e := p.entry(c.nodes[1].name, soon())
			e.Left = true
			p.Sign(e)
			return []protocol.Record{{Entry: e}}
		},
		"a tombstone of a newer process": func(c *cluster, p *Peer) []protocol.Record {
			return []protocol.Record{{Tombstone: p.tombstone(peer.ID{1}, c.nodes[1].name, soon())}}
		},
		"tombstones of living nodes": func(c *cluster, p *Peer) (all []protocol.Record) {
			for _, n := range c.nodes {
				me := n.Self()
				all = append(all, protocol.Record{Tombstone: p.tombstone(me.ID, me.Name, me.Incarnation)})
			}
			return all
		},
		"tombstones of living nodes with the highest incarnations": func(c *cluster, p *Peer) (all []protocol.Record) {
			for _, n := range c.nodes {
				for _, returns := range []uint64{1 << 20, 1 << 19} {
					tomb := p.tombstone(n.entry().ID, n.name, n.entry().Started)
					tomb.Incarnation += returns
					p.Sign(tomb)
					all = append(all, protocol.Record{Tombstone: tomb})
				}
			}
			return all
		},
		"living nodes are down": func(c *cluster, p *Peer) (all []protocol.Record) {
			for _, n := range c.nodes {
				e := n.entry()
				all = append(all, protocol.Record{Entry: e, Down: e.Incarnation, DownProof: p.tombstone(e.ID, e.Name, e.Incarnation).Proof})
			}
			return all
		},
	} {
		for _, way := range []string{"in records", "in a broadcast"} {
			t.Run(what+", "+way, func(t *testing.T) {
				if testing.Short() && way != "in records" {
					t.Skip("only one message for each record with -short")
				}
				t.Parallel()
				c := newCluster(t, 4)
				p := c.member(c.nodes[0], true)
				all := records(c, p)
				if way == "in records" {
					p.Send(protocol.SyncRecords{Records: all, More: true})
				} else {
					p.Send(protocol.Gossip{ID: protocol.MsgID{Origin: p.Info().ID, Seq: 1}, Body: protocol.DirectoryBody{Records: all}})
				}
				// A node that has accepted a record with another name closes the link, possibly before it has responded.
				if !c.arrived(p) && c.log.count("node="+c.nodes[0].name, "publishes another name") == 0 {
					t.Error("the node rejected the message, so this test shows nothing")
				}
				p.Close()
				c.unharmed()
			})
		}
	}
}

// arrived waits until the node has processed everything that a peer sent. It returns false if the node has closed the
// connection.
func (c *cluster) arrived(p *Peer) bool {
	c.t.Helper()
	p.Send(protocol.Ping{Seq: 1 << 40})
	for m := range p.received {
		if pong, ok := m.(protocol.Pong); ok && pong.Seq == 1<<40 {
			return true
		}
	}
	return false
}

// entry returns what the node has published about itself.
func (n *node) entry() *protocol.Entry { return n.Roster().Get(n.Self().ID).Entry }

// TestAMemberThatSpeaksForOthersIsDisconnected sends statements in the name of other nodes.
func TestAMemberThatSpeaksForOthersIsDisconnected(t *testing.T) {
	c := newCluster(t, 4)
	attacked, victim, third := c.nodes[0], c.nodes[1].entry(), c.nodes[2].entry()
	change := func(change func(e *protocol.Entry)) *protocol.Entry {
		e := *victim
		e.Version += 5
		change(&e)
		return &e
	}
	forgeries := map[string]func(p *Peer) protocol.Record{
		"a node that has left": func(p *Peer) protocol.Record {
			e := change(func(e *protocol.Entry) { e.Left = true })
			p.Sign(e)
			return protocol.Record{Entry: e}
		},
		"an entry with another address and the old signature": func(*Peer) protocol.Record {
			e := change(func(e *protocol.Entry) { e.Signed, e.Addrs = "", []string{"127.0.0.1:1"} })
			wire.Sign(e, func([]byte) protocol.Proof { return victim.Proof() })
			return protocol.Record{Entry: e}
		},
		"an entry without a signature": func(*Peer) protocol.Record {
			return protocol.Record{Entry: change(func(e *protocol.Entry) { e.Signed = "" })}
		},
		"a report of another node": func(p *Peer) protocol.Record {
			o := protocol.Opinion{Accused: victim.ID, Incarnation: victim.Incarnation, Version: victim.Version, Author: third.ID, Counter: 1, Accuse: true}
			p.Sign(&o)
			return protocol.Record{Entry: victim, Opinions: []protocol.Opinion{o}}
		},
		"a node that is down, without a signature": func(*Peer) protocol.Record {
			return protocol.Record{Entry: victim, Down: victim.Incarnation}
		},
		"a tombstone with the signature of another one": func(p *Peer) protocol.Record {
			tomb := p.tombstone(third.ID, third.Name, third.Incarnation)
			tomb.ID, tomb.Name = victim.ID, victim.Name
			return protocol.Record{Tombstone: tomb}
		},
	}
	sent := 0
	for what, forge := range forgeries {
		for _, broadcast := range []bool{false, true} {
			p := c.member(attacked, broadcast)
			if broadcast {
				p.Send(protocol.Gossip{ID: protocol.MsgID{Origin: p.Info().ID, Seq: 1}, Body: protocol.DirectoryBody{Records: []protocol.Record{forge(p)}}})
			} else {
				p.Send(protocol.SyncRecords{Records: []protocol.Record{forge(p)}, More: true})
			}
			if c.arrived(p) {
				t.Fatalf("%s (broadcast: %v): the node has not closed the connection", what, broadcast)
			}
			sent++
			c.await("the log of "+attacked.name+" names the hostile node after "+what, func() bool {
				return c.log.count("node="+attacked.name, "link closed", "peer=mallory", "no valid signature") == sent
			})
		}
	}
	if n := attacked.Stats().Unread["bad_signature"]; n != uint64(sent) {
		t.Errorf("%d messages were counted, want %d", n, sent)
	}
	c.unharmed()
	for _, n := range c.nodes {
		c.await(n.name+" sees the victim with its own name and address", func() bool {
			m := n.Roster().Get(victim.ID)
			return m != nil && m.Status == protocol.StatusAlive && m.Entry.Name == victim.Name && slices.Equal(m.Entry.Addrs, victim.Addrs)
		})
	}
}

// TestAPublishedNameMustBeTheOneOfTheHandshake publishes the name "database" for a node that connects as "mallory". With one
// certificate for each node, the handshake proves the name.
func TestAPublishedNameMustBeTheOneOfTheHandshake(t *testing.T) {
	c := newCluster(t, 4)
	p := c.member(c.nodes[0], true)
	p.Send(protocol.SyncRecords{Records: []protocol.Record{{Entry: p.entry("database", soon(), p.Addrs...)}}, More: true})
	c.await("the log names the hostile node", func() bool {
		return c.log.count("node="+c.nodes[0].name, "publishes another name", "peer=mallory", "published=database") > 0 // once for each link
	})
	p.Closed()
	if again, err := Dial(c.nodes[0].Addr().String(), p.Identity, protocol.LinkPool); err == nil {
		again.Close()
		t.Error("the node accepts a new connection")
	}
	for _, n := range c.nodes {
		c.await(n.name+" sees the invented name as down", func() bool {
			m := n.Roster().Get(p.Info().ID)
			return m != nil && m.Status == protocol.StatusDown
		})
	}
	c.unharmed()
}

// TestInventedMembersAreNotCalled introduces members that do not exist. Nodes call only a few of them, and stop as soon as they have tried to
// connect.
func TestInventedMembersAreNotCalled(t *testing.T) {
	c := newCluster(t, 4)
	p := c.member(c.nodes[0], true)
	var all []protocol.Record
	for i := range 100 {
		all = append(all, protocol.Record{Entry: c.invented(fmt.Sprint("invented-", i), soon(), "127.0.0.1:1")})
	}
	p.Send(protocol.SyncRecords{Records: all, More: true})
	c.arrived(p)
	p.Close()
	const few = 10
	for _, n := range c.nodes {
		known := func(is func(*protocol.Member) bool) int {
			count := 0
			for _, r := range all {
				if m := n.Roster().Get(r.Entry.ID); m != nil && is(m) {
					count++
				}
			}
			return count
		}
		c.await(n.name+" knows the invented members", func() bool { return known(func(*protocol.Member) bool { return true }) == len(all) })
		if called := known(func(m *protocol.Member) bool { return !m.Doubtful }); called > few {
			t.Errorf("%s calls %d of them, want at most %d", n.name, called, few)
		}
		c.await(n.name+" does not call them", func() bool { return known(func(m *protocol.Member) bool { return m.Doubtful }) == len(all) })
	}
	c.unharmed()
}

// TestARefusalKeepsNoNodeOut starts a new node with a hostile contact, which refuses it, and a normal one.
func TestARefusalKeepsNoNodeOut(t *testing.T) {
	for what, refusal := range map[string]func(c *cluster, own Identity) protocol.Refuse{
		"no other node": func(*cluster, Identity) protocol.Refuse { return protocol.Refuse{Why: protocol.RefuseNameInUse} },
		"a node that does not exist": func(*cluster, Identity) protocol.Refuse {
			return protocol.Refuse{Why: protocol.RefuseNameInUse, Peers: []protocol.PeerInfo{{ID: peer.ID{1}, Name: "new", Addrs: []string{"127.0.0.1:1"}}}}
		},
		"a node with another name": func(c *cluster, _ Identity) protocol.Refuse {
			other := c.nodes[1].Self()
			other.Name = "new"
			return protocol.Refuse{Why: protocol.RefuseSuperseded, Peers: []protocol.PeerInfo{other}}
		},
		"the hostile node itself, with another name": func(_ *cluster, own Identity) protocol.Refuse {
			me := own.Info()
			me.Name = "new"
			return protocol.Refuse{Why: protocol.RefuseNameInUse, Peers: []protocol.PeerInfo{me}}
		},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 3)
			asked := make(chan struct{}, 100)
			var no protocol.Refuse
			ready := make(chan struct{}) // closed when no is known
			own := c.listen("mallory", func(m protocol.Message) []protocol.Message {
				<-ready
				switch m.(type) {
				case protocol.Join, protocol.Neighbor:
					asked <- struct{}{}
					return []protocol.Message{no}
				default:
					return nil
				}
			})
			no = refusal(c, own)
			close(ready)
			n := c.start("new", own.Addrs[0])
			select {
			case <-asked:
			case <-time.After(eventually):
				t.Fatal("the new node did not ask the hostile one")
			}
			n.Contacts([]protocol.Contact{{Addrs: own.Addrs}, {Addrs: []string{c.nodes[0].Addr().String()}}})
			c.unharmed()
		})
	}
}

// TestARequestWithAnotherNameReplacesNoNode: the name in a request must be the one of the handshake. Certificates of nodes prove
// only the latter.
func TestARequestWithAnotherNameReplacesNoNode(t *testing.T) {
	c := newCluster(t, 4)
	for _, to := range c.nodes {
		p, err := Dial(to.Addr().String(), c.identity("mallory"), protocol.LinkOverlay)
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		me := p.Info()
		me.Name, me.Incarnation = c.nodes[3].name, 1<<47
		p.Send(protocol.Neighbor{Self: me, High: true})
		c.arrived(p)
		if n := to.Stats().Ignored["request_with_wrong_node_id"]; n != 1 {
			t.Errorf("%s has ignored %d requests, want 1", to.name, n)
		}
	}
	c.unharmed()
}

// TestTheLongestMessagesEndNoNode sends messages with the maximum length, or slightly less. A call gets longer when it is
// forwarded, because it contains the time that has passed.
func TestTheLongestMessagesEndNoNode(t *testing.T) {
	c := newCluster(t, 4)
	all := []int{0, protocol.MaxFrame - protocol.MaxPayload - 1024, 1, 8, 64}
	if testing.Short() {
		all = all[:2]
	}
	for _, less := range all {
		for what, longer := range longest {
			t.Run(fmt.Sprintf("%s, %d bytes below the limit", what, less), func(t *testing.T) {
				p := c.member(c.nodes[0], true)
				size := protocol.MaxFrame - less
				half := len(wire.Append(nil, longer(p, size/2)))
				frame := wire.Append(nil, longer(p, size-(half-size/2)))
				if len(frame) != size {
					t.Fatalf("the frame has %d bytes, want %d", len(frame), size)
				}
				p.Write(frame)
				c.arrived(p)
			})
		}
	}
	c.unharmed()
}

var longest = map[string]func(p *Peer, payload int) protocol.Message{
	"a call":                   func(p *Peer, n int) protocol.Message { return call(p, n, n) },
	"a call with a wrong size": func(p *Peer, n int) protocol.Message { return call(p, n, 0) },
	"an ask":                   func(p *Peer, n int) protocol.Message { return protocol.Ask{Call: call(p, n, n)} },
	"a request for help": func(p *Peer, n int) protocol.Message {
		return protocol.Help{Target: protocol.PeerInfo{ID: peer.ID{1}, Addrs: p.Addrs}, Ask: protocol.Ask{Call: call(p, n, n)}}
	},
	"a broadcast": func(p *Peer, n int) protocol.Message {
		return protocol.Gossip{ID: protocol.MsgID{Origin: p.Info().ID, Stream: 1, Seq: 1}, Body: protocol.CastBody{Method: "t", Payload: make([]byte, n)}}
	},
	"a body": func(p *Peer, n int) protocol.Message {
		return protocol.CallBody{ID: protocol.CallID{Caller: p.Info().ID, Seq: 1}, Payload: make([]byte, n)}
	},
}

func call(p *Peer, payload, size int) protocol.Call {
	return protocol.Call{
		ID: protocol.CallID{Caller: p.Info().ID, Seq: 1}, Round: 1, Oldest: 1, Remaining: time.Second, Size: uint32(size), From: p.Info(),
		Request: protocol.Request{Mode: protocol.ModeCall, Method: "m", Payload: make([]byte, payload)},
	}
}

// TestUnfinishedHandshakesKeepNoNodeOut opens many connections and sends only the beginning of a handshake.
func TestUnfinishedHandshakesKeepNoNodeOut(t *testing.T) {
	c := newCluster(t, 2)
	var conns []net.Conn
	defer func() {
		for _, s := range conns {
			_ = s.Close()
		}
	}()
	for _, n := range slices.Clone(c.nodes) {
		for range 200 {
			s, err := net.Dial("tcp", n.Addr().String())
			if err != nil {
				continue // refused, because there are too many handshakes
			}
			_, _ = s.Write([]byte{0x16, 3, 1, 2, 0})
			conns = append(conns, s)
		}
	}
	c.start("node-3", c.nodes[0].Addr().String(), c.nodes[1].Addr().String())
	c.unharmed()
}
