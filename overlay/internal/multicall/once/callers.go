package once

import (
	"cmp"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Callers has the windows of all callers that this node has received calls from.
type Callers struct {
	max     int
	windows map[key]*Caller
	loads   map[peer.ID]*Load
	dropped time.Time // the last call of all windows that were dropped
	swept   time.Time // when windows were dropped last
}

// key selects a window: calls to many nodes and calls to a single node are numbered separately, and each series has its own window.
type key struct {
	caller peer.ID
	series uint64 // twice the series, and 1 more for calls to a single node
}

func keyOf(id protocol.CallID) key {
	k := key{id.Caller, 2 * protocol.SeriesOf(id.Seq)}
	if !id.Target.IsZero() {
		k.series++
	}
	return k
}

// Load is what the calls of one caller use on this node.
type Load struct {
	Open int // open calls
	Sent int // of them, those that the caller itself has sent to this node
	Held int // bytes of their requests
	Kept int // bytes of the replies that this node keeps for it

	windows int
}

// Caller is a window of one caller.
type Caller struct {
	Window
	*Load
	used time.Time // last call
	lost time.Time // calls that began before may have been seen by an earlier window of the same caller
}

// NewCallers returns an empty set of at most max windows.
func NewCallers(max int) *Callers {
	return &Callers{max: max, windows: map[key]*Caller{}, loads: map[peer.ID]*Load{}}
}

// Len returns the number of windows.
func (c *Callers) Len() int { return len(c.windows) }

// Load returns what the calls of a caller use.
func (c *Callers) Load(caller peer.ID) Load {
	if l := c.loads[caller]; l != nil {
		return *l
	}
	return Load{}
}

// Window returns the window for a call that began at the given time, and creates it if necessary. It returns nil if there
// are too many windows, and also if the call is older than a window that was dropped: then the node may have run it.
func (c *Callers) Window(now time.Time, id protocol.CallID, oldest uint64, began time.Time) *Caller {
	w := c.windows[keyOf(id)]
	if w == nil {
		if !c.makeRoom(now) {
			return nil
		}
		w = &Caller{floor: oldest, lost: c.dropped}
	}
	if !w.lost.Before(began) {
		return nil
	}
	if w.Load == nil {
		w.Load = c.loads[id.Caller]
		if w.Load == nil {
			w.Load = &Load{}
			c.loads[id.Caller] = w.Load
		}
		w.windows++
	}
	c.windows[keyOf(id)], w.used = w, now
	return w
}

// makeRoom drops windows if there are too many: of the callers without an open call, the half that was silent for longer. It reports whether
// there is room for another one.
func (c *Callers) makeRoom(now time.Time) bool {
	if len(c.windows) < c.max {
		return true
	}
	if now.Sub(c.swept) < time.Second { // it takes some milliseconds
		return false
	}
	c.swept = now
	var idle []key
	for k, w := range c.windows { // any order: they are sorted below
		if w.Open == 0 {
			idle = append(idle, k)
		}
	}
	slices.SortFunc(idle, func(a, b key) int {
		return cmp.Or(c.windows[a].used.Compare(c.windows[b].used), a.caller.Compare(b.caller), cmp.Compare(a.series, b.series))
	})
	for _, k := range idle[:(len(idle)+1)/2] {
		w := c.windows[k]
		delete(c.windows, k)
		if w.windows--; w.windows == 0 {
			delete(c.loads, k.caller)
		}
		c.dropped = deadline.Later(c.dropped, w.used)
	}
	return len(c.windows) < c.max
}
