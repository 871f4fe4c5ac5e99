package explore

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/internal/directory"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// directoryWorld is three directories after a partition. The first node was cut off until each side saw the other as down.
type directoryWorld struct {
	network
	now       time.Time
	nodes     []*directory.Directory
	cut       bool
	seq       uint64                  // of broadcasts
	known     []map[peer.ID][2]uint64 // highest (incarnation, version) seen, per observer
	up        []map[peer.ID]bool      // for the applications
	dials     []pendingDial
	ticks     int
	timeWaits bool // time passes only when nothing is in transit
	broken    error
}

// pendingDial is a dial without a result.
type pendingDial struct {
	from, to int
	kind     protocol.LinkKind
	tag      uint64
}

func directoryConfig() directory.Config {
	cfg := directory.Default()
	cfg.SuspectMin, cfg.SuspectMax = time.Second, time.Second
	cfg.ProbeEvery = time.Hour
	return cfg
}

func newDirectoryWorld(ticks int, timeWaits bool) *directoryWorld {
	w := &directoryWorld{now: begin, ticks: ticks, timeWaits: timeWaits}
	for i := range 3 {
		info := infoOf(i)
		self := protocol.Entry{ID: info.ID, Name: info.Name, Addrs: info.Addrs}
		w.nodes = append(w.nodes, directory.New(directoryConfig(), self, noRandom(), begin))
		w.known = append(w.known, map[peer.ID][2]uint64{})
		w.up = append(w.up, map[peer.ID]bool{})
	}
	w.link(0, 1)
	w.link(0, 2)
	w.link(1, 2)
	w.wait(2 * time.Second)
	w.cut = true
	for _, c := range w.Conns {
		if c.Ends[0] == 0 {
			c.breakUp()
		}
	}
	for range 60 {
		w.wait(time.Second)
		if w.seesDown(0, 1) && w.seesDown(0, 2) && w.seesDown(1, 0) && w.seesDown(2, 0) {
			break
		}
	}
	w.cut = false
	w.link(0, 1)
	w.link(0, 2)
	return w
}

func (w *directoryWorld) seesDown(by, who int) bool {
	m := w.nodes[by].Member(idOf(who))
	return m != nil && m.Status == protocol.StatusDown
}

func (w *directoryWorld) link(i, j int) { w.open(i, j, protocol.LinkOverlay, 0) }

// wait lets time pass, and performs all moves.
func (w *directoryWorld) wait(d time.Duration) {
	until := w.now.Add(d)
	if err := drain(w.pending, w.tick, until); err != nil {
		panic(err)
	}
	w.now = until
}

func (w *directoryWorld) step(i int, do func(*directory.Directory, *protocol.Out)) {
	var out protocol.Out
	do(w.nodes[i], &out)
	w.nodes[i].Check() // D6, D8
	for _, o := range out.List {
		w.perform(i, o)
	}
	for _, m := range w.nodes[i].Roster().Members {
		e := m.Entry
		is, was := [2]uint64{e.Incarnation, e.Version}, w.known[i][e.ID]
		if is[0] < was[0] || is[0] == was[0] && is[1] < was[1] {
			w.fail("D1: n%d replaced version %[3]v of n%[2]d by %[4]v", i, e.ID[0]-1, was, is)
		}
		w.known[i][e.ID] = is
		own := w.nodes[int(e.ID[0])-1].Self()
		if e.Newer(own) {
			w.fail("D2: n%d has the version %[3]v of n%[2]d, which n%[2]d never wrote", i, e.ID[0]-1, is)
		}
	}
}

func (w *directoryWorld) perform(i int, o protocol.Output) {
	switch o := o.(type) {
	case protocol.Send:
		w.send(i, o.Link, o.Msg)
	case protocol.PublishRecords:
		w.seq++
		for _, c := range w.Conns {
			if c.Kind == protocol.LinkOverlay && (c.Ends[0] == i || c.Ends[1] == i) {
				w.send(i, c.ID, protocol.Gossip{ID: protocol.MsgID{Origin: idOf(i), Seq: w.seq}, Body: protocol.DirectoryBody(o)})
			}
		}
	case protocol.Dial:
		var to int
		if _, err := fmt.Sscan(o.Addrs[0], &to); err != nil {
			panic(err)
		}
		w.dials = append(w.dials, pendingDial{i, to, o.Kind, o.Tag})
	case protocol.Hangup:
		if c := w.find(o.Link); c != nil {
			c.breakUp()
			c.Down[c.end(i)], c.Q[c.end(i)] = true, nil
			w.forgetClosed()
		}
	case protocol.MembersChanged:
		for _, ch := range o.Changes {
			w.changed(i, ch)
		}
	case protocol.LinkTiming, protocol.Ignored:
	default:
		panic(fmt.Sprintf("unexpected output %T", o))
	}
}

// changed checks that members go up and down in turn (M11, D11).
func (w *directoryWorld) changed(i int, ch protocol.MemberChange) {
	id := ch.Member.Entry.ID
	switch ch.Kind {
	case protocol.ChangeUp:
		if w.up[i][id] {
			w.fail("D11: n%d reports twice that n%d is up", i, id[0]-1)
		}
		w.up[i][id] = true
	case protocol.ChangeDown, protocol.ChangeLeft:
		if !w.up[i][id] {
			w.fail("D11: n%d reports that n%d is down, but it was not up", i, id[0]-1)
		}
		w.up[i][id] = false
	case protocol.ChangeUpdated, protocol.ChangeSuspect, protocol.ChangeUnsuspect:
	}
}

