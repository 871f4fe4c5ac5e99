package overlaytest

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// TestForgedNumbersSilenceTheirOwnerOnlyForAMoment uses the next numbers of a node, which other nodes then ignore. The owner notices that, and
// continues with other numbers.
func TestForgedNumbersSilenceTheirOwnerOnlyForAMoment(t *testing.T) {
	t.Parallel()
	const far = 1 << 39
	forged := func(owner *node, target peer.ID, seq, oldest uint64) protocol.Call {
		return protocol.Call{
			ID: protocol.CallID{Caller: owner.Self().ID, Target: target, Seq: seq}, Round: 1, Oldest: oldest, From: owner.Self(),
			Remaining: time.Hour, Request: protocol.Request{Mode: protocol.ModeCall, Method: "m"},
		}
	}
	missed := func(c *cluster, owner, to *node) { // from then on, the node ignores the broadcasts of the owner
		c.await("a node notices that it missed broadcasts", func() bool {
			to.mu.Lock()
			defer to.mu.Unlock()
			return to.missed[owner.Self().ID] > 1<<19
		})
	}
	for what, forge := range map[string]func(c *cluster, p *Peer, owner, to *node){
		"a call to all nodes": func(_ *cluster, p *Peer, owner, _ *node) { p.Send(forged(owner, peer.ID{}, far, far)) },
		"a call to one node": func(_ *cluster, p *Peer, owner, to *node) {
			p.Send(protocol.Ask{Call: forged(owner, to.Self().ID, far, far)})
		},
		"the ends of the next calls": func(_ *cluster, p *Peer, owner, to *node) {
			for seq := range uint64(1000) {
				p.Send(protocol.Cancel{ID: protocol.CallID{Caller: owner.Self().ID, Seq: seq + 1}},
					protocol.Cancel{ID: protocol.CallID{Caller: owner.Self().ID, Target: to.Self().ID, Seq: seq + 1}})
			}
		},
		"a message of a topic": func(c *cluster, p *Peer, owner, to *node) {
			p.Send(protocol.Gossip{
				ID: protocol.MsgID{Origin: owner.Self().ID, Stream: protocol.TopicStream("news"), Seq: 1 << 20}, Body: protocol.CastBody{Method: "other"},
			})
			missed(c, owner, to)
		},
		"the number of the last message": func(c *cluster, p *Peer, owner, to *node) {
			p.Send(protocol.Last{ID: protocol.MsgID{Origin: owner.Self().ID, Stream: protocol.TopicStream("news"), Seq: 1 << 20}, Repeat: 1})
			missed(c, owner, to)
		},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 4)
			owner := c.nodes[3]
			c.informed(owner, c.nodes[:3])
			for _, to := range c.nodes[:3] {
				p := c.member(to, true)
				forge(c, p, owner, to)
				if !c.arrived(p) {
					t.Error("the node rejected the message, so this test shows nothing")
				}
				p.Close()
			}
			c.unharmed()
			for _, to := range c.nodes[:3] {
				c.await(owner.name+" reaches "+to.name, func() bool { return owner.calls(protocol.Selector{IDs: []peer.ID{to.Self().ID}}, 1) == 1 })
			}
			c.informed(owner, c.nodes[:3])
		})
	}
}

// informed waits until a message of a node reaches others.
func (c *cluster) informed(from *node, others []*node) {
	c.t.Helper()
	for _, to := range others {
		had := to.heard(from)
		c.await(to.name+" receives a message of "+from.name, func() bool {
			from.Submit(protocol.Publish{Body: protocol.CastBody{Method: "news"}})
			return to.heard(from) > had
		})
	}
}

// TestAMemberCannotChangeTheEntriesOfOthers receives the entries of a node, and sends them to another one with changes.
func TestAMemberCannotChangeTheEntriesOfOthers(t *testing.T) {
	c := newCluster(t, 4)
	attacked, owner := c.nodes[0], c.nodes[3]
	all := func(value string) {
		t.Helper()
		for _, n := range c.nodes {
			c.await(n.name+" has "+value, func() bool {
				n.mu.Lock()
				defer n.mu.Unlock()
				return n.entries[owner.Self().ID] == value
			})
		}
	}
	owner.Submit(protocol.WriteState{Key: "entry", Value: "first"})
	all("first")
	forgeries := map[string]func(p *Peer, r *protocol.StateReplica){
		"another value":       func(_ *Peer, r *protocol.StateReplica) { r.Put[0].Value = "forged" },
		"no entry":            func(_ *Peer, r *protocol.StateReplica) { r.Put = nil },
		"a higher version":    func(*Peer, *protocol.StateReplica) {},
		"no signature":        func(_ *Peer, r *protocol.StateReplica) { r.Head.Proof = "" },
		"another signature":   func(p *Peer, r *protocol.StateReplica) { p.Sign(&r.Head) },
		"the highest version": func(_ *Peer, r *protocol.StateReplica) { r.Head.Version = 1<<64 - 1 },
	}
	sent := 0
	for what, forge := range forgeries {
		p := c.member(attacked, true)
		p.Send(protocol.StatePull{})
		r := p.replica(owner.Self().ID)
		r.Head.Version++
		forge(p, &r)
		p.Send(protocol.StateReplicas{Replicas: []protocol.StateReplica{r}})
		if c.arrived(p) {
			t.Fatalf("%s: the node has not closed the connection", what)
		}
		sent++
		c.await("the log names the hostile node after "+what, func() bool {
			return c.log.count("node="+attacked.name, "link closed", "peer=mallory", "no valid signature") == sent
		})
	}
	all("first")
	owner.Submit(protocol.WriteState{Key: "entry", Value: "second"})
	all("second")
}

// replica returns the next replica of an owner that the node sends.
func (p *Peer) replica(owner peer.ID) protocol.StateReplica {
	for m := range p.received {
		if m, ok := m.(protocol.StateReplicas); ok {
			for _, r := range m.Replicas {
				if r.Owner == owner {
					return r
				}
			}
		}
	}
	return protocol.StateReplica{}
}

// TestANameFromTheFutureKeepsNoNodeOut publishes a process that started in the year 10889, and then starts a node with its name.
func TestANameFromTheFutureKeepsNoNodeOut(t *testing.T) {
	c := newCluster(t, 3)
	p := c.member(c.nodes[0], true)
	p.Send(protocol.SyncRecords{Records: []protocol.Record{{Entry: c.invented("new", 1<<48, "127.0.0.1:1")}}, More: true})
	if !c.arrived(p) {
		t.Error("the node rejected the message, so this test shows nothing")
	}
	p.Close()
	c.start("new", c.nodes[0].Addr().String())
	c.unharmed()
}
