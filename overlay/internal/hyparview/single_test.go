package hyparview

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// single is one node. The test plays all others.
type single struct {
	*Views
	t    *testing.T
	now  time.Time
	out  protocol.Out
	link protocol.LinkID
}

func newSingle(t *testing.T) *single {
	now := time.Unix(1000, 0)
	self := infoOf(100)
	s := &single{t: t, now: now, Views: New(Default(), self, now, rand.New(rand.NewPCG(1, 2)))}
	s.shuffleAt = now.Add(time.Hour) // no shuffle during the test
	return s
}

// infoOf returns a node whose ID is sorted by n. The tested node is 100.
func infoOf(n byte) protocol.PeerInfo {
	return protocol.PeerInfo{ID: peer.ID{n}, Name: fmt.Sprint("p", n), Addrs: []string{fmt.Sprintf("p%d:1", n)}, Incarnation: 1}
}

// step gives an input to the node and returns its outputs.
func (s *single) step(f func(out *protocol.Out)) []protocol.Output {
	s.t.Helper()
	s.out.List = nil
	f(&s.out)
	s.checkNames()
	return s.out.List
}

func (s *single) wait(d time.Duration) []protocol.Output {
	s.t.Helper()
	var all []protocol.Output
	until := s.now.Add(d)
	for at := s.Deadline(); !at.IsZero() && !at.After(until); at = s.Deadline() {
		s.now = at
		all = append(all, s.step(func(out *protocol.Out) { s.Wake(s.now, out) })...)
	}
	s.now = until
	return all
}

// connectFrom opens a connection from another node.
func (s *single) connectFrom(p protocol.PeerInfo) protocol.LinkID {
	s.link++
	id := s.link
	s.step(func(out *protocol.Out) {
		s.LinkUp(s.now, protocol.LinkUp{Link: id, Peer: p, Kind: protocol.LinkOverlay}, out)
	})
	return id
}

// acceptDial opens the connection for a dial of the node.
func (s *single) acceptDial(d protocol.Dial, p protocol.PeerInfo) (protocol.LinkID, []protocol.Output) {
	s.link++
	id := s.link
	return id, s.step(func(out *protocol.Out) {
		s.LinkUp(s.now, protocol.LinkUp{Link: id, Peer: p, Kind: d.Kind, Dialed: true, Tag: d.Tag}, out)
	})
}

func (s *single) receive(id protocol.LinkID, p protocol.PeerInfo, msg protocol.Message) []protocol.Output {
	s.t.Helper()
	return s.step(func(out *protocol.Out) { s.Receive(s.now, id, p.ID, msg, out) })
}

func (s *single) endLink(id protocol.LinkID, why protocol.DownWhy) []protocol.Output {
	return s.step(func(out *protocol.Out) { s.LinkDown(s.now, protocol.LinkDown{Link: id, Why: why}, out) })
}

// joinFrom makes another node a peer by its request.
func (s *single) joinFrom(p protocol.PeerInfo) protocol.LinkID {
	s.t.Helper()
	id := s.connectFrom(p)
	s.receive(id, p, protocol.Neighbor{Self: p})
	if !s.active.Has(p.ID) {
		s.t.Fatalf("%s was not accepted", p.Name)
	}
	return id
}

// fullNode returns a node with the peers 1 to 5.
func fullNode(t *testing.T) (*single, []protocol.LinkID) {
	s := newSingle(t)
	var links []protocol.LinkID
	for n := byte(1); n <= 5; n++ {
		links = append(links, s.joinFrom(infoOf(n)))
	}
	return s, links
}

func (s *single) learn(people ...protocol.PeerInfo) []protocol.Output {
	return s.step(func(out *protocol.Out) { s.Learn(s.now, entries(people), out) })
}

func outputs[T protocol.Output](list []protocol.Output) []T {
	var found []T
	for _, o := range list {
		if x, ok := o.(T); ok {
			found = append(found, x)
		}
	}
	return found
}

func sent[T protocol.Message](list []protocol.Output) []T {
	var found []T
	for _, o := range outputs[protocol.Send](list) {
		if x, ok := o.Msg.(T); ok {
			found = append(found, x)
		}
	}
	return found
}

