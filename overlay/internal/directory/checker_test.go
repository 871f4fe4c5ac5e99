package directory

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

var noon = time.UnixMilli(1_700_000_000_000)

// newDirectory returns a directory without peers that has published its entry.
func newDirectory(id peer.ID, change func(*Config)) *Directory {
	cfg := Default()
	if change != nil {
		change(&cfg)
	}
	d := New(cfg, protocol.Entry{ID: id, Name: "self", Addrs: []string{"self:1"}}, rand.New(rand.NewPCG(1, 2)), noon)
	d.received(noon, &protocol.Out{})
	return d
}

// wait calls Wake at each deadline until the given time has passed.
func wait(d *Directory, from time.Time, by time.Duration) (time.Time, *protocol.Out) {
	var out protocol.Out
	end := from.Add(by)
	for at := d.Deadline(); !at.IsZero() && !at.After(end); at = d.Deadline() {
		if at.Before(from) {
			at = from
		}
		d.Wake(at, &out)
	}
	d.Wake(end, &out)
	return end, &out
}

func entryOf(n int, name string, started uint64) *protocol.Entry {
	return &protocol.Entry{ID: idOf(n), Name: name, Started: started, Incarnation: started, Version: 1, Addrs: []string{idOf(n).Short() + ":1"}}
}

// checker tests the directory of node 0. The test plays the other members.
type checker struct {
	t   *testing.T
	d   *Directory
	now time.Time
	out protocol.Out // since the test last cleared it
	seq uint64
}

// newChecker returns a directory that knows the members 1 to n.
func newChecker(t *testing.T, n int, change func(*Config)) *checker {
	t.Helper()
	c := &checker{t: t, now: noon, d: newDirectory(idOf(0), func(cfg *Config) {
		cfg.ProbeEvery = time.Hour // no probes of random members
		if change != nil {
			change(cfg)
		}
	})}
	for i := 1; i <= n; i++ {
		c.receive(protocol.Record{Entry: entryOf(i, fmt.Sprint("m", i), 1000)})
	}
	for _, r := range c.d.records.All() { // they are not new
		r.introduced = time.Time{}
		c.d.endWait(r)
	}
	c.d.growth = growth{}
	c.run(time.Second)
	c.out.List = nil
	return c
}

// receive broadcasts a record to the node.
func (c *checker) receive(rec protocol.Record) {
	c.d.Delivered(c.now, idOf(9), protocol.DirectoryBody{Records: []protocol.Record{rec}}, &c.out)
}

// addOpinion broadcasts the opinion of one member about another one.
func (c *checker) addOpinion(author, of int, accuse bool) {
	r, _ := c.d.records.Get(idOf(of))
	c.seq++
	c.receive(protocol.Record{Entry: r.entry, Opinions: []protocol.Opinion{{
		Accused: idOf(of), Incarnation: r.entry.Incarnation, Version: r.entry.Version, Author: idOf(author), Counter: c.seq, Accuse: accuse,
	}}})
}

// run lets time pass. The peers on the given links respond to pings.
func (c *checker) run(d time.Duration, responding ...protocol.LinkID) {
	end := c.now.Add(d)
	for {
		at := c.d.Deadline()
		if at.IsZero() || at.After(end) {
			break
		}
		from := len(c.out.List)
		c.now = deadline.Later(c.now, at)
		c.d.Wake(c.now, &c.out)
		c.pong(from, responding...)
	}
	c.now = end
}

// pong responds to the pings among the outputs from the given one on.
func (c *checker) pong(from int, links ...protocol.LinkID) {
	for _, o := range c.out.List[from:] {
		if s, ok := o.(protocol.Send); ok && slices.Contains(links, s.Link) {
			if p, ok := s.Msg.(protocol.Ping); ok {
				c.d.Receive(c.now, s.Link, idOf(int(s.Link%1000)), protocol.Pong{Seq: p.Seq, Echo: p.Sent, Digest: c.d.digest}, &c.out)
			}
		}
	}
}

// link connects the node to member i. The ID of the link is i.
func (c *checker) link(i int) {
	c.d.NeighborUp(c.now, protocol.LinkID(i), protocol.PeerInfo{ID: idOf(i)}, &c.out)
	c.d.Reached(protocol.LinkID(i), idOf(i).Short()+":1")
	c.pong(0, protocol.LinkID(i))
	c.out.List = nil
}

func (c *checker) breakLink(i int) {
	c.d.NeighborDown(c.now, protocol.LinkID(i), idOf(i), protocol.DownReset, &c.out)
}

// takeDial removes the dial of member i from the outputs and returns it.
func (c *checker) takeDial(i int) protocol.Dial {
	c.t.Helper()
	for k, o := range c.out.List {
		if dial, ok := o.(protocol.Dial); ok && dial.Expect == idOf(i) {
			c.out.List = slices.Delete(c.out.List, k, k+1)
			return dial
		}
	}
	c.t.Fatalf("the node did not dial member %d; outputs %v", i, c.out.List)
	return protocol.Dial{}
}

func (c *checker) dials() int {
	n := 0
	for _, o := range c.out.List {
		if _, ok := o.(protocol.Dial); ok {
			n++
		}
	}
	return n
}

func (c *checker) failDial(dial protocol.Dial, why protocol.DialWhy) {
	c.d.DialFailed(c.now, protocol.DialFailed{Tag: dial.Tag, Why: why}, &c.out)
}

