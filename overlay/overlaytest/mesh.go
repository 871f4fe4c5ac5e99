// Package overlaytest has stand-ins for tests. It is not part of the product.
//
// [Mesh] is a fake overlay for package rpc and its users. It has one local node and other members, whose results come from a function. Each
// target gets one result, and each call ends at its deadline. Nothing is sent over a network.
//
// [Peer] speaks the protocol between nodes without keeping its rules. It is a member that has the key of the cluster and lies, sends too
// much, or does not respond.
package overlaytest

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/starlingmesh/starling/internal/base/idle"
	"github.com/starlingmesh/starling/overlay/internal/state/shared"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Upper processes the outputs of the overlay, as rpc.Service does.
type Upper interface{ Handle(out protocol.Output) }

// Others returns the result of a member that is not the local node. ok is false if the member does not reply.
type Others func(m *protocol.Member, r *protocol.Request) (v protocol.CallVerdict, ok bool)

// Mesh is a fake overlay.
type Mesh struct {
	mu     sync.Mutex
	inbox  []protocol.Input
	wake   chan struct{}
	roster *protocol.Roster

	// Only the goroutine of Run uses the rest.
	others Others
	calls  map[uint64]*meshCall
	seq    uint64
	sent   uint64 // number of broadcasts
	shared *shared.Store
}

type meshCall struct {
	id    protocol.CallID
	start protocol.StartCall
	at    time.Time
	open  map[peer.ID]bool
	oks   int
	over  bool // the deadline has passed
}

// ID returns a node ID for tests.
func ID(n byte) peer.ID { return peer.ID{0: n, 15: n} }

// Member returns an alive member for tests.
func Member(n byte, name string) *protocol.Member {
	return &protocol.Member{Status: protocol.StatusAlive, Entry: &protocol.Entry{ID: ID(n), Name: name, Started: 1, Incarnation: 1, Version: 1}}
}

// Echo is a function for New. Every member replies with the payload of the request.
func Echo(_ *protocol.Member, r *protocol.Request) (protocol.CallVerdict, bool) {
	return protocol.CallVerdict{
		Verdict: protocol.Replied, Executed: protocol.ExecutedYes, Stage: protocol.StageFinished, Attempts: 1,
		Result: protocol.Result{Outcome: protocol.Replied, ContentType: r.ContentType, Payload: r.Payload},
	}, true
}

// NewMesh returns a Mesh. The first name is that of the local node.
func NewMesh(others Others, names ...string) *Mesh {
	m := &Mesh{wake: make(chan struct{}, 1), others: others, calls: map[uint64]*meshCall{}, shared: shared.New(shared.Default(), ID(1))}
	r := &protocol.Roster{Self: ID(1), Revision: 1}
	for i, n := range names {
		r.Members = append(r.Members, Member(byte(i+1), n))
	}
	m.roster = r
	return m
}

// Submit queues an input.
func (m *Mesh) Submit(in protocol.Input) {
	m.mu.Lock()
	m.inbox = append(m.inbox, in)
	m.mu.Unlock()
	idle.Wake(m.wake)
}

// Roster returns the members.
func (m *Mesh) Roster() *protocol.Roster {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.roster
}

// Change adds members, or replaces those with the same ID, and reports the change.
func (m *Mesh) Change(kind protocol.ChangeKind, members ...*protocol.Member) {
	m.mu.Lock()
	r := &protocol.Roster{Self: m.roster.Self, Revision: m.roster.Revision + 1, Members: slices.Clone(m.roster.Members)}
	var changed protocol.MembersChanged
	for _, n := range members {
		r.Members = slices.DeleteFunc(r.Members, func(o *protocol.Member) bool { return o.Entry.ID == n.Entry.ID })
		r.Members = append(r.Members, n)
		changed.Changes = append(changed.Changes, protocol.MemberChange{Kind: kind, Member: n})
	}
	slices.SortFunc(r.Members, func(a, b *protocol.Member) int { return a.Entry.ID.Compare(b.Entry.ID) })
	m.roster = r
	m.inbox = append(m.inbox, output{out: changed})
	m.mu.Unlock()
	idle.Wake(m.wake)
}

