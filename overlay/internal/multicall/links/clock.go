package links

import (
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// clock relates the clock of the node at the other end of a connection to the clock of this node.
type clock struct {
	opened   time.Time     // when the connection opened
	rtt      time.Duration // latest round-trip time; 0: not measured yet
	offset   time.Duration // to add to the other clock
	doubt    time.Duration // twice the possible error of offset, at the time of the measurement
	measured time.Time

	busyUntil time.Time // see protocol.LinkBusy
}

func (c *clock) doubtAt(now time.Time) time.Duration {
	return c.doubt + 2*now.Sub(c.measured)/protocol.DriftPer
}

// Measured records a round trip on a connection. The error of an offset is at most half of the round-trip time. So
// the offset of the fastest round trip is used, until clock drift makes a new one more exact.
func (t *Table) Measured(now time.Time, id protocol.LinkID, rtt, offset time.Duration) {
	c := t.clocks[id]
	if c == nil {
		return
	}
	rtt = max(1, rtt)
	c.doubt = c.doubtAt(now)
	if c.rtt == 0 || rtt <= c.doubt {
		c.offset, c.doubt = offset, rtt
	}
	c.rtt, c.measured = rtt, now
}

// Pinged takes what the other node knows about the two clocks. While it is that node's turn to ping, the possible
// drift would otherwise take a millisecond more from each call with each second.
func (t *Table) Pinged(now time.Time, id protocol.LinkID, m protocol.Ping) {
	c := t.clocks[id]
	if c == nil || m.YourClock <= 0 || m.YourClock > t.Clock(now) {
		return
	}
	underway := t.Clock(now) - m.YourClock // at most
	least := m.YourClock - m.Sent - underway/protocol.DriftPer
	if least > c.offset-c.doubtAt(now)/2 {
		c.doubt = min(underway, c.doubtAt(now))
		c.offset = least + c.doubt/2
		c.measured = now
	}
}

// Clock returns the time on this node's clock, as messages carry it.
func (t *Table) Clock(now time.Time) time.Duration { return now.Sub(t.started) }

// Age returns how old a message can be that was sent at the given time of the other node's clock. If this is not known
// exactly, it returns the largest possible age: a call that is rejected can be repeated, but a handler that started
// after the deadline cannot be undone.
func (t *Table) Age(now time.Time, on protocol.LinkID, sent time.Duration) time.Duration {
	c := t.clocks[on]
	switch {
	case c == nil:
		return 0
	case c.rtt == 0:
		return now.Sub(c.opened)
	}
	return max(0, t.Clock(now)-(sent+c.offset)+c.doubtAt(now)/2)
}

// Call is a call with its times on this node's clock.
type Call struct {
	protocol.Call
	Began, Deadline time.Time
}

// Message returns the call as this node sends it now.
func (t *Table) Message(now time.Time, c *Call) protocol.Call {
	m := c.Call
	m.Elapsed, m.Remaining, m.Stamp = now.Sub(c.Began), c.Deadline.Sub(now), t.Clock(now)
	return m
}

// Delayed returns a message for a call that waited before this node sends it now.
func (t *Table) Delayed(now time.Time, m protocol.Call, waited time.Duration) protocol.Call {
	m.Elapsed += waited
	m.Remaining -= waited
	m.Stamp = t.Clock(now)
	return m
}
