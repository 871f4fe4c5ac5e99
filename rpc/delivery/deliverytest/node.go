// Package deliverytest has applications for a [delivery.Machine], and checks the invariants T1 to T6 for them. It is pure, so
// the simulator and the explorer can both run it.
package deliverytest

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/backlog"
	"github.com/starlingmesh/starling/rpc/delivery"
	"github.com/starlingmesh/starling/rpc/flow"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Overlay is what a Node needs from the layer below. Submit must not call the Node before it returns.
type Overlay struct {
	Roster func() *protocol.Roster
	Submit func(protocol.Input)
}

// Node is a Machine with one application, whose events wait in a real [backlog.Queue].
type Node struct {
	cluster *Cluster
	overlay Overlay
	id      peer.ID
	machine *delivery.Machine
	queue   *backlog.Queue
	now     time.Time // of the method that runs
	topics  []*Subscription
	outbox  []*outgoing
	calls   []*outgoing // whose header was sent
	lastRef uint64
}

// Subscription is a topic of the application.
type Subscription struct {
	Topic string
	// IsSlow means that messages wait until [Node.Work] is called. Otherwise they are processed at once.
	IsSlow bool
	// RepliesTo is a topic to which the handler publishes, and for which it waits.
	RepliesTo string

	received []*starlingv1.Event // and not processed
	reply    *outgoing
	senders  map[peer.ID]*progress
}

type outgoing struct {
	delivery.Outgoing

	isSent bool
}

// QueueLimit is the limit of the queue of each application, in bytes.
const QueueLimit = 8 << 20

// Start adds a node.
func (c *Cluster) Start(now time.Time, overlay Overlay, topics ...*Subscription) *Node {
	n := &Node{cluster: c, overlay: overlay, id: overlay.Roster().Self, topics: topics}
	n.machine = delivery.New(now, n, n, QueueLimit)
	n.queue = new(backlog.Pool).Open(backlog.Config{
		Limit: QueueLimit, Window: QueueLimit, Slack: backlog.SlackMax, Isolates: true, Memory: n,
	}, n)
	for _, s := range topics {
		s.senders = map[peer.ID]*progress{}
	}
	c.nodes = append(c.nodes, n)
	n.announce()
	return n
}

// Publish adds a message to the ones that wait. With confirm, it has a header and a call.
func (n *Node) Publish(now time.Time, topic string, size int, confirm bool) {
	n.enqueue(topic, size, confirm)
	n.Step(now)
}

func (n *Node) enqueue(topic string, size int, confirm bool) *outgoing {
	n.lastRef++
	payload := make([]byte, max(size, 8))
	call := &protocol.StartCall{
		Ref: n.lastRef, Budget: 5 * time.Second,
		Request: protocol.Request{Mode: protocol.ModeDeliver, Method: topic, Payload: payload},
	}
	o := &outgoing{Call: call, OneWay: !confirm, Expected: &call.Select}
	n.outbox = append(n.outbox, o)
	return o
}

// Waiting returns the number of messages that could not be sent yet.
func (n *Node) Waiting() int { return len(n.outbox) }

// Work lets each slow subscription process one message, unless its handler waits.
func (n *Node) Work(now time.Time) {
	n.now = now
	for _, s := range n.topics {
		if len(s.received) == 0 || s.reply != nil && !s.reply.isSent {
			continue
		}
		if s.RepliesTo != "" {
			s.reply = n.enqueue(s.RepliesTo, len(s.received[0].GetPayload().GetData()), false)
			n.outbox = slices.Insert(n.outbox[:len(n.outbox)-1], 0, s.reply)
		}
		n.queue.Acknowledge(s.received[0])
		s.received = s.received[1:]
		n.cluster.Counts["processed"]++
	}
	n.Step(now)
}

// Handle processes an output of the overlay.
func (n *Node) Handle(now time.Time, out protocol.Output) {
	d, isRequest := out.(protocol.Dispatch)
	switch {
	case !isRequest:
		n.machine.Handle(now, out)
	case delivery.UnpackCount(&d.Request) != nil || !n.machine.Signal(now, &d) && !n.machine.Order(now, &d):
		n.cluster.fail("%s does not understand %+v", n.id.Short(), d)
	}
	n.Step(now)
}

