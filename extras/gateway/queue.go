package gateway

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starlingmesh/starling/internal/base/idle"
	"github.com/starlingmesh/starling/rpc"
	"github.com/starlingmesh/starling/rpc/api"
)

// Purgers send each request once, and ignore the status. So a request that finds the queue full, or is still in it at
// the end of a stop, is reported as missed by all of its instances.

// tally counts requests that a stop waits for.
type tally struct{ open atomic.Int64 }

// add counts a request until the first call of done.
func (t *tally) add() (done func()) {
	t.open.Add(1)
	return sync.OnceFunc(func() { t.open.Add(-1) })
}

// await returns when no request is counted, or when ctx ends.
func (t *tally) await(ctx context.Context) {
	for t.open.Load() > 0 && ctx.Err() == nil {
		_ = idle.Sleep(ctx, rpc.LookEvery)
	}
}

// sharedWithin is the time in which the other nodes learn that this one keeps requests.
const sharedWithin = 2 * rpc.SlowAfter

// burst is a series of requests that were kept because the queue was full. A sender that reads `follow_up` does not
// retry. So the first responses wait until a crash of the gateway would cause a recovery.
type burst struct {
	mu    sync.Mutex // guards the rest
	first time.Time  // request
	last  time.Time  // response
}

// untilShared notes a kept request, and returns how long its response must wait.
func (b *burst) untilShared(now time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.Sub(b.last) > rpc.SlowAfter {
		b.first = now
	}
	wait := max(sharedWithin-now.Sub(b.first), 0)
	b.last = now.Add(wait)
	return wait
}

// Finish closes the port, and waits for the calls of the accepted connections, except rolling ones. Those that have not
// begun when ctx ends are reported as missed. Call it before the node refuses calls: a load balancer tries another
// gateway after a refused connection, but passes the status 503 on to its client.
func (g *Gateway) Finish(ctx context.Context) {
	idle.Wake(g.closing)
	g.unfinished.await(ctx)
	g.stop()
	g.queued.await(context.WithoutCancel(ctx)) // they wait for nothing any more
}

// awaitRoom waits until a call may begin. Unless it is refused, the caller must take an item from g.running afterwards.
func (g *Gateway) awaitRoom(ctx context.Context, out *response, c *call) *refusal {
	defer g.queued.add()()
	queued := time.Now()
	select {
	case g.running <- struct{}{}:
		c.waits.Add(api.WaitQueue, "", time.Since(queued))
		return nil
	case <-g.stopped:
		return g.refuseUnsent(out, c, api.ErrShuttingDown())
	case <-ctx.Done():
		return refusef(http.StatusServiceUnavailable, api.TooManyCalls, "the caller disconnected in the queue")
	}
}

// refuseUnsent returns the refusal for a call that has not begun. If only a stop or a full queue has prevented it, its
// instances get a follow-up. Without repetitions, that would flush all caches in each burst.
func (g *Gateway) refuseUnsent(out *response, c *call, err *api.Error) *refusal {
	isFull := err.Reason == api.TooManyCalls && g.cluster.Repeats(c.GetMethod())
	isStopping := g.isLeaving() && (err.Reason == api.ShuttingDown || err.Reason == api.CallRefused)
	if isFull || isStopping {
		out.followUp = g.calls.ReportUnsent(c.MulticallRequest, g.uid)
	}
	if out.followUp == api.FollowUpRepetition {
		select {
		case <-time.After(g.burst.untilShared(time.Now())):
		case <-g.stopped:
		}
	}
	return &refusal{statusOf(err.Reason), err}
}

// overflow handles a request that is not admitted. Its connection stays a spare one, so SpareMax limits these requests.
func (g *Gateway) overflow(out *response, r *http.Request, s *Settings) *refusal {
	full := refusef(http.StatusTooManyRequests, api.TooManyCalls,
		"the gateway has %d open requests, which is the maximum; retry later", RequestsMax)
	c, refused := g.translate(r, s, 0)
	if refused != nil || c.GetRolling() != nil || !g.cluster.Repeats(c.GetMethod()) {
		return full
	}
	release, refused := g.readPayload(r, c)
	defer release()
	if refused != nil {
		return full
	}
	return g.refuseUnsent(out, c, full.err)
}
