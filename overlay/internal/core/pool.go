package core

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// pool has links to nodes outside of the active view. They are opened for direct messages, and closed when they are idle.
type pool struct {
	cfg     Config
	entries peer.Map[*pooled]
	spare   []spare
	dials   uint64
	sweepAt time.Time

	isPatient bool // see protocol.Dial
}

// pooled is the link over which messages to a node are sent, or the dial for it.
type pooled struct {
	link  protocol.LinkID // 0: not open yet
	tag   uint64
	queue []protocol.SendTo
	bytes int // of the updates that were added to the queue; calls have their own limits
	used  time.Time
	keep  bool // see keptMax
}

// Most applications call rarely. So a link for calls stays open for keepFactor times Config.PoolIdle. A node also keeps a link that the other
// node has opened, because only that node knows its purpose. Each one costs about 60 KB, and two pings per Config.PoolIdle in each direction.
const (
	keepFactor = 20
	keptMax    = 128 // further links close after Config.PoolIdle
)

// spare is a second link to a node, because both nodes dialed each other. Only the other node may use it.
type spare struct {
	link protocol.LinkID
	used time.Time
}

// sendTo sends a message over the link of the active view or over a pooled link. If there is none, it opens one.
func (c *Core) sendTo(now time.Time, o protocol.SendTo) {
	if id, ok := c.views.Link(o.Peer.ID); ok && !o.Fresh {
		c.inner.Add(protocol.Send{Link: id, Msg: o.Msg})
		return
	}
	e, ok := c.pool.entries.Get(o.Peer.ID)
	switch {
	case ok && e.link != 0:
		e.used = now
		c.inner.Add(protocol.Send{Link: e.link, Msg: o.Msg})
	case ok && len(e.queue) < c.cfg.PoolQueue && (o.Owner != protocol.OwnerState || e.bytes < protocol.MaxGroupUpdate):
		e.queue = append(e.queue, o)
		if m, isUpdate := o.Msg.(protocol.GroupUpdate); isUpdate {
			e.bytes += m.Update.Size()
		}
	case ok:
		c.sendFailed(now, o, protocol.DialLocal)
	default:
		c.dialPooled(now, o)
	}
}

// keepOpen opens missing pooled links without a message.
func (c *Core) keepOpen(now time.Time, o protocol.KeepOpen) {
	for _, who := range o.Peers {
		_, isPeer := c.views.Link(who.ID)
		if e, ok := c.pool.entries.Get(who.ID); ok {
			e.keep = true
		} else if !isPeer && len(who.Addrs) > 0 && c.pool.entries.Len() < c.cfg.PoolMax {
			c.pool.dial(now, who.ID, who.Addrs, nil, &c.inner)
		}
	}
}

func (c *Core) dialPooled(now time.Time, o protocol.SendTo) {
	addrs := o.Peer.Addrs
	if m := c.dir.Member(o.Peer.ID); m != nil {
		addrs = m.Entry.Addrs
	}
	if len(addrs) == 0 {
		c.sendFailed(now, o, protocol.DialNoAddress)
		return
	}
	if c.pool.entries.Len() >= c.cfg.PoolMax && !c.pool.closeOldest(&c.inner) {
		c.sendFailed(now, o, protocol.DialLocal)
		return
	}
	c.pool.dial(now, o.Peer.ID, addrs, []protocol.SendTo{o}, &c.inner)
}

func (p *pool) dial(now time.Time, id peer.ID, addrs []string, queue []protocol.SendTo, out *protocol.Out) {
	p.dials++
	owner := protocol.OwnerCalls
	if len(queue) > 0 && queue[0].Owner == protocol.OwnerState {
		owner = protocol.OwnerState
	}
	e := &pooled{tag: protocol.DialTag(owner, p.dials), queue: queue, used: now, keep: len(queue) == 0}
	p.entries.Put(id, e)
	out.Add(protocol.Dial{
		Tag: e.tag, Owner: owner, Kind: protocol.LinkPool, Addrs: addrs, Expect: id, Timeout: p.cfg.DialTimeout,
		IsPatient: p.isPatient,
	})
	p.sweepLater(now)
}

