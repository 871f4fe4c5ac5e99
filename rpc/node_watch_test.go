package rpc

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"pgregory.net/rapid"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/internal/members"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// membersModel is a cluster whose processes start, end, return and are forgotten, with watches of its members.
type membersModel struct {
	*testService
	rt        *rapid.T
	processes []*protocol.Member // replaced, never changed; the first one is the local node
	started   int
	watches   []*watchModel
	wasDown   map[float64]bool // the incarnations that a member list has had as down; no two processes share one
}

// watchModel is a watch and what it has reported.
type watchModel struct {
	cancel   context.CancelFunc
	paused   chan struct{} // not nil: the watch does not read until it is closed
	updates  []*starlingv1.WatchMembersResponse
	revision uint32
	first    bool
	up       map[string]*starlingv1.Member // by name
	ended    map[string]float64            // highest incarnation that ended, by node ID
}

// TestAWatchReportsOneUpAndOneEndForEachName checks D11 for any number of watches, whenever they start and however slowly they read. A
// watch that has read everything knows exactly the members that are alive.
func TestAWatchReportsOneUpAndOneEndForEachName(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) { rapid.SyncTest(rt, func(rt *rapid.T) { checkWatches(t, rt) }) })
}

func checkWatches(t *testing.T, rt *rapid.T) {
	t.Helper()
	c := &membersModel{testService: newOpenService(t), rt: rt, processes: []*protocol.Member{newTestMember(1, "a")}, started: 1}
	c.wasDown = map[float64]bool{}
	defer c.Close()
	c.publish()
	rt.Repeat(map[string]func(*rapid.T){
		"start": c.startProcess, "end": c.end, "return": c.comeBack, "suspect": c.suspect, "change": c.change, "forget": c.forget,
		"watch": c.watch, "pause": c.pause, "read on": func(*rapid.T) { c.resume(c.drawWatch()) }, "stop watching": c.stopWatching, "": func(*rapid.T) { c.read() },
	})
	c.publish()
	for _, w := range c.watches {
		c.resume(w)
	}
	c.read()
	for _, w := range c.watches {
		for _, m := range c.processes {
			if known := w.up[m.Entry.Name]; m.TakesPart() && (known == nil || known.GetNodeId() != m.Entry.ID.String()) {
				rt.Fatalf("D11: %s is alive, and a watch that has read everything knows %v", m.Entry.Name, known)
			}
		}
		if n := members.CountAlive(c.Roster()); len(w.up) != n {
			rt.Fatalf("D11: %d members are alive, and a watch that has read everything knows %d", n, len(w.up))
		}
		w.cancel()
	}
	synctest.Wait()
}

// publish gives the present processes to the service as its member list.
func (c *membersModel) publish() {
	for _, m := range c.processes {
		if m.Status == protocol.StatusDown {
			c.wasDown[float64(m.Entry.Incarnation)] = true
		}
	}
	c.setMembers(slices.Clone(c.processes)...)
}

// drawProcess returns the index of a process for which ok holds, but not the local node.
func (c *membersModel) drawProcess(ok func(*protocol.Member) bool) int {
	var fit []int
	for i, m := range c.processes {
		if i > 0 && ok(m) {
			fit = append(fit, i)
		}
	}
	if len(fit) == 0 {
		c.rt.Skip("no such process")
	}
	return rapid.SampledFrom(fit).Draw(c.rt, "process")
}

// update replaces the member of a process. Usually the change is published immediately, and sometimes together with the next one.
func (c *membersModel) update(i int, change func(*protocol.Member, *protocol.Entry)) {
	m, e := *c.processes[i], *c.processes[i].Entry
	change(&m, &e)
	m.Entry = &e
	c.processes[i] = &m
	if rapid.IntRange(0, 3).Draw(c.rt, "publish") > 0 {
		c.publish()
	}
}

// startProcess starts a process, which replaces older ones with the same name. IDs are random, so their order has no meaning.
func (c *membersModel) startProcess(*rapid.T) {
	if len(c.processes) >= 8 {
		c.rt.Skip("enough processes")
	}
	c.started++
	id := rapid.ByteRange(2, 250).Filter(func(n byte) bool {
		return !slices.ContainsFunc(c.processes, func(m *protocol.Member) bool { return m.Entry.ID == nodeID(n) })
	}).Draw(c.rt, "id")
	name := rapid.SampledFrom([]string{"x", "y", "z"}).Draw(c.rt, "name")
	for i, m := range c.processes {
		if old := *m; m.Entry.Name == name && m.TakesPart() {
			old.Status, old.Superseded = protocol.StatusDown, true
			c.processes[i] = &old
		}
	}
	c.processes = append(c.processes, newTestMember(id, name, func(m *protocol.Member) {
		m.Entry.Started, m.Entry.Incarnation = uint64(c.started)<<20, uint64(c.started)<<20
	}))
	c.publish()
}

func (c *membersModel) end(*rapid.T) {
	status := rapid.SampledFrom([]protocol.Status{protocol.StatusDown, protocol.StatusLeft}).Draw(c.rt, "status")
	c.update(c.drawProcess((*protocol.Member).TakesPart), func(m *protocol.Member, _ *protocol.Entry) { m.Status = status })
}