// Step does what is due, and sends the messages that can start. Call it at least ten times per second.
func (n *Node) Step(now time.Time) {
	n.now = now
	if due := n.machine.Deadline(); !due.IsZero() && !now.Before(due) {
		n.machine.Wake(now)
	}
	n.carryOut()
	var blocked []string
	n.outbox = slices.DeleteFunc(n.outbox, func(o *outgoing) bool {
		topic := o.Address()
		if slices.Contains(blocked, topic) {
			return false
		}
		o.Urgency.HasBacklog = n.queue.Load.Congested()
		if wait, _ := n.machine.Prepare(now, &o.Outgoing); wait > 0 {
			blocked = append(blocked, topic)
			return false
		}
		binary.BigEndian.PutUint64(o.Call.Request.Payload, n.cluster.number(n.id, topic))
		n.machine.Send(now, &o.Outgoing)
		o.isSent = true
		if !o.OneWay {
			n.calls = append(n.calls, o)
		}
		return true
	})
	n.queue.Load.IsBlocked = len(n.outbox) > 0
	n.carryOut()
}

func (n *Node) carryOut() {
	n.readEvents()
	for out := n.machine.Next(); out != nil; out = n.machine.Next() {
		switch out := out.(type) {
		case delivery.Submit:
			n.overlay.Submit(out.Input)
		case delivery.Call:
			i := slices.IndexFunc(n.calls, func(o *outgoing) bool { return o.Call.Ref == out.Ref })
			call := *n.calls[i].Call
			call.Request.Meta, n.calls = out.Meta, slices.Delete(n.calls, i, i+1)
			n.overlay.Submit(call)
		case *delivery.Pass:
			n.receive(out.From, &out.Request)
		case delivery.Execute:
			n.receive(out.Dispatch.From.ID, &out.Dispatch.Request)
			done := protocol.Result{Outcome: protocol.Replied, Executed: protocol.ExecutedYes, Stage: protocol.StageFinished}
			n.overlay.Submit(protocol.LocalResult{ID: out.Dispatch.ID, Result: done})
		case delivery.Refuse:
			n.overlay.Submit(protocol.LocalResult{ID: out.ID, Result: out.Result})
		case delivery.Lost:
			n.gap(func(topic string) bool { return topic == out.Address }, out)
		case delivery.MayBeLost:
			n.gap(func(topic string) bool { return out.Addresses.Has(topic) && out.Streams.Has(topic) }, out)
		case delivery.Announce:
			n.announce()
		case delivery.Sent:
			if out.Refused != "" {
				n.cluster.fail("the overlay of %s refuses a broadcast: %s", n.id.Short(), out.Refused)
			}
		case delivery.Count:
			n.cluster.Counts[out.Name] += out.Messages
		case delivery.Subscribed, delivery.Moved, delivery.Unconfirmed:
		}
		n.readEvents()
	}
}

func (n *Node) announce() {
	n.overlay.Submit(protocol.UpdateSelf{Streams: 1<<protocol.StateStream - 1, Addresses: string(n.machine.Addresses())})
}

func (n *Node) subscription(topic string) *Subscription {
	if i := slices.IndexFunc(n.topics, func(s *Subscription) bool { return s.Topic == topic }); i >= 0 {
		return n.topics[i]
	}
	return nil
}

// Roster implements [delivery.Host].
func (n *Node) Roster() *protocol.Roster { return n.overlay.Roster() }

// Subscribes implements [delivery.Host].
func (n *Node) Subscribes(topic string) bool { return n.subscription(topic) != nil }

// Matches implements [delivery.Host].
func (*Node) Matches(*protocol.Selector) bool { return true }

// Allows implements [delivery.Host].
func (*Node) Allows(string, bool, string) bool { return true }

// Refusal implements [delivery.Host].
func (*Node) Refusal(*protocol.Dispatch) (why, code string) { return "", "" }

// Take implements [delivery.Memory].
func (*Node) Take(int) bool { return true }

// Give implements [delivery.Memory].
func (*Node) Give(int) {}

// Add implements [backlog.Memory].
func (*Node) Add(int) {}

// Max implements [backlog.Memory].
func (*Node) Max() int64 { return 0 }

// Setting implements [backlog.Host].
func (*Node) Setting(string) backlog.Setting { return backlog.Setting{} }

// Queued implements [backlog.Host].
func (n *Node) Queued(q *delivery.Queue, a *flow.Account, from flow.Source, bytes int) {
	n.machine.Queued(n.now, q, a, from, bytes)
}

// Notify implements [backlog.Host].
func (n *Node) Notify(q *delivery.Queue, notices []flow.Notice) { n.machine.Notify(n.now, q, notices) }

// Wake implements [backlog.Host].
func (*Node) Wake() {}

// Removed implements [backlog.Host].
func (n *Node) Removed(e *starlingv1.Event, _ backlog.Why) {
	n.cluster.fail("T5: %s works, and has no room for a message of %s", n.id.Short(), e.GetTopic())
}

// HoldsUntil implements [delivery.Host].
func (*Node) HoldsUntil(*protocol.Dispatch, time.Time) time.Time { return time.Time{} }
