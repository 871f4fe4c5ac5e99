package node

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/starlingmesh/starling/overlay"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// relayPrefix begins the topics of messages between sidecars. Applications cannot use such a name: their topics never begin with
// a slash, and the topic of a method begins with one slash only.
const relayPrefix = "//discovery/"

// A relay broadcasts messages between the discovery sources of different nodes. It implements discovery.Relay. Messages can get
// lost.
type relay struct {
	mesh *overlay.Overlay

	mu        sync.Mutex                                // guards receivers; held while one is called
	receivers map[string]func(from string, data []byte) // by topic

	living atomic.Pointer[livingIDs]
}

// livingIDs has the result of Members for a member list. Sources ask for it each second.
type livingIDs struct {
	roster *protocol.Roster
	ids    []string
}

func newRelay(mesh *overlay.Overlay) *relay {
	return &relay{mesh: mesh, receivers: map[string]func(string, []byte){}}
}

// Self returns the ID of this node.
func (r *relay) Self() string { return r.mesh.Self().ID.String() }

// Members returns the IDs of the live members.
func (r *relay) Members() []string {
	roster := r.mesh.Roster()
	living := r.living.Load()
	if living == nil || living.roster != roster {
		living = &livingIDs{roster: roster, ids: make([]string, 0, len(roster.Members))}
		for _, m := range roster.Members {
			if m.TakesPart() {
				living.ids = append(living.ids, m.Entry.ID.String())
			}
		}
		r.living.Store(living)
	}
	return slices.Clone(living.ids)
}

// Join calls receive for each message from another node to the channel. A channel has one receiver at a time.
func (r *relay) Join(channel string, receive func(from string, data []byte)) (send func(data []byte), leave func()) {
	topic := relayPrefix + channel
	r.mu.Lock()
	r.receivers[topic] = receive
	r.mu.Unlock()
	send = func(data []byte) {
		// Without a reference, the overlay does not report whether it has accepted the message.
		r.mesh.Submit(protocol.Publish{Body: protocol.CastBody{Method: topic, Payload: data}})
	}
	return send, func() {
		r.mu.Lock()
		delete(r.receivers, topic)
		r.mu.Unlock()
	}
}

// deliver passes a broadcast to its receiver. It returns false if the broadcast is for applications.
func (r *relay) deliver(d *protocol.Deliver) bool {
	if !strings.HasPrefix(d.Body.Method, relayPrefix) {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if receive := r.receivers[d.Body.Method]; receive != nil && !d.Local {
		receive(d.ID.Origin.String(), d.Body.Payload)
	}
	return true
}