// comeBack makes a process return in its next incarnation, possibly before its end was published.
func (c *membersModel) comeBack(*rapid.T) {
	i := c.drawProcess(func(m *protocol.Member) bool {
		return m.Status != protocol.StatusLeft && !m.Superseded && !c.hasSuccessor(m)
	})
	c.update(i, func(m *protocol.Member, e *protocol.Entry) {
		m.Status, e.Incarnation = protocol.StatusAlive, e.Incarnation+1
	})
}

func (c *membersModel) hasSuccessor(m *protocol.Member) bool {
	return slices.ContainsFunc(c.processes, func(o *protocol.Member) bool {
		return o.Entry.Name == m.Entry.Name && o.Entry.Started > m.Entry.Started
	})
}

func (c *membersModel) suspect(*rapid.T) {
	c.update(c.drawProcess((*protocol.Member).TakesPart), func(m *protocol.Member, _ *protocol.Entry) {
		m.Status = rapid.SampledFrom([]protocol.Status{protocol.StatusAlive, protocol.StatusSuspect}).Draw(c.rt, "status")
	})
}

func (c *membersModel) change(*rapid.T) {
	c.update(c.drawProcess((*protocol.Member).TakesPart), func(_ *protocol.Member, e *protocol.Entry) { e.Version++ })
}

func (c *membersModel) forget(*rapid.T) {
	i := c.drawProcess(func(*protocol.Member) bool { return true })
	c.processes = slices.Delete(c.processes, i, i+1)
	c.publish()
}

func (c *membersModel) watch(*rapid.T) {
	if len(c.watches) >= 3 {
		c.rt.Skip("enough watches")
	}
	ctx, cancel := context.WithCancel(context.Background())
	w := &watchModel{cancel: cancel, first: true, up: map[string]*starlingv1.Member{}, ended: map[string]float64{}}
	c.watches = append(c.watches, w)
	go func() {
		_ = c.Members.Watch(ctx, func(u *starlingv1.WatchMembersResponse) error {
			w.updates = append(w.updates, u)
			if paused := w.paused; paused != nil {
				<-paused
			}
			return nil
		})
	}()
	synctest.Wait()
}

func (c *membersModel) drawWatch() *watchModel {
	if len(c.watches) == 0 {
		c.rt.Skip("no watch")
	}
	return rapid.SampledFrom(c.watches).Draw(c.rt, "watch")
}

func (c *membersModel) pause(*rapid.T) {
	synctest.Wait()
	if w := c.drawWatch(); w.paused == nil {
		w.paused = make(chan struct{})
	}
}

func (c *membersModel) resume(w *watchModel) {
	synctest.Wait()
	if paused := w.paused; paused != nil {
		w.paused = nil
		close(paused)
	}
	synctest.Wait()
}

func (c *membersModel) stopWatching(*rapid.T) {
	w := c.drawWatch()
	c.resume(w)
	w.cancel()
	synctest.Wait()
	c.watches = slices.DeleteFunc(c.watches, func(o *watchModel) bool { return o == w })
}

// read checks the updates that the watches have received.
func (c *membersModel) read() {
	synctest.Wait()
	for _, w := range c.watches {
		for _, u := range w.updates {
			w.check(c.rt, u, c.wasDown)
		}
		w.updates = nil
	}
}

// check checks one update.
func (w *watchModel) check(rt *rapid.T, u *starlingv1.WatchMembersResponse, wasDown map[float64]bool) {
	switch {
	case u.GetRevision() < w.revision:
		rt.Fatalf("D11: revision %d after %d", u.GetRevision(), w.revision)
	case w.first != (len(u.GetChanges()) == 0) || w.first != (len(u.GetMembers()) > 0):
		rt.Fatalf("D11: want the members once, then changes: %v", u)
	}
	w.revision, w.first = u.GetRevision(), false
	for _, m := range u.GetMembers() {
		w.begin(rt, m)
	}
	for _, ch := range u.GetChanges() {
		m := ch.GetMember()
		known := w.up[m.GetName()]
		same := known != nil && known.GetNodeId() == m.GetNodeId() && known.GetIncarnation() <= m.GetIncarnation()
		switch {
		case ch.GetEvent() == "up":
			w.begin(rt, m)
		case !same:
			rt.Fatalf("D11: %s of %v, which is not up: %v", ch.GetEvent(), m, known)
		case ch.GetEvent() == "down" || ch.GetEvent() == "left":
			delete(w.up, m.GetName())
			w.ended[m.GetNodeId()] = known.GetIncarnation()
		case known.GetIncarnation() != m.GetIncarnation() && wasDown[known.GetIncarnation()]:
			rt.Fatalf("D11: %s of %v, which was down in between", ch.GetEvent(), m)
		default:
			w.up[m.GetName()] = m
		}
	}
}

func (w *watchModel) begin(rt *rapid.T, m *starlingv1.Member) {
	what := fmt.Sprintf("D11: up of %v", m)
	if known := w.up[m.GetName()]; known != nil {
		rt.Fatalf("%s, while another process with the name is up: %v", what, known)
	}
	if m.GetIncarnation() <= w.ended[m.GetNodeId()] {
		rt.Fatalf("%s, which has ended", what)
	}
	w.up[m.GetName()] = m
}
