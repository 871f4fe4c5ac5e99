package deliverytest

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/backlog"
	"github.com/starlingmesh/starling/rpc/delivery"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// Cluster knows what all nodes have sent.
type Cluster struct {
	// MayLose means that the network can lose messages of any sender, so that no gap is needless.
	MayLose bool
	// Counts has the counters of all machines, "batches", "gaps" and "processed".
	Counts map[string]int

	nodes   []*Node
	streams []*stream
	crashed []peer.ID
	err     error
}

// stream has the messages of one sender to one topic.
type stream struct {
	from  peer.ID
	topic string
	sent  uint64
}

// progress is what a subscription has received of a stream.
type progress struct {
	next   uint64
	hasGap bool // since the last message
}

// NewCluster returns a Cluster without nodes.
func NewCluster() *Cluster { return &Cluster{Counts: map[string]int{}} }

// Crash records that a node has ended.
func (c *Cluster) Crash(n *Node) { c.crashed = append(c.crashed, n.id) }

// Err returns the first violation of an invariant.
func (c *Cluster) Err() error { return c.err }

func (c *Cluster) fail(format string, args ...any) {
	c.err = cmp.Or(c.err, fmt.Errorf(format, args...))
}

// number returns the number of the next message of a stream.
func (c *Cluster) number(from peer.ID, topic string) uint64 {
	i := slices.IndexFunc(c.streams, func(s *stream) bool { return s.from == from && s.topic == topic })
	if i < 0 {
		i, c.streams = len(c.streams), append(c.streams, &stream{from: from, topic: topic})
	}
	c.streams[i].sent++
	return c.streams[i].sent - 1
}

func (s *Subscription) of(from peer.ID) *progress {
	if s.senders[from] == nil {
		s.senders[from] = &progress{}
	}
	return s.senders[from]
}

// receive queues a message or a batch.
func (n *Node) receive(from peer.ID, r *protocol.Request) {
	if n.subscription(r.Method) == nil {
		return
	}
	if r.Count > 0 {
		n.cluster.Counts["batches"]++
	}
	e := &starlingv1.Event{
		Topic: r.Method, OriginId: from.String(), Count: r.Count,
		Payload: &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: r.Payload}},
	}
	n.queue.Add(backlog.Event{Event: e, Shared: backlog.Share(r.Payload, 1)}, from)
}

// readEvents gives the application the events for which it has credit.
func (n *Node) readEvents() {
	defer n.queue.Written()
	for e := n.queue.Next(); e != nil; e = n.queue.Next() {
		s := n.subscription(e.GetTopic())
		if e.GetGap() > 0 {
			n.cluster.noteGap(s)
			continue
		}
		n.checkOrder(s, e)
		if s.IsSlow {
			s.received = append(s.received, e)
		} else {
			n.queue.Acknowledge(e)
		}
	}
}

func (n *Node) checkOrder(s *Subscription, e *starlingv1.Event) {
	from, _ := peer.Parse(e.GetOriginId()) // receive has written it
	p, number := s.of(from), binary.BigEndian.Uint64(e.GetPayload().GetData())
	switch {
	case number < p.next:
		n.cluster.fail("T1: %s gets message %d of %s after message %d", n.id.Short(), number, s.Topic, p.next-1)
	case number > p.next && !p.hasGap:
		n.cluster.fail("T2: %s gets message %d of %s without %d or a gap", n.id.Short(), number, s.Topic, p.next)
	}
	*p = progress{next: number + 1}
}

// noteGap handles a gap that has reached a subscription.
func (c *Cluster) noteGap(s *Subscription) {
	for _, sent := range c.streams {
		if sent.topic == s.Topic {
			s.of(sent.from).hasGap = true
		}
	}
}

// gap queues a gap in some topics.
func (n *Node) gap(concerns func(topic string) bool, why delivery.Output) {
	c := n.cluster
	for _, s := range n.topics {
		if !concerns(s.Topic) {
			continue
		}
		c.Counts["gaps"]++
		n.queue.AddGap(&starlingv1.Event{Topic: s.Topic, Gap: 1})
		isNeeded := c.MayLose || slices.ContainsFunc(c.streams, func(sent *stream) bool {
			return sent.topic == s.Topic && slices.Contains(c.crashed, sent.from)
		})
		switch {
		case isNeeded:
		case len(c.crashed) > 0:
			c.fail("T3: %s gets a gap in %s, to which no failed node has sent: %+v", n.id.Short(), s.Topic, why)
		default:
			c.fail("T4: %s gets a gap in %s, although all nodes are connected: %+v", n.id.Short(), s.Topic, why)
		}
	}
}

// End checks that nothing is left to do. Call it when the faults have ended long ago.
func (c *Cluster) End() error {
	for _, n := range c.nodes {
		if slices.Contains(c.crashed, n.id) {
			continue
		}
		if len(n.outbox) > 0 {
			c.fail("T6: %d messages of %s still wait", len(n.outbox), n.id.Short())
		}
		for _, sent := range c.streams {
			s := n.subscription(sent.topic)
			if s != nil && s.of(sent.from).next < sent.sent && !s.of(sent.from).hasGap {
				c.fail("T2: %s lacks message %d of %s, and has no gap", n.id.Short(), s.of(sent.from).next, s.Topic)
			}
		}
	}
	return c.err
}
