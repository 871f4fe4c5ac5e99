package caller

import (
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/internal/multicall/links"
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
		if t.done || t.member.Entry.ID == c.self {
			continue
		}
		l, ok := c.links.To(t.member.Entry.ID)
		if !ok {
			return nil
		}
		all = append(all, l)
	}
	return all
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
	often := toAll && c.frequent.calls > frequentCalls
	if len(k.targets) > oneHopMax+1 || !often && (len(k.targets) > rareMax+1 || k.Size > echo.InlineOneHop) {
		return
	}
	c.unlinked = c.unlinked[:0]
	for i := range k.targets {
		if t := &k.targets[i]; !t.done && t.member.Entry.ID != c.self {
			c.unlinked = append(c.unlinked, t.member.Entry.ID)
		}
	}
	if often {
		c.openSome(now, out)
	} else if c.openAt.IsZero() {
		c.openAt = now.Add(openEvery)
	}
}

// openSome opens the next planned connections.
func (c *Calls) openSome(now time.Time, out *protocol.Out) {
	var missing protocol.KeepOpen
	for ; len(c.unlinked) > 0 && len(missing.Peers) < openMax && !c.leaving; c.unlinked = c.unlinked[1:] {
		if _, ok := c.links.To(c.unlinked[0]); ok {
			continue
		}
		if m := c.members.Roster().Get(c.unlinked[0]); m != nil && m.Status == protocol.StatusAlive {
			missing.Peers = append(missing.Peers, m.Entry.Info())
		}
	}
	c.openAt = time.Time{}
	if len(missing.Peers) > 0 {
		out.Add(missing)
		c.openAt = now.Add(openEvery)
	}
}