func (w *directoryWorld) fail(format string, args ...any) {
	if w.broken == nil {
		w.broken = fmt.Errorf(format, args...)
	}
}

func (w *directoryWorld) linkUp(c *conn, e int) {
	if c.Kind == protocol.LinkOverlay {
		w.step(c.Ends[e], func(d *directory.Directory, out *protocol.Out) { d.NeighborUp(w.now, c.ID, infoOf(c.Ends[1-e]), out) })
	}
}

func (w *directoryWorld) linkDown(c *conn, e int) {
	w.step(c.Ends[e], func(d *directory.Directory, out *protocol.Out) {
		if c.Kind == protocol.LinkOverlay {
			d.NeighborDown(w.now, c.ID, idOf(c.Ends[1-e]), protocol.DownReset, out)
		} else if e == 0 {
			d.LinkDown(w.now, protocol.LinkDown{Link: c.ID, Why: protocol.DownClosed}, out)
		}
	})
}

func (w *directoryWorld) receive(c *conn, e int, m protocol.Message) {
	w.step(c.Ends[e], func(d *directory.Directory, out *protocol.Out) {
		if g, ok := m.(protocol.Gossip); ok {
			d.Delivered(w.now, g.ID.Origin, g.Body.(protocol.DirectoryBody), out)
			return
		}
		d.Receive(w.now, c.ID, idOf(c.Ends[1-e]), m, out)
	})
}

func (w *directoryWorld) pending() []Move {
	moves := w.network.pending(w.linkUp, w.linkDown, w.receive)
	for k, d := range w.dials {
		moves = append(moves, Move{name("the dial from n%d to n%d ends", d.from, d.to), func() { w.answer(k) }})
	}
	return moves
}

// answer ends a dial. It is refused during the partition.
func (w *directoryWorld) answer(k int) {
	o := w.dials[k]
	w.dials = append(append([]pendingDial{}, w.dials[:k]...), w.dials[k+1:]...)
	if w.cut && (o.from == 0) != (o.to == 0) {
		w.step(o.from, func(d *directory.Directory, out *protocol.Out) {
			d.DialFailed(w.now, protocol.DialFailed{Tag: o.tag, Why: protocol.DialRefused}, out)
		})
		return
	}
	c := w.open(o.from, o.to, o.kind, o.tag)
	c.Up = [2]bool{true, true}
	w.step(o.from, func(d *directory.Directory, out *protocol.Out) {
		d.LinkUp(w.now, protocol.LinkUp{Link: c.ID, Peer: infoOf(o.to), Kind: o.kind, Dialed: true, Tag: o.tag}, out)
	})
}

func (w *directoryWorld) Moves() []Move {
	moves := w.pending()
	if w.ticks > 0 && (!w.timeWaits || len(moves) == 0) {
		moves = append(moves, Move{name("time passes"), func() { w.ticks--; w.tick(w.now.Add(time.Hour)) }})
	}
	return moves
}

func (w *directoryWorld) tick(until time.Time) bool {
	at := earliestDeadline(w.nodes)
	if at.IsZero() || at.After(until) {
		return false
	}
	if at.After(w.now) {
		w.now = at
	}
	for i, n := range w.nodes {
		if deadline.Due(w.now, n.Deadline()) {
			w.step(i, func(d *directory.Directory, out *protocol.Out) { d.Wake(w.now, out) })
		}
	}
	return true
}

func (w *directoryWorld) Check() error { return w.broken }

func (w *directoryWorld) Dump(d *Dump) {
	d.At(w.now)
	d.Skip(directory.Config{})
	d.Skip(protocol.Roster{})
	d.Add(w.network, w.nodes, w.known, w.up, w.dials, w.ticks)
}

// End checks that all nodes see all as alive (D7).
func (w *directoryWorld) End() error {
	if err := drain(w.pending, w.tick, w.now.Add(20*time.Second)); err != nil || w.broken != nil {
		return errors.Join(w.broken, err)
	}
	for i, n := range w.nodes {
		for j := range w.nodes {
			if m := n.Member(idOf(j)); m == nil || m.Status != protocol.StatusAlive || !m.Entry.Equal(w.nodes[j].Self()) || !w.up[i][idOf(j)] {
				return fmt.Errorf("D7: n%d does not have the current record of n%d after 20 s, or does not see it as alive", i, j)
			}
		}
	}
	return nil
}

func TestBothSidesOfAPartitionAgreeAfterIt(t *testing.T) {
	w := newDirectoryWorld(0, true)
	if !w.seesDown(0, 1) || !w.seesDown(0, 2) || !w.seesDown(1, 0) || !w.seesDown(2, 0) {
		t.Fatal("the two sides do not see each other as down")
	}
	visitAll(t, "after a partition, time passes when nothing is in transit", func() World { return newDirectoryWorld(4, true) })
	if *deep {
		visitAll(t, "after a partition, time passes at any moment", func() World { return newDirectoryWorld(1, false) })
	}
}
