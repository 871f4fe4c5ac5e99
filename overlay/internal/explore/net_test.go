package explore

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// constant always returns the same number, so that the state does not depend on random numbers. rand.IntN needs only one
// attempt with this number.
type constant struct{}

func (constant) Uint64() uint64 { return 0x5555555555555555 }

func noRandom() *rand.Rand { return rand.New(constant{}) }

var begin = time.Unix(1_700_000_000, 0)

func idOf(i int) peer.ID { return peer.ID{byte(i + 1)} }

func infoOf(i int) protocol.PeerInfo {
	return protocol.PeerInfo{ID: idOf(i), Name: fmt.Sprint("n", i), Addrs: []string{fmt.Sprint(i)}, Incarnation: 1}
}

// conn is a connection. After it breaks, each end can still receive the messages that had arrived.
type conn struct {
	ID    protocol.LinkID
	Ends  [2]int // the first one dialed
	Kind  protocol.LinkKind
	Tag   uint64
	Up    [2]bool               // this end has received LinkUp
	Down  [2]bool               // this end has received LinkDown, or has closed the link
	Over  bool                  // new messages do not arrive
	Flush bool                  // the remaining messages arrive before LinkDown; otherwise they can be lost
	Q     [2][]protocol.Message // the messages in transit to each end
}

// name returns a function that formats the name of a move.
func name(format string, args ...any) func() string {
	return func() string { return fmt.Sprintf(format, args...) }
}

// network has all connections of a world.
type network struct {
	Last  protocol.LinkID
	Conns []*conn
	lost  func(protocol.Message) bool // messages that are lost; nil: none
}

func (n *network) open(a, b int, kind protocol.LinkKind, tag uint64) *conn {
	n.Last++
	c := &conn{ID: n.Last, Ends: [2]int{a, b}, Kind: kind, Tag: tag}
	n.Conns = append(n.Conns, c)
	return c
}

func (n *network) find(id protocol.LinkID) *conn {
	for _, c := range n.Conns {
		if c.ID == id {
			return c
		}
	}
	return nil
}

// end returns the index of a node in Ends.
func (c *conn) end(node int) int {
	if c.Ends[0] == node {
		return 0
	}
	return 1
}

func (c *conn) between(a, b int) bool {
	return c.Ends == [2]int{a, b} || c.Ends == [2]int{b, a}
}

func (n *network) send(from int, id protocol.LinkID, m protocol.Message) {
	c := n.find(id)
	if c == nil || c.Over || c.Down[c.end(from)] || n.lost != nil && n.lost(m) {
		return
	}
	to := 1 - c.end(from)
	c.Q[to] = append(c.Q[to], m)
}

// breakUp ends a connection.
func (c *conn) breakUp() { c.Over = true }

// forgetClosed removes the connections that both ends have closed.
func (n *network) forgetClosed() {
	var rest []*conn
	for _, c := range n.Conns {
		gone := c.Over && c.Down[0] && (c.Down[1] || !c.Up[1] && len(c.Q[1]) == 0)
		if !gone {
			rest = append(rest, c)
		}
	}
	n.Conns = rest
}

// pending returns the moves of the network: the next message of each connection, LinkUp and LinkDown.
func (n *network) pending(up, down func(c *conn, end int), receive func(c *conn, end int, m protocol.Message)) (moves []Move) {
	add := func(do func(), format string, args ...any) {
		moves = append(moves, Move{name(format, args...), do})
	}
	for _, c := range n.Conns {
		for e := range 2 {
			node, other := c.Ends[e], c.Ends[1-e]
			switch {
			case c.Down[e]:
				continue
			case !c.Up[e]:
				if !c.Over || len(c.Q[e]) > 0 {
					add(func() { c.Up[e] = true; up(c, e) }, "n%d: link %d to n%d is up", node, c.ID, other)
				}
				continue
			case len(c.Q[e]) > 0:
				add(func() {
					m := c.Q[e][0]
					c.Q[e] = c.Q[e][1:]
					receive(c, e, m)
				}, "n%d receives %T from n%d over link %d", node, c.Q[e][0], other, c.ID)
			}
			if c.Over && (!c.Flush || len(c.Q[e]) == 0) {
				add(func() { c.Down[e], c.Q[e] = true, nil; down(c, e); n.forgetClosed() }, "n%d: link %d to n%d is down", node, c.ID, other)
			}
		}
	}
	return moves
}

// isIdle reports whether no message, LinkUp or LinkDown is in transit.
func (n *network) isIdle() bool {
	for _, c := range n.Conns {
		for e := range 2 {
			if len(c.Q[e]) > 0 || c.Up[e] == c.Over && !c.Down[e] {
				return false
			}
		}
	}
	return true
}

// drain performs all moves and lets time pass until the given time.
func drain(moves func() []Move, tick func(until time.Time) bool, until time.Time) error {
	for range 200_000 {
		if list := moves(); len(list) > 0 {
			list[0].Do()
		} else if !tick(until) {
			return nil
		}
	}
	return fmt.Errorf("the nodes do not stop to send messages")
}

// earliestDeadline returns the first deadline of several state machines.
func earliestDeadline[M interface{ Deadline() time.Time }](machines []M) time.Time {
	var at time.Time
	for _, m := range machines {
		at = deadline.Earliest(at, m.Deadline())
	}
	return at
}
