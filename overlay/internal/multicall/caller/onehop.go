package caller

import (
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/links"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A forwarded call needs about nine messages for each node, and a call in one hop needs two. So a caller that calls all
// nodes again and again gets a connection to each node without a link: a few with each call, until it has all of them. The
// connections close when they are idle.

const (
	// frequentCalls forwarded calls to all nodes within frequentTime make a caller frequent.
	frequentCalls = 3
	frequentTime  = 10 * time.Second
	// openMax limits the connections that one call opens. Each handshake costs both nodes a millisecond of CPU time.
	openMax = 8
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

// openLinks opens connections to some of the targets without a link, if this node calls all nodes frequently.
func (c *Calls) openLinks(now time.Time, k *call, out *protocol.Out) {
	if now.Sub(c.frequent.since) > frequentTime {
		c.frequent = frequent{since: now}
	}
	if c.frequent.calls++; c.frequent.calls <= frequentCalls || len(k.targets) > oneHopMax+1 {
		return
	}
	var missing protocol.KeepOpen
	for i := range k.targets {
		t := &k.targets[i]
		if len(missing.Peers) == openMax {
			break
		}
		if _, ok := c.links.To(t.member.Entry.ID); !ok && !t.done && t.member.Entry.ID != c.self && t.member.Status == protocol.StatusAlive {
			missing.Peers = append(missing.Peers, t.member.Entry.Info())
		}
	}
	if len(missing.Peers) > 0 {
		out.Add(missing)
	}
}
