package caller

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/internal/multicall/links"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A forwarded call needs about nine messages for each node, and a call in one hop needs two. So after a forwarded call, the
// caller connects to the targets without a link, a few at a time. In a larger cluster, only a caller that calls all nodes
// again and again does so. The connections close when they are idle.

const (
	// frequentCalls forwarded calls to all nodes within frequentTime make a caller frequent.
	frequentCalls = 3
	frequentTime  = 10 * time.Second
	// rareMax is the number of other targets up to which one call is enough.
	rareMax = 64
	// openMax limits the connections that are opened at a time. Each handshake costs both nodes a millisecond of CPU time.
	openMax = 8
	// openEvery is the time between such groups after a rare call, and before the first one, which would delay the call.
	openEvery = 500 * time.Millisecond
	// wantFor is how long after a call the caller replaces a link to one of its targets that the other side has closed.
	wantFor = 5 * time.Minute
	// oneHopMax is the number of other nodes up to which calls are sent in one hop. Each connection costs both nodes about
	// 60 KB.
	oneHopMax = 128
)

// frequent counts the forwarded calls to all nodes.
type frequent struct {
	calls int
	since time.Time
}

// linksToAll returns a link to each target except this node, or nil if one is missing.
func (c *Calls) linksToAll(k *call) []links.Link {
	if len(k.targets) > oneHopMax+1 {
		return nil
	}
	all := make([]links.Link, 0, len(k.targets))
	for i := range k.targets {
		t := &k.targets[i]
		if t.done || t.id == c.self {
			continue
		}
		l, ok := c.links.To(t.id)
		if !ok {
			return nil
		}
		all = append(all, l)
	}
	return all
}

// wanted are the targets of the last call to which this node connects if it has no link. It dials each at most once for a call.
type wanted struct {
	nodes  []peer.ID
	until  time.Time
	openAt time.Time // it looks for missing links then
}

// remember makes the targets of a call the wanted nodes.
func (c *Calls) remember(now time.Time, k *call) {
	w := &c.wanted
	w.nodes, w.until = w.nodes[:0], now.Add(wantFor)
	for i := range k.targets {
		if t := &k.targets[i]; !t.done && t.id != c.self {
			w.nodes = append(w.nodes, t.id)
		}
	}
}

// openLinks opens connections to some of the targets without a link if this node calls all nodes frequently. Otherwise it
// may plan them.
func (c *Calls) openLinks(now time.Time, k *call, toAll bool, out *protocol.Out) {
	if now.Sub(c.frequent.since) > frequentTime {
		c.frequent = frequent{since: now}
	}
	if toAll {
		c.frequent.calls++
	}
	switch {
	case toAll && c.frequent.calls > frequentCalls && len(k.targets) <= oneHopMax+1:
		c.remember(now, k)
		c.openSome(now, out)
	case len(k.targets) <= rareMax+1 && k.Size <= echo.InlineOneHop:
		c.remember(now, k)
		c.openLater(now)
	}
}

// openLater plans to look for missing links.
func (c *Calls) openLater(now time.Time) {
	if w := &c.wanted; w.openAt.IsZero() && len(w.nodes) > 0 && now.Before(w.until) {
		w.openAt = now.Add(openEvery)
	}
}

// openSome opens connections to the next wanted nodes without a link.
func (c *Calls) openSome(now time.Time, out *protocol.Out) {
	var missing protocol.KeepOpen
	c.wanted.nodes = slices.DeleteFunc(c.wanted.nodes, func(id peer.ID) bool {
		if _, linked := c.links.To(id); linked || len(missing.Peers) == openMax {
			return false
		}
		if m := c.members.Roster().Get(id); m != nil && m.Status == protocol.StatusAlive && !c.leaving {
			missing.Peers = append(missing.Peers, m.Entry.Info())
		}
		return true
	})
	c.wanted.openAt = time.Time{}
	if len(missing.Peers) > 0 {
		out.Add(missing)
		c.openLater(now)
	}
}
