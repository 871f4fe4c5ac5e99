package core

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Two processes without links have the same name. Each one dials the other one and is refused because of the name.
func TestOfTwoProcessesWithTheSameNameOneStays(t *testing.T) {
	for _, low := range []bool{true, false} {
		ids := []peer.ID{{1}, {2}}
		if !low {
			ids[0], ids[1] = ids[1], ids[0]
		}
		info := func(i int) protocol.PeerInfo {
			return protocol.PeerInfo{ID: ids[i], Name: "same", Addrs: []string{"127.0.0.1:1"}, Incarnation: 1}
		}
		now := time.Unix(1000, 0)
		c := New(Default(), protocol.Entry{ID: ids[0], Name: "same", Addrs: []string{"127.0.0.1:1"}}, rand.New(rand.NewPCG(1, 1)), now)
		other := protocol.PeerInfo{ID: peer.ID{9}, Name: "other", Addrs: []string{"127.0.0.1:9"}, Incarnation: 1}
		c.Step(now, protocol.LinkUp{Link: 9, Peer: other, Kind: protocol.LinkOverlay})
		c.Step(now, protocol.Received{Link: 9, Msg: protocol.Join{Self: other}})
		for range 20 { // until the node has published its entry
			now = now.Add(100 * time.Millisecond)
			c.Step(now, protocol.Wake{})
		}
		c.Step(now, protocol.LinkDown{Link: 9, Why: protocol.DownReset})
		c.Step(now, protocol.LinkUp{Link: 1, Peer: info(1), Kind: protocol.LinkOverlay})
		refused, ends := false, false
		in := []protocol.Input{
			protocol.Received{Link: 1, Msg: protocol.Join{Self: info(1)}},
			protocol.Received{Link: 1, Msg: protocol.Refuse{Why: protocol.RefuseNameInUse, Peers: []protocol.PeerInfo{info(1)}}},
		}
		for len(in) > 0 {
			next := in[0]
			in = in[1:]
			for _, o := range c.Step(now, next) {
				switch o := o.(type) {
				case protocol.Dial: // the other process responds with its name
					if o.Kind == protocol.LinkProbe {
						in = append(in, protocol.LinkUp{Link: 2, Peer: info(1), Kind: o.Kind, Dialed: true, Tag: o.Tag})
					}
				case protocol.Send:
					switch m := o.Msg.(type) {
					case protocol.Refuse:
						refused = refused || m.Why == protocol.RefuseNameInUse
					case protocol.Ping:
						in = append(in, protocol.Received{Link: o.Link, Msg: protocol.Pong{Seq: m.Seq, Echo: m.Sent}})
					default:
					}
				case protocol.Fatal:
					ends = true
				default:
				}
			}
			if ends {
				break
			}
		}
		if !refused || ends == low {
			t.Errorf("the process has the lower ID: %v; it refused the other one: %v; it ended: %v", low, refused, ends)
		}
	}
}

// askAs lets a new process ask for a link under the name of a member. It returns that process.
func (s *story) askAs(member int, link protocol.LinkID) protocol.PeerInfo {
	who := infoOf(int(link))
	who.Name = infoOf(member).Name
	s.accept(link, protocol.LinkOverlay, who)
	s.receive(link, protocol.Join{Self: who})
	return who
}

func TestASuccessorIsAdmittedOnceItsPredecessorRefusesAConnection(t *testing.T) {
	s := newStory(t)
	s.askAs(6, 20)
	probe := s.dials(protocol.OwnerDirectory)[0]
	s.expect("the request waits", count[protocol.Accept](s)+count[protocol.Refuse](s) == 0)
	s.give(protocol.DialFailed{Tag: probe.Tag, Why: protocol.DialRefused})
	s.expect("it is accepted", count[protocol.Accept](s) == 1)
}

func TestFewRequestsWaitForANameAndNotForLong(t *testing.T) {
	s := newStory(t)
	for link := range protocol.LinkID(holdMax + 1) {
		s.askAs(6, 20+link)
	}
	s.expect("the request beyond the limit is refused", count[protocol.Refuse](s) == 1)
	s.pass(holdFor)
	s.expect("the others are refused in time", count[protocol.Refuse](s) == holdMax)
}

// A hostile node claims that another process has this node's name.
func TestAMemberIgnoresARefusalOfItsName(t *testing.T) {
	s := newStory(t)
	rival := infoOf(21)
	rival.Name = s.Self().Name
	s.accept(20, protocol.LinkOverlay, infoOf(20))
	s.receive(20, protocol.Refuse{Why: protocol.RefuseNameInUse, Peers: []protocol.PeerInfo{rival}})
	s.expect("the node does not probe the rival", len(s.dials(protocol.OwnerDirectory)) == 0)
}
