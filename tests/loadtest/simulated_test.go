package loadtest

import (
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

const simulatedCluster = "simulated"

// simulated are the other members of a cluster. Each one has a key and a port, and answers handshakes and pings. Its
// pongs repeat the digest of the ping, so it never compares lists.
type simulated struct {
	t       *testing.T
	key     keys.Key
	created int
	living  []*simulatedMember // the oldest first

	contact *simulatedMember // sends the member list, and never leaves
	isOpen  atomic.Bool      // the other members accept links too
}

type simulatedMember struct {
	overlaytest.Identity
	entry    protocol.Entry
	listener net.Listener
}

// simulate starts members. One that has left has a record, and a forgotten one has a tombstone.
func simulate(t *testing.T, living, left, forgotten int) *simulated {
	t.Helper()
	s := &simulated{t: t, key: keys.New()}
	var list []protocol.Record
	for i := range left + forgotten {
		list = append(list, s.departed(i >= left))
	}
	// A sidecar sends its tombstones in this order too.
	slices.SortFunc(list[left:], func(a, b protocol.Record) int { return a.Tombstone.ID.Compare(b.Tombstone.ID) })
	for range living - 1 {
		list = append(list, s.start().record())
	}
	s.contact = s.listen()
	list = append(list, s.contact.record())
	var hasSent atomic.Bool
	go overlaytest.Listen(s.contact.listener, s.contact.Identity, func(m protocol.Message) []protocol.Message {
		out := s.contact.respond(m, true)
		if !isLinkRequest(m) || hasSent.Swap(true) {
			return out
		}
		for part := range slices.Chunk(list, protocol.MaxRecords) {
			out = append(out, protocol.SyncRecords{Records: part, More: true})
		}
		return append(out, protocol.SyncRecords{})
	})
	return s
}

// newEntry returns the entry of a new member.
func (s *simulated) newEntry(addr string) protocol.Entry {
	s.created++
	started := uint64(time.Now().UnixMilli())
	return protocol.Entry{
		Name: fmt.Sprintf("web-6c9f7d5b84-%05d", s.created), Started: started, Incarnation: started, Addrs: []string{addr},
		Zone: "zone-a", Handlers: []string{"cache.clear", "config.reload"},
		Tags:       []protocol.Tag{{Key: protocol.TagProgram, Value: "v0.1.0"}},
		VersionMin: wire.VersionMin, VersionMax: wire.VersionMax,
	}
}

// departed returns the record of a member that has left, or its tombstone.
func (s *simulated) departed(isForgotten bool) protocol.Record {
	node, err := keys.NewNode()
	if err != nil {
		s.t.Fatal(err)
	}
	// With one address for all, each member would count as replaced by the next.
	e := s.newEntry(fmt.Sprintf("127.%d.%d.%d:%d", 1+node.ID[0]%254, node.ID[1], node.ID[2], 1+int(node.ID[3])))
	e.ID, e.Left = node.ID, true
	if isForgotten {
		tombstone := &protocol.Tombstone{ID: e.ID, Name: e.Name, Started: e.Started, Incarnation: e.Incarnation}
		wire.Sign(tombstone, node.Sign)
		return protocol.Record{Tombstone: tombstone}
	}
	wire.Sign(&e, node.Sign)
	return protocol.Record{Entry: &e}
}

func (s *simulated) listen() *simulatedMember {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = listener.Close() })
	e := s.newEntry(listener.Addr().String())
	identity, err := overlaytest.NewIdentity(simulatedCluster, s.key, e.Name)
	if err != nil {
		s.t.Fatal(err)
	}
	identity.Addrs, e.ID = e.Addrs, identity.Info().ID
	return &simulatedMember{Identity: identity, entry: e, listener: listener}
}

// start adds a living member.
func (s *simulated) start() *simulatedMember {
	m := s.listen()
	go overlaytest.Listen(m.listener, m.Identity, func(received protocol.Message) []protocol.Message {
		return m.respond(received, s.isOpen.Load())
	})
	s.living = append(s.living, m)
	return m
}

// roll returns the record for one step of a rolling update: a new member, and then an old one that has left.
func (s *simulated) roll(step int) protocol.Record {
	if step%2 == 0 {
		return s.start().record()
	}
	oldest := s.living[0]
	s.living = s.living[1:]
	oldest.entry.Left = true
	return oldest.record()
}

// announcer returns a function that broadcasts a record to a sidecar.
func (s *simulated) announcer(sidecar string) func(protocol.Record) {
	p, err := overlaytest.Dial(sidecar, s.living[len(s.living)-1].Identity, protocol.LinkOverlay)
	if err == nil {
		s.t.Cleanup(p.Close)
		err = p.Join()
	}
	if err != nil {
		s.t.Fatal(err)
	}
	s.living = s.living[:len(s.living)-1] // it must not leave
	id := protocol.MsgID{Origin: p.Info().ID, Stream: protocol.DirStream}
	return func(r protocol.Record) {
		id.Seq++
		p.Send(protocol.Gossip{ID: id, Body: protocol.DirectoryBody{Records: []protocol.Record{r}}})
	}
}

// record returns the next version of the member's entry.
func (m *simulatedMember) record() protocol.Record {
	m.entry.Version++
	signed := m.entry
	m.Sign(&signed)
	return protocol.Record{Entry: &signed}
}

func isLinkRequest(m protocol.Message) bool {
	switch m.(type) {
	case protocol.Join, protocol.Neighbor:
		return true
	default:
		return false
	}
}

func (m *simulatedMember) respond(received protocol.Message, accepts bool) []protocol.Message {
	switch received.(type) {
	case protocol.Join, protocol.Neighbor:
		if !accepts {
			return []protocol.Message{protocol.Refuse{Why: protocol.RefuseFull}}
		}
		return []protocol.Message{protocol.Accept{Self: m.Info()}}
	case protocol.SyncHashes:
		return []protocol.Message{protocol.SyncRecords{}}
	case protocol.StatePull:
		return []protocol.Message{protocol.StateReplicas{}}
	default:
		return nil
	}
}
