package explore

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/internal/hyparview"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// viewsWorld is a few nodes that form their active views while links break.
type viewsWorld struct {
	network
	now            time.Time
	nodes          []*hyparview.Views
	active         []map[peer.ID]protocol.LinkID // according to the outputs
	drains         []map[protocol.LinkID]peer.ID
	breaks         int
	ticks          int
	mustLinkAtOnce bool // all links must exist when no message is in transit
	timeWaits      bool // time passes only when nothing is in transit
	want           int  // number of links of each node at the end
	broken         error
}

// newViewsWorld returns a world in which each node has the given contacts.
func newViewsWorld(cfg hyparview.Config, know map[int][]int, breaks, ticks, want int) *viewsWorld {
	w := &viewsWorld{now: begin, breaks: breaks, ticks: ticks, want: want}
	n := len(know)
	for i := range n {
		w.nodes = append(w.nodes, hyparview.New(cfg, infoOf(i), begin, noRandom()))
		w.active = append(w.active, map[peer.ID]protocol.LinkID{})
		w.drains = append(w.drains, map[protocol.LinkID]peer.ID{})
	}
	for i := range n {
		var list []protocol.Contact
		for _, j := range know[i] {
			list = append(list, protocol.Contact{Addrs: infoOf(j).Addrs})
		}
		w.step(i, func(v *hyparview.Views, out *protocol.Out) { v.Contacts(begin, list, out) })
	}
	w.tick(begin)
	return w
}

func (w *viewsWorld) step(i int, do func(*hyparview.Views, *protocol.Out)) {
	var out protocol.Out
	do(w.nodes[i], &out)
	for _, o := range out.List {
		w.perform(i, o)
	}
	ids := w.nodes[i].Active()
	for _, id := range ids {
		if l, _ := w.nodes[i].Link(id); w.active[i][id] != l {
			w.fail("H3: n%d has a link to %v that it did not report", i, id.Short())
		}
	}
	if len(ids) != len(w.active[i]) {
		w.fail("H3: n%d has reported %d neighbors, and has %d", i, len(w.active[i]), len(ids))
	}
}

func (w *viewsWorld) perform(i int, o protocol.Output) {
	switch o := o.(type) {
	case protocol.Dial:
		var to int
		if _, err := fmt.Sscan(o.Addrs[0], &to); err != nil {
			panic(err)
		}
		w.open(i, to, o.Kind, o.Tag)
	case protocol.Send:
		w.send(i, o.Link, o.Msg)
	case protocol.SendTo: // the reply to a shuffle only fills the passive view
	case protocol.Hangup:
		c := w.find(o.Link)
		e := c.end(i)
		c.Over, c.Flush, c.Q[e] = true, o.Flush, nil
	case protocol.NeighborUp:
		if c := w.find(o.Link); c == nil || c.Over && len(c.Q[c.end(i)]) == 0 && c.Down[c.end(i)] {
			w.fail("H7: n%d has a neighbor with the closed link %d", i, o.Link)
		}
		w.active[i][o.Peer.ID] = o.Link
	case protocol.NeighborDraining:
		delete(w.active[i], o.Peer)
		w.drains[i][o.Link] = o.Peer
	case protocol.NeighborDown:
		if w.active[i][o.Peer] == o.Link {
			delete(w.active[i], o.Peer)
		} else if w.drains[i][o.Link] != o.Peer {
			w.fail("H7: n%d lost link %d to %v, which was not a neighbor", i, o.Link, o.Peer.Short())
		}
		delete(w.drains[i], o.Link)
	case protocol.ContactsWanted, protocol.Ignored:
	default:
		panic(fmt.Sprintf("unexpected output %T", o))
	}
}

func (w *viewsWorld) fail(format string, args ...any) {
	if w.broken == nil {
		w.broken = fmt.Errorf(format, args...)
	}
}

func (w *viewsWorld) up(c *conn, e int) {
	up := protocol.LinkUp{Link: c.ID, Peer: infoOf(c.Ends[1-e]), Kind: c.Kind, Dialed: e == 0}
	if e == 0 {
		up.Tag = c.Tag
	}
	w.step(c.Ends[e], func(v *hyparview.Views, out *protocol.Out) { v.LinkUp(w.now, up, out) })
}

func (w *viewsWorld) down(c *conn, e int) {
	w.step(c.Ends[e], func(v *hyparview.Views, out *protocol.Out) {
		v.LinkDown(w.now, protocol.LinkDown{Link: c.ID, Why: protocol.DownReset}, out)
	})
}

func (w *viewsWorld) receive(c *conn, e int, m protocol.Message) {
	w.step(c.Ends[e], func(v *hyparview.Views, out *protocol.Out) { v.Receive(w.now, c.ID, idOf(c.Ends[1-e]), m, out) })
}