// acceptDial opens the connection, and responds to the ping a millisecond later.
func (c *checker) acceptDial(dial protocol.Dial) {
	i := 0
	for dial.Expect != idOf(i) {
		i++
	}
	from := len(c.out.List)
	c.seq++
	link := protocol.LinkID(c.seq*1000 + uint64(i))
	c.d.LinkUp(c.now, protocol.LinkUp{Link: link, Peer: protocol.PeerInfo{ID: dial.Expect}, Kind: protocol.LinkProbe, Dialed: true, Tag: dial.Tag}, &c.out)
	c.now = c.now.Add(time.Millisecond)
	c.pong(from, link)
}

// accuses reports whether the node accuses member i.
func (c *checker) accuses(i int) bool {
	r, _ := c.d.records.Get(idOf(i))
	o := r.opinionOf(c.d.self.id())
	return o != nil && o.Accuse
}

func (c *checker) status(i int) protocol.Status { return c.d.Member(idOf(i)).Status }

// published reports whether the outputs have a record of member i.
func (c *checker) published(i int) bool {
	return slices.ContainsFunc(c.out.List, func(o protocol.Output) bool {
		p, ok := o.(protocol.PublishRecords)
		return ok && slices.ContainsFunc(p.Records, func(r protocol.Record) bool { return r.Entry.ID == idOf(i) })
	})
}

// expect fails the test if a statement is not true.
func (c *checker) expect(statement string, ok bool) {
	c.t.Helper()
	if !ok {
		c.t.Fatalf("after %v this is not true: %s; outputs %v", c.now.Sub(noon), statement, c.out.List)
	}
}

// opinionOf returns the current opinion of an author, or nil.
func (r *record) opinionOf(author peer.ID) *opinion {
	for i := range r.opinions {
		if o := &r.opinions[i]; o.Author == author {
			return o
		}
	}
	return nil
}

// linkedChecker is newChecker with a link to member 2, so that the node does not take itself for disconnected.
func linkedChecker(t *testing.T, n int) *checker {
	t.Helper()
	c := newChecker(t, n, nil)
	c.link(2)
	return c
}

// startingChecker returns a node that has not published its entry yet.
func startingChecker(t *testing.T) *checker {
	self := protocol.Entry{ID: idOf(0), Name: "self", Addrs: []string{"self:1"}}
	return &checker{t: t, now: noon, d: New(Default(), self, rand.New(rand.NewPCG(1, 2)), noon)}
}

// member returns the first record of member i, with some changes.
func member(i int, changes ...func(*protocol.Record)) protocol.Record {
	rec := protocol.Record{Entry: entryOf(i, fmt.Sprint("m", i), 1000)}
	for _, change := range changes {
		change(&rec)
	}
	return rec
}

func asDown(rec *protocol.Record)  { rec.Down = rec.Entry.Incarnation }
func asLeft(rec *protocol.Record)  { rec.Entry.Left = true }
func updated(rec *protocol.Record) { rec.Entry.Version++ }

func returned(times uint64) func(*protocol.Record) {
	return func(rec *protocol.Record) { rec.Entry.Incarnation += times }
}

func named(name string) func(*protocol.Record) {
	return func(rec *protocol.Record) { rec.Entry.Name = name }
}

func asTombstone(rec *protocol.Record) {
	e := rec.Entry
	rec.Tombstone = &protocol.Tombstone{ID: e.ID, Name: e.Name, Started: e.Started, Incarnation: e.Incarnation}
	rec.Entry = nil
}

// asSelf makes a record one about the tested node.
func (c *checker) asSelf(rec *protocol.Record) { *rec.Entry = *c.d.Self() }

// receiveAll broadcasts the records of several members.
func (c *checker) receiveAll(first, last int, changes ...func(*protocol.Record)) {
	for i := first; i <= last; i++ {
		c.receive(member(i, changes...))
	}
}

func (c *checker) record(i int) *record {
	r, _ := c.d.records.Get(idOf(i))
	return r
}

// from receives a message from member i over the link with this ID.
func (c *checker) from(i int, msg protocol.Message) {
	c.d.Receive(c.now, protocol.LinkID(i), idOf(i), msg, &c.out)
}

// linkFrom adds a link that member i has opened. Its first ping has no response yet.
func (c *checker) linkFrom(i int) {
	c.d.NeighborUp(c.now, protocol.LinkID(i), protocol.PeerInfo{ID: idOf(i)}, &c.out)
}

// pause stops the node's event loop for some time.
func (c *checker) pause(d time.Duration) {
	c.now = c.now.Add(d)
	c.d.Wake(c.now, &c.out)
}

// skip lets a long time pass at once, without making it a pause.
func (c *checker) skip(d time.Duration) {
	c.d.last = c.now.Add(d)
	c.d.tickAt = c.d.last
	c.pause(d)
}

// probe starts a probe of member i.
func (c *checker) probe(i int, why purpose) protocol.Dial {
	c.t.Helper()
	c.d.probe(c.now, c.record(i).entry.Info(), why, &c.out)
	return c.takeDial(i)
}

// runFailing is run in a network in which each dial times out at once. It returns the number of dials.
func (c *checker) runFailing(d time.Duration, responding ...protocol.LinkID) (dials int) {
	const step = 50 * time.Millisecond
	for range d / step {
		c.run(step, responding...)
		for _, dial := range take[protocol.Dial](c) {
			c.failDial(dial, protocol.DialTimeout)
			dials++
		}
	}
	return dials
}

// take removes the outputs or the sent messages of one type, and returns them.
func take[T any](c *checker) (list []T) {
	c.out.List = slices.DeleteFunc(c.out.List, func(o protocol.Output) bool {
		found, ok := o.(T)
		if send, isSend := o.(protocol.Send); isSend && !ok {
			found, ok = send.Msg.(T)
		}
		if ok {
			list = append(list, found)
		}
		return ok
	})
	return list
}

// took is like take, and returns only their number.
func took[T any](c *checker) int { return len(take[T](c)) }
