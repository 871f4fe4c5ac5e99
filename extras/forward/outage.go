package forward

import (
	"sync/atomic"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

const (
	// justNow is the least value of protocol.Result.AwayFor.
	justNow = time.Millisecond
	// outageGap is the time without a refused request after which the port may have been open unseen.
	outageGap = time.Minute
)

// outage measures for how long the port of a route has been closed, so that callers wait for an application that
// restarts, and not for one that is dead. Only requests show that, because probes would appear in the application's
// log. The zero value is an open port. It is safe for concurrent use.
type outage struct{ refusals atomic.Pointer[period] }

type period struct{ first, last time.Time }

// refused adds the length of the outage to the result of a request that got no connection.
func (o *outage) refused(now time.Time, r protocol.Result) protocol.Result {
	if r.Code != protocol.CodePortClosed {
		return r
	}
	next := period{now, now}
	if was := o.refusals.Load(); was != nil && now.Sub(was.last) < outageGap {
		next.first = was.first
	}
	o.refusals.Store(&next)
	r.AwayFor = max(now.Sub(next.first), justNow)
	return r
}

// end notes that a request has got a connection.
func (o *outage) end() {
	if o.refusals.Load() != nil {
		o.refusals.Store(nil)
	}
}