// sendFailed reports to a state machine that its message was not sent.
func (c *Core) sendFailed(now time.Time, o protocol.SendTo, why protocol.DialWhy) {
	switch o.Owner {
	case protocol.OwnerViews:
		c.views.SendFailed(now, o.Peer.ID, o.Msg, &c.inner)
	case protocol.OwnerCalls:
		c.calls.SendFailed(now, o.Peer.ID, o.Msg, why, &c.inner)
	case protocol.OwnerState:
		c.state.SendFailed(now, o.Peer.ID, o.Msg, why, &c.inner)
	case protocol.OwnerDirectory, protocol.OwnerHeal:
	}
}

// poolFailed is called when a pooled link could not be opened.
func (c *Core) poolFailed(now time.Time, in protocol.DialFailed) {
	for id, e := range c.pool.entries.All() {
		if e.tag != in.Tag || e.link != 0 {
			continue
		}
		c.pool.entries.Delete(id)
		for _, o := range e.queue {
			c.sendFailed(now, o, in.Why)
		}
		return
	}
}

// up is called when a pooled link is open. It sends the waiting messages, which delayed updates for the time that has passed. It
// reports whether messages to the node use this link from now on.
func (p *pool) up(now time.Time, in protocol.LinkUp, delayed func(time.Time, protocol.Message) protocol.Message, out *protocol.Out) bool {
	p.sweepLater(now)
	e, ok := p.entries.Get(in.Peer.ID)
	switch {
	case ok && e.link != 0, !ok && p.entries.Len() >= p.cfg.PoolMax:
		if len(p.spare) >= p.cfg.PoolMax {
			out.Add(protocol.Hangup{Link: p.spare[0].link, Why: "too many direct connections", Flush: true})
			p.spare = p.spare[1:]
		}
		p.spare = append(p.spare, spare{in.Link, now})
		return false
	case !ok:
		e = &pooled{}
		p.entries.Put(in.Peer.ID, e)
	}
	e.link, e.used, e.keep = in.Link, now, e.keep || !in.Dialed
	for _, o := range e.queue {
		out.Add(protocol.Send{Link: in.Link, Msg: delayed(now, o.Msg)})
	}
	e.queue = nil
	return true
}

// down is called when a pooled link has ended.
func (p *pool) down(id protocol.LinkID, node peer.ID) {
	if e, ok := p.entries.Get(node); ok && e.link == id {
		p.entries.Delete(node)
	}
	p.spare = slices.DeleteFunc(p.spare, func(s spare) bool { return s.link == id })
}

// used notes that a message was sent or received over a pooled link.
func (p *pool) used(now time.Time, node peer.ID, id protocol.LinkID, forCall bool) {
	if e, ok := p.entries.Get(node); ok && e.link == id {
		e.used, e.keep = now, e.keep || forCall
	}
	for i := range p.spare {
		if p.spare[i].link == id {
			p.spare[i].used = now
		}
	}
}

func (p *pool) sweepLater(now time.Time) {
	if p.sweepAt.IsZero() {
		p.sweepAt = now.Add(p.cfg.PoolIdle / 2)
	}
}

// wake closes idle links. It measures the others again, because there are no regular pings over them, and clocks drift.
func (p *pool) wake(now time.Time, measure func(time.Time, protocol.LinkID, *protocol.Out), out *protocol.Out) {
	if !deadline.Due(now, p.sweepAt) {
		return
	}
	p.sweepAt = time.Time{}
	kept := 0
	sweep := func(id protocol.LinkID, used time.Time, keep bool) {
		switch idle := now.Sub(used); {
		case idle < p.cfg.PoolIdle:
		case keep && kept < keptMax && idle < keepFactor*p.cfg.PoolIdle:
			kept++
		default:
			out.Add(protocol.Hangup{Link: id, Why: "idle", Flush: true})
			return
		}
		measure(now, id, out)
	}
	for _, e := range p.entries.All() {
		if e.link != 0 {
			sweep(e.link, e.used, e.keep)
		}
	}
	for _, s := range p.spare {
		sweep(s.link, s.used, true) // the other node may keep it for its calls
	}
	if p.entries.Len()+len(p.spare) > 0 {
		p.sweepLater(now)
	}
}

// closeOldest closes the link that was not used for the longest time. It returns false if there is none.
func (p *pool) closeOldest(out *protocol.Out) bool {
	var oldest peer.ID
	var found *pooled
	for id, e := range p.entries.All() {
		if e.link != 0 && (found == nil || e.used.Before(found.used)) {
			oldest, found = id, e
		}
	}
	if found == nil {
		return false
	}
	p.entries.Delete(oldest)
	out.Add(protocol.Hangup{Link: found.link, Why: "too many direct connections", Flush: true})
	return true
}