// merge is a shared entry of another node.
type merge struct {
	protocol.Input // makes merge an input
	entry          *protocol.SharedEntry
}

// Merge delivers a shared entry of another node.
func (m *Mesh) Merge(e *protocol.SharedEntry) { m.Submit(merge{entry: e}) }

// output is an output that Run passes on, after the inputs before it.
type output struct {
	protocol.Input // makes output an input
	out            protocol.Output
}

// closing ends a call after its deadline. The result of the local node can arrive before it.
type closing struct {
	protocol.Input // makes closing an input
	call           *meshCall
}

// Run processes inputs until ctx ends.
func (m *Mesh) Run(ctx context.Context, up Upper) {
	tick := time.NewTimer(time.Hour)
	defer tick.Stop()
	for {
		m.mu.Lock()
		inputs := m.inbox
		m.inbox = nil
		m.mu.Unlock()
		for _, in := range inputs {
			m.step(in, up)
		}
		next := m.expire(time.Now(), up)
		m.shared.Wake(time.Now())
		if changes := m.shared.Changes(); len(changes) > 0 {
			up.Handle(protocol.SharedChanged{Entries: changes})
		}
		if at := m.shared.Deadline(); !at.IsZero() {
			next = min(next, time.Until(at))
		}
		tick.Reset(next)
		select {
		case <-ctx.Done():
			return
		case <-m.wake:
		case <-tick.C:
		}
	}
}

func (m *Mesh) step(in protocol.Input, up Upper) {
	switch in := in.(type) {
	case output:
		up.Handle(in.out)
	case closing:
		if m.calls[in.call.start.Ref] == in.call {
			m.close(in.call, up, protocol.TimedOut, "the deadline has passed")
		}
	case protocol.StartCall:
		m.start(in, up)
	case protocol.Readdress: // not used in tests
	case protocol.CancelCall:
		if c := m.calls[in.Ref]; c != nil {
			m.close(c, up, protocol.Abandoned, "the caller canceled the call")
		}
	case protocol.LocalResult:
		for _, c := range m.calls {
			if c.id == in.ID {
				r := in.Result
				m.verdict(c, up, protocol.CallVerdict{Node: ID(1), Verdict: r.Outcome, Executed: r.Executed, Stage: r.Stage, Reason: r.Reason, Result: r, Attempts: 1})
			}
		}
	case protocol.Publish:
		m.sent++
		id := protocol.MsgID{Origin: ID(1), Stream: protocol.TopicStream(in.Body.Method), Seq: m.sent}
		up.Handle(protocol.Published{Ref: in.Ref, ID: id})
		up.Handle(protocol.Deliver{ID: id, Body: in.Body, Local: true})
	case protocol.UpdateSelf:
		self := *m.Roster().Get(ID(1))
		entry := *self.Entry
		entry.Version++
		entry.Handlers, entry.Groups, entry.Draining, entry.Streams = in.Handlers, in.Groups, in.Draining, in.Streams
		entry.Provisional, entry.Recalls, entry.Addresses = in.Provisional, in.Recalls, in.Addresses
		self.Entry = &entry
		m.Change(protocol.ChangeUpdated, &self)
	case protocol.WriteState:
		up.Handle(protocol.StateChanged{Changes: []protocol.StateChange{{Owner: ID(1), Key: in.Key, Value: in.Value, Deleted: in.Delete}}})
		up.Handle(protocol.StateWritten{Ref: in.Ref})
	case merge:
		m.shared.Merge(time.Now(), in.entry)
		up.Handle(protocol.SharedChanged{Entries: m.shared.Changes()})
	case protocol.WriteShared:
		refused := m.shared.Write(time.Now(), &in)
		up.Handle(protocol.SharedChanged{Entries: m.shared.Changes()})
		up.Handle(protocol.StateWritten{Ref: in.Ref, Err: refused, Invalid: shared.IsInvalid(refused)})
	case protocol.Contacts, protocol.Forget, protocol.Believe, protocol.Searched, protocol.Probe, protocol.CopyShared,
		protocol.MergeShared, protocol.Resume, protocol.DialFailed, protocol.Leave, protocol.LinkDown,
		protocol.LinkBusy, protocol.LinkUp, protocol.Received, protocol.Wake:
		panic("rpctest: package rpc does not use this input")
	}
}

