package overlay

import (
	"slices"
	"sync"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// clocksMax limits the number of remembered clocks.
const clocksMax = 32

// A Clock is the clock of another node, as shown in the last handshake with it.
type Clock struct {
	ID    peer.ID
	Name  string
	Ahead time.Duration // compared with the clock of this node; negative if it is behind
	// Age is the time since the handshake. It includes a sleep of this machine, and a change of its clock in either
	// direction, because the two look alike.
	Age time.Duration
}

// clocks remembers the clocks of the nodes with which this node had a handshake.
type clocks struct {
	mu       sync.Mutex     // guards readings
	readings []clockReading // the latest last
}

type clockReading struct {
	id   peer.ID
	name string
	wall time.Time // of the other node
	at   time.Time // when this node received it
}

// add adds the time in a Hello message.
func (c *clocks) add(h *protocol.Hello, now time.Time) {
	if h.Clock == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readings = slices.DeleteFunc(c.readings, func(s clockReading) bool { return s.id == h.Self.ID })
	if len(c.readings) == clocksMax {
		c.readings = slices.Delete(c.readings, 0, 1)
	}
	c.readings = append(c.readings, clockReading{h.Self.ID, h.Self.Name, time.UnixMilli(int64(h.Clock)), now})
}

// read compares the clocks with the current time of this node. The result also shows a change of this node's clock
// since the handshakes.
func (c *clocks) read(now time.Time) []Clock {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := make([]Clock, 0, len(c.readings))
	for _, s := range c.readings {
		ran := now.Sub(s.at)
		wall := now.Round(0) // without the monotonic reading
		jumped := wall.Sub(s.at) - ran
		all = append(all, Clock{ID: s.id, Name: s.name, Ahead: s.wall.Add(ran).Sub(wall), Age: ran + jumped.Abs()})
	}
	return all
}

// Clocks returns the clocks of the nodes with which this node had its latest handshakes.
func (o *Overlay) Clocks() []Clock { return o.clocks.read(time.Now()) }