// pending also returns the failures of dials. A dial fails if the connection breaks before the dialing node has LinkUp.
func (w *viewsWorld) pending() []Move {
	moves := w.network.pending(w.up, w.down, w.receive)
	for _, c := range w.Conns {
		if c.Over && !c.Up[0] && !c.Down[0] {
			moves = append(moves, Move{name("n%d: dial %d failed", c.Ends[0], c.ID), func() {
				c.Down[0] = true
				w.forgetClosed()
				w.step(c.Ends[0], func(v *hyparview.Views, out *protocol.Out) {
					v.DialFailed(w.now, protocol.DialFailed{Tag: c.Tag, Why: protocol.DialTimeout}, out)
				})
			}})
		}
	}
	return moves
}

func (w *viewsWorld) Moves() []Move {
	moves := w.pending()
	if w.ticks > 0 && (!w.timeWaits || len(moves) == 0) {
		moves = append(moves, Move{name("time passes"), func() { w.ticks--; w.tick(w.now.Add(time.Hour)) }})
	}
	if w.breaks > 0 {
		for _, c := range w.Conns {
			if !c.Over {
				moves = append(moves, Move{name("link %d breaks", c.ID), func() {
					w.breaks--
					c.Q = [2][]protocol.Message{}
					c.breakUp()
					w.forgetClosed()
				}})
			}
		}
	}
	return moves
}

func (w *viewsWorld) tick(until time.Time) bool {
	at := earliestDeadline(w.nodes)
	if at.IsZero() || at.After(until) {
		return false
	}
	if at.After(w.now) {
		w.now = at
	}
	for i, n := range w.nodes {
		if deadline.Due(w.now, n.Deadline()) {
			w.step(i, func(v *hyparview.Views, out *protocol.Out) { v.Wake(w.now, out) })
		}
	}
	return true
}

// Check checks that links are symmetric when nothing is in transit (H9).
func (w *viewsWorld) Check() error {
	if w.broken != nil || !w.isIdle() || len(w.pending()) > 0 {
		return w.broken
	}
	for i, members := range w.active {
		for id, l := range members {
			if j := int(id[0]) - 1; w.active[j][idOf(i)] != l {
				return fmt.Errorf("H9: n%d has n%d as a neighbor with link %d, but n%d has link %d", i, j, l, j, w.active[j][idOf(i)])
			}
		}
	}
	return nil
}

func (w *viewsWorld) Dump(d *Dump) {
	d.At(w.now)
	d.Skip(hyparview.Config{})
	d.Add(w.network, w.nodes, w.active, w.drains, w.breaks, w.ticks)
}

// End checks that all nodes have enough links after a minute (H10, H11).
func (w *viewsWorld) End() error {
	for i, members := range w.active {
		if w.mustLinkAtOnce && len(members) < w.want {
			return fmt.Errorf("n%d has %d links, want %d: two dials at the same time have ended each other", i, len(members), w.want)
		}
	}
	if err := drain(w.pending, w.tick, w.now.Add(time.Minute)); err != nil || w.broken != nil {
		return errors.Join(w.broken, err)
	}
	if err := drain(w.pending, func(time.Time) bool { return false }, w.now); err != nil {
		return err
	}
	for i, members := range w.active {
		if len(members) < w.want {
			return fmt.Errorf("H11: n%d has %d links after a minute without faults, want %d", i, len(members), w.want)
		}
	}
	return w.Check()
}

func viewsConfig(active int) hyparview.Config {
	cfg := hyparview.Default()
	cfg.Active, cfg.Floor, cfg.StartJitter = active, active, 0
	return cfg
}

func TestLinksAreSymmetricWhateverBreaks(t *testing.T) {
	one := map[int][]int{0: {1}, 1: {}}
	both := map[int][]int{0: {1}, 1: {0}}
	chain := map[int][]int{0: {}, 1: {0}, 2: {1}}
	ring := map[int][]int{0: {1}, 1: {2}, 2: {0}}
	type world struct {
		what                        string
		know                        map[int][]int
		active, breaks, ticks, want int
		anyTime                     bool // time passes at any moment
	}
	worlds := []world{
		{"two dial each other, a break", both, 2, 1, 1, 1, false},
		{"two dial each other, nothing breaks", both, 2, 0, 0, 1, false},
		{"one dials, time passes at any moment", one, 2, 0, 3, 1, true},
		{"three join in a chain, a break", chain, 2, 1, 0, 2, false},
		{"three with room for one link each", chain, 1, 0, 1, 0, false},
		{"three join in a ring, a break", ring, 2, 1, 0, 2, false},
	}
	if *deep {
		worlds = append(worlds, world{"three join in a ring, two breaks", ring, 2, 2, 0, 2, false})
	}
	for _, c := range worlds {
		visitAll(t, c.what, func() World {
			w := newViewsWorld(viewsConfig(c.active), c.know, c.breaks, c.ticks, c.want)
			w.timeWaits, w.mustLinkAtOnce = !c.anyTime, c.breaks+c.ticks == 0
			return w
		})
	}
}