func (m *Mesh) start(in protocol.StartCall, up Upper) {
	m.seq++
	c := &meshCall{id: protocol.CallID{Caller: ID(1), Seq: m.seq}, start: in, at: time.Now(), open: map[peer.ID]bool{}}
	m.calls[in.Ref] = c
	r := m.Roster()
	started := protocol.CallStarted{Ref: in.Ref, ID: c.id, Roster: r}
	for _, t := range r.Members {
		if t.Status != protocol.StatusLeft && in.Select.Match(t.Entry) && (!in.Select.NotSelf || t.Entry.ID != r.Self) {
			started.Targets = append(started.Targets, t)
			c.open[t.Entry.ID] = true
		}
	}
	up.Handle(started)
	for _, t := range started.Targets {
		switch {
		case t.Entry.ID == r.Self:
			up.Handle(protocol.Dispatch{ID: c.id, From: t.Entry.Info(), Direct: true, Request: in.Request, Budget: in.Budget})
		case t.Status == protocol.StatusDown:
			m.verdict(c, up, protocol.CallVerdict{Node: t.Entry.ID, Verdict: protocol.Down, Executed: protocol.ExecutedNo, Stage: protocol.StageNotSent, Reason: "down"})
		default:
			if v, ok := m.others(t, &in.Request); ok {
				v.Node = t.Entry.ID
				m.verdict(c, up, v)
			}
		}
	}
	if len(started.Targets) == 0 {
		m.close(c, up, protocol.Abandoned, "")
	}
}

func (m *Mesh) verdict(c *meshCall, up Upper, v protocol.CallVerdict) {
	if !c.open[v.Node] {
		return
	}
	delete(c.open, v.Node)
	v.Ref, v.Elapsed = c.start.Ref, time.Since(c.at)
	up.Handle(v)
	if v.Verdict == protocol.Replied {
		c.oks++
	}
	if len(c.open) == 0 || c.start.MinReplies > 0 && c.oks >= c.start.MinReplies {
		m.close(c, up, protocol.Abandoned, "the caller has enough replies")
	}
}

// close ends a call. Targets without a result get the verdict v.
func (m *Mesh) close(c *meshCall, up Upper, v protocol.Verdict, why string) {
	delete(m.calls, c.start.Ref)
	for _, t := range m.Roster().Members {
		if !c.open[t.Entry.ID] {
			continue
		}
		out := protocol.CallVerdict{
			Ref: c.start.Ref, Node: t.Entry.ID, Verdict: v, Executed: protocol.ExecutedMaybe, Stage: protocol.StageSent,
			Elapsed: time.Since(c.at), Attempts: 1, Reason: why,
		}
		if t.Entry.ID == ID(1) {
			out.Stage = protocol.StageStarted
			if !c.over { // otherwise expire has reported it
				up.Handle(protocol.CancelDispatch{ID: c.id, Why: why})
			}
		} else if v == protocol.TimedOut {
			out.Verdict = protocol.Unreachable
		}
		up.Handle(out)
	}
	up.Handle(protocol.CallDone{Ref: c.start.Ref})
}

// expire ends calls whose deadline has passed, and returns the time until the next deadline.
func (m *Mesh) expire(now time.Time, up Upper) time.Duration {
	next := time.Hour
	for _, c := range m.calls {
		left := c.at.Add(c.start.Budget).Sub(now)
		switch {
		case c.over:
		case left > 0:
			next = min(next, left)
		default:
			c.over = true
			if c.open[ID(1)] {
				up.Handle(protocol.CancelDispatch{ID: c.id, Why: "the deadline has passed"})
			}
			m.Submit(closing{call: c})
		}
	}
	return next
}
