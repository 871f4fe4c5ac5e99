package main

import (
	"fmt"
	"math"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/starlingmesh/starling/internal/base/rendezvous"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

const (
	replaceEvery = 100 * time.Millisecond
	stepPause    = 500 * time.Millisecond // between two steps in the life of a pod
	// A sidecar ignores new members if one peer introduces too many in ten seconds, and no played member repeats them.
	joinEvery = 25 * time.Millisecond
)

var methods = []string{"bench.all", "bench.count", "bench.echo"}

// A member has a key, an address and a signed entry. It answers probes and calls, and refuses to be a peer.
type member struct {
	pod

	identity overlaytest.Identity
	listener net.Listener
	entry    protocol.Entry
	sent     uint64 // broadcasts so far
}

// A crowd has the played members. The first one is the peer of a real sidecar, and relays for all others.
type crowd struct {
	key     keys.Key
	api     *kubernetes
	version string
	rankMax uint64 // members rank lower, so that real sidecars are the ones that watch the API for the cluster
	outbox  chan protocol.Message

	mu      sync.Mutex // guards the rest, and the entries
	members []*member  // the oldest first
	created int
}

func newCrowd(key keys.Key, api *kubernetes) *crowd {
	return &crowd{key: key, api: api, outbox: make(chan protocol.Message)}
}

// create returns a member that listens, and that the cluster does not know yet.
func (c *crowd) create() *member {
	c.mu.Lock()
	n := c.created
	c.created++
	c.mu.Unlock()
	m := &member{pod: pod{fmt.Sprintf("checkout-7d9f8b6c5d-%05d", n), fmt.Sprintf("127.255.%d.%d", n/250, n%250+1)}}
	var err error
	for m.identity.Name == "" || rendezvous.Rank(m.identity.Info().ID.String()) >= c.rankMax {
		m.identity, err = overlaytest.NewIdentity("bench", c.key, m.name)
		check(err)
	}
	m.identity.Addrs = []string{m.ip + ":7827"}
	self := m.identity.Info()
	m.entry = protocol.Entry{
		ID: self.ID, Name: self.Name, Addrs: self.Addrs, Started: self.Incarnation, Incarnation: self.Incarnation,
		Tags:    []protocol.Tag{{Key: protocol.TagProgram, Value: c.version}},
		Streams: math.MaxUint16, VersionMin: wire.VersionMin, VersionMax: wire.VersionMax,
	}
	m.listener, err = net.Listen("tcp", self.Addrs[0])
	check(err)
	go overlaytest.Listen(m.listener, m.identity, func(message protocol.Message) []protocol.Message {
		return c.respond(m, message)
	})
	return m
}

// announce changes the entry of a member, and broadcasts it.
func (c *crowd) announce(m *member, change func(*protocol.Entry)) {
	c.mu.Lock()
	change(&m.entry)
	m.entry.Version++
	entry := m.entry
	c.mu.Unlock()
	m.identity.Sign(&entry)
	c.broadcast(m, protocol.DirectoryBody{Records: []protocol.Record{{Entry: &entry}}})
}

func (c *crowd) broadcast(m *member, body protocol.Body) {
	m.sent++
	id := protocol.MsgID{Origin: m.entry.ID, Stream: protocol.DirStream, Seq: m.sent}
	c.outbox <- protocol.Gossip{ID: id, Round: 1, Body: body}
}

func (c *crowd) add(m *member) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.members = append(c.members, m)
}

func (c *crowd) join(count int, relay string) {
	for i := range count {
		m := c.create()
		c.add(m)
		if i == 0 {
			go c.relay(m, relay)
		}
		c.announce(m, func(e *protocol.Entry) { e.Handlers = methods })
		c.api.set(m.pod, serving)
		time.Sleep(joinEvery)
	}
}

func (c *crowd) deploy(count int) {
	c.mu.Lock()
	oldest := slices.Clone(c.members[1 : 1+count])
	c.mu.Unlock()
	var wg sync.WaitGroup
	for _, old := range oldest {
		wg.Go(func() { c.replace(old) })
		time.Sleep(replaceEvery)
	}
	wg.Wait()
}

// replace takes the steps of a rolling update: a new pod starts and becomes ready, and then an old one terminates.
func (c *crowd) replace(old *member) {
	m := c.create()
	c.add(m)
	for _, step := range []func(){
		func() { c.api.set(m.pod, starting) },
		func() { c.announce(m, func(*protocol.Entry) {}) },
		func() { c.announce(m, func(e *protocol.Entry) { e.Handlers = methods }) },
		func() { c.api.set(m.pod, serving) },
		func() { c.api.set(old.pod, terminating) },
		func() { c.announce(old, func(e *protocol.Entry) { e.Handlers = nil }) },
		func() { c.leave(old) },
		func() { c.api.set(old.pod, deleted) },
	} {
		step()
		time.Sleep(stepPause)
	}
	check(old.listener.Close())
}

func (c *crowd) leave(m *member) {
	// The farewell has the number of broadcasts in each stream.
	c.broadcast(m, protocol.CastBody{Method: "\x00farewell", Payload: make([]byte, 8*protocol.Streams)})
	c.announce(m, func(e *protocol.Entry) { e.Left = true })
	c.mu.Lock()
	defer c.mu.Unlock()
	c.members = slices.DeleteFunc(c.members, func(other *member) bool { return other == m })
}
