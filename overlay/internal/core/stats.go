package core

import (
	"github.com/starlingmesh/starling/internal/base/histogram"
	"github.com/starlingmesh/starling/overlay/internal/multicall"
	"github.com/starlingmesh/starling/overlay/internal/overload"
	"github.com/starlingmesh/starling/overlay/internal/state"
	"github.com/starlingmesh/starling/overlay/peer"
)

// Stats has the current state, and counters since the start.
type Stats struct {
	Active, Passive []peer.ID           // the views in the order of the IDs
	Health          int                 // of this node; 0 is healthy
	Overload        overload.Scope      // what is short of CPU time
	Pooled          int                 // number of pooled links, including those that are being opened
	RoundTrips      histogram.Histogram // of pings to peers
	Calls           multicall.Stats
	State           state.TotalStats
}

// Held returns the size of all requests, replies, broadcasts and entries of applications in memory, in bytes. kept is the part of the replies that
// are kept until the caller has them.
func (c *Core) Held() (all, kept int) {
	return c.calls.Held() + c.tree.Held() + c.state.Held(), c.calls.Stats().Receiver.KeptBytes
}

// Stats returns the statistics.
func (c *Core) Stats() Stats {
	return Stats{
		Active: c.views.Active(), Passive: c.views.Passive(),
		Health: c.dir.Level().Score, Overload: c.dir.Level().Scope(),
		Pooled: c.pool.entries.Len(), RoundTrips: c.roundTrips, Calls: c.calls.Stats(), State: c.state.Stats(),
	}
}