func one[T any](t *testing.T, list []T) T {
	t.Helper()
	if len(list) != 1 {
		t.Fatalf("want one %T, got %+v", *new(T), list)
	}
	return list[0]
}

// entries returns members as the directory returns them.
func entries(people []protocol.PeerInfo) []*protocol.Entry {
	list := make([]*protocol.Entry, len(people))
	for i, p := range people {
		list[i] = &protocol.Entry{ID: p.ID, Name: p.Name, Addrs: p.Addrs, Incarnation: p.Incarnation}
	}
	slices.SortFunc(list, func(a, b *protocol.Entry) int { return a.ID.Compare(b.ID) })
	return list
}

// withPeers returns a node with the peers 1 to n. The link of each has its number.
func withPeers(t *testing.T, n byte) *single {
	s := newSingle(t)
	for _, p := range infos(1, n) {
		s.joinFrom(p)
	}
	return s
}

func infos(first, last byte) (list []protocol.PeerInfo) {
	for n := first; n <= last; n++ {
		list = append(list, infoOf(n))
	}
	return list
}

// from receives a message from a peer of withPeers.
func (s *single) from(n byte, msg protocol.Message) []protocol.Output {
	return s.receive(protocol.LinkID(n), infoOf(n), msg)
}

// join receives a Join over a new connection.
func (s *single) join(n byte) []protocol.Output {
	return s.receive(s.connectFrom(infoOf(n)), infoOf(n), protocol.Join{Self: infoOf(n)})
}

// stock adds nodes to the passive view.
func (s *single) stock(first, last byte) {
	for _, p := range infos(first, last) {
		s.hearOf(s.now, p)
	}
}

// discover makes some nodes the contacts, and waits until they can be dialed.
func (s *single) discover(nodes ...protocol.PeerInfo) []protocol.Dial {
	var list []protocol.Contact
	for _, p := range nodes {
		list = append(list, protocol.Contact{Addrs: p.Addrs})
	}
	dials := dialsIn(s.step(func(out *protocol.Out) { s.Contacts(s.now, list, out) }))
	return append(dials, dialsIn(s.wait(s.cfg.StartJitter))...)
}

// dialTo makes the node dial another one.
func (s *single) dialTo(n byte, why purpose) protocol.Dial {
	a := attempt{purpose: why, peer: infoOf(n)}
	return dialsIn(s.step(func(out *protocol.Out) { s.dial(s.now, a, a.peer.Addrs, protocol.LinkOverlay, out) }))[0]
}

// ask makes the node ask another one for a place.
func (s *single) ask(n byte) protocol.LinkID {
	id, _ := s.acceptDial(s.dialTo(n, forNeighbor), infoOf(n))
	return id
}

// respond lets a node accept a connection and respond to its request.
func (s *single) respond(d protocol.Dial, n byte, msg protocol.Message) []protocol.Output {
	id, _ := s.acceptDial(d, infoOf(n))
	return s.receive(id, infoOf(n), msg)
}

func (s *single) failDial(d protocol.Dial, why protocol.DialWhy) []protocol.Output {
	return s.step(func(out *protocol.Out) { s.DialFailed(s.now, protocol.DialFailed{Tag: d.Tag, Why: why}, out) })
}

func dialsIn(list []protocol.Output) []protocol.Dial { return outputs[protocol.Dial](list) }

func sends[T protocol.Message](list []protocol.Output) bool { return len(sent[T](list)) > 0 }

func hangsUp(list []protocol.Output) bool { return len(outputs[protocol.Hangup](list)) > 0 }

func (s *single) isPassive(n byte) bool { return s.passive.Has(peer.ID{n}) }

// coolsFor reports whether the cool-down of a node has this length, apart from its random part.
func (s *single) coolsFor(n byte, d time.Duration) bool {
	return s.isCooling(s.now.Add(d-1), peer.ID{n}) && !s.isCooling(s.now.Add(d+d/8), peer.ID{n})
}

// expect fails the test if a statement is not true.
func (s *single) expect(statement string, ok bool) {
	s.t.Helper()
	if !ok {
		s.t.Fatalf("this is not true: %s; last outputs %+v", statement, s.out.List)
	}
}
