package receiver

import (
	"time"

	"github.com/starlingmesh/starling/overlay/internal/multicall/echo"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A node confirms a direct request at once, so that the caller knows of its arrival if the node fails. In a series of quick calls, the
// confirmations would be a third of the messages, and each would arrive just before its result. There, like a delayed acknowledgment of TCP
// (RFC 9293, section 3.8.6.3), the confirmation waits for echo.ReceiptAfter, and a result replaces it.

// quickWithin is the time in which the handler of a quick call finishes.
const quickWithin = 2 * time.Millisecond

// delayFrom is the remaining time from which a confirmation can wait. It must arrive before the deadline, or the caller reports the node as
// unreachable.
const delayFrom = 500 * time.Millisecond

// series are the last direct requests that have finished, if they were quick and had one method.
type series struct {
	method string
	calls  int
	until  time.Time // it ends unless another call finishes
}

// seriesFrom is the number of calls that make a series.
const seriesFrom = 16

// add counts a direct request that has finished.
func (s *series) add(now time.Time, c *call) {
	if c.Request.Method != s.method || !now.Before(s.until) || now.Sub(c.arrivedAt) > quickWithin {
		*s = series{method: c.Request.Method}
	}
	s.calls, s.until = min(s.calls+1, seriesFrom), now.Add(echo.ReceiptAfter)
}

// includes reports whether a new request continues the series, and has time for a late confirmation.
func (s *series) includes(now time.Time, c *call) bool {
	return s.calls == seriesFrom && now.Before(s.until) && c.Request.Method == s.method && c.Deadline.Sub(now) >= delayFrom
}

// sendReceipt confirms a request whose result has not come in time.
func (r *Calls) sendReceipt(c *call, out *protocol.Out) {
	c.receiptAt = time.Time{}
	for _, l := range c.waiting {
		out.Add(protocol.Send{Link: l, Msg: protocol.Answer{ID: c.ID, Node: r.self}})
	}
}
