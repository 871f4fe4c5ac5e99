package plumtree

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// cached is a recent broadcast that peers can request.
type cached struct {
	id     protocol.MsgID
	body   protocol.Body
	msg    protocol.Message // the Gossip for peers; nil until one needs it
	msgAt  time.Time        // when msg was created
	size   int              // in bytes
	at     time.Time
	age    age                // at the time at
	hops   uint16             // to this node; 0: published here
	best   uint16             // hops of the shortest known path
	parent protocol.LinkID    // the link of the first copy; 0: published here
	has    []protocol.LinkID  // links whose peers have the broadcast, or to which it was sent
	space  [8]protocol.LinkID // for the first elements of has
}

func newCached(now time.Time, id protocol.MsgID, body protocol.Body, size int, hops uint16) *cached {
	e := &cached{id: id, body: body, size: size, at: now, hops: hops, best: hops}
	e.has = e.space[:0]
	return e
}

func (e *cached) isAt(link protocol.LinkID) bool { return slices.Contains(e.has, link) }

func (e *cached) setAt(link protocol.LinkID) {
	if !e.isAt(link) {
		e.has = append(e.has, link)
	}
}

// push sends the broadcast over a link.
func (t *Tree) push(now time.Time, e *cached, n *neighbor, out *protocol.Out) {
	mustHold(!e.isAt(n.link), "P9: a broadcast is sent once over each link")
	e.setAt(n.link)
	if e.msg == nil || !e.msgAt.Equal(now) {
		m := protocol.Gossip{ID: e.id, Round: nextRound(e.hops), Body: e.body}
		t.stamp(now, e, &m)
		e.msg, e.msgAt = m, now
	}
	out.Add(protocol.Send{Link: n.link, Msg: e.msg})
}

// cache has the recent broadcasts. Their number, size and age are limited.
type cache struct {
	byID  map[protocol.MsgID]*cached
	queue []*cached // the oldest one first
	bytes int
}

func (c *cache) get(id protocol.MsgID) *cached { return c.byID[id] }

func (c *cache) add(e *cached, cfg *Config) {
	c.byID[e.id] = e
	c.queue = append(c.queue, e)
	c.bytes += e.size
	for len(c.queue) > cfg.CacheCount || c.bytes > cfg.CacheBytes {
		c.dropOldest()
	}
}

func (c *cache) dropOldest() {
	e := c.queue[0]
	c.queue[0] = nil
	c.queue = c.queue[1:]
	c.bytes -= e.size
	delete(c.byID, e.id)
}

// expire drops all broadcasts up to the given time.
func (c *cache) expire(until time.Time) {
	for len(c.queue) > 0 && !c.queue[0].at.After(until) {
		c.dropOldest()
	}
}

// forgetLink is called when a link has ended.
func (c *cache) forgetLink(link protocol.LinkID) {
	for _, e := range c.queue {
		if i := slices.Index(e.has, link); i >= 0 {
			e.has = slices.Delete(e.has, i, i+1)
		}
	}
}

// sizeOf returns an estimate of the size of a body in memory and in a frame, in bytes.
func sizeOf(b protocol.Body) int {
	switch b := b.(type) {
	case protocol.CastBody:
		n := overhead + len(b.Method) + len(b.ContentType) + len(b.Payload)
		for _, m := range b.Meta {
			n += 16 + len(m.Key) + len(m.Value)
		}
		return n
	case protocol.BeaconBody:
		return overhead
	case protocol.DirectoryBody:
		n := overhead
		for i := range b.Records {
			n += sizeOfRecord(&b.Records[i])
		}
		return n
	case protocol.StateUpdate:
		return overhead + b.Size()
	default:
		panic("plumtree: unknown kind of body")
	}
}

func sizeOfRecord(r *protocol.Record) int {
	n := 64 + 64*len(r.Opinions)
	if r.Tombstone != nil {
		n += 64 + len(r.Tombstone.Name)
	}
	if r.Entry == nil {
		return n
	}
	n += 96 + len(r.Entry.Name) + len(r.Entry.Zone)
	for _, list := range [][]string{r.Entry.Addrs, r.Entry.Handlers, r.Entry.Groups} {
		for _, s := range list {
			n += 16 + len(s)
		}
	}
	for _, t := range r.Entry.Tags {
		n += 16 + len(t.Key) + len(t.Value)
	}
	return n
}
