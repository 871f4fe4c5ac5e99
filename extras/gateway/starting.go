package gateway

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/internal/base/idle"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/instances"
)

// A gateway opens its port before it knows the routes, because a load balancer may have no other one. It must not
// refuse a request in that time: purgers and webhooks send each request once.

// Cluster is what a gateway needs from its node, apart from calls.
type Cluster interface {
	// Unreached returns why nodes with further routes may be about to join, or an empty string.
	Unreached() string
	// Refused reports a request for all selected instances that was not sent, because no known member serves its method.
	// If the method unless turns out to have a route, the request was for that one instead.
	Refused(method, unless string, selector *instances.Selector)
	// Repeats reports whether a member allows repetitions of a method.
	Repeats(method string) bool
}

// doubt returns why a method may have routes that this node does not know yet, or an empty string.
func (g *Gateway) doubt(method string, s *Settings) string {
	if method == "" || !s.allows(method, true) || g.offer(method).Forwarded {
		return ""
	}
	if why := g.calls.Status().GetSnapshot().GetIncomplete(); why != "" {
		return why
	}
	hasHandler := func(m *protocol.Member) bool { return m.TakesPart() && slices.Contains(m.Entry.Handlers, method) }
	if api.BuiltIn(method) || slices.ContainsFunc(g.calls.Instances().Roster.Members, hasHandler) {
		return ""
	}
	return g.cluster.Unreached()
}

// awaitRoutes waits until it is known whether the method of a request has routes, and returns the time of that wait.
func (g *Gateway) awaitRoutes(r *http.Request, s *Settings, waitMax time.Duration) (waited time.Duration, _ *refusal) {
	path, query, _ := strings.Cut(targetOf(r), "?")
	method, _, _ := g.methodOf(path, s)
	why := g.doubt(method, s)
	if why == "" {
		return 0, nil
	}
	c := newCall(r, method)
	if _, refused := c.readOptions(r.Header, query); refused != nil {
		return 0, refused
	}
	timeout, invalid := api.Duration("timeout", c.GetTimeout(), rpc.DefaultTimeout, rpc.MaxTimeout)
	if invalid != nil {
		return 0, &refusal{http.StatusBadRequest, invalid}
	}
	began := time.Now()
	patience := min(rpc.Patience(timeout), waitMax)
	ctx, cancel := context.WithTimeout(c.context(r), patience)
	defer cancel()
	for why != "" && ctx.Err() == nil && !g.isLeaving() {
		_ = idle.Sleep(ctx, rpc.LookEvery)
		method, _, _ = g.methodOf(path, s)
		why = g.doubt(method, s)
	}
	if why == "" {
		return time.Since(began), nil
	}
	g.reportRefused(c, r.Method, method, path)
	return 0, refusef(http.StatusServiceUnavailable, api.NotJoined,
		"it is not known which nodes forward the method %.80q: %s", method, why)
}

// reportRefused lets the members that join later be recovered. That is wrong for a rolling call, which must not reach
// all instances untried, and for a call that names its nodes or takes a sample.
func (g *Gateway) reportRefused(c *call, verb, method, path string) {
	selector := g.calls.SelectorOf(c.GetTargets())
	if selector == nil || c.GetRolling() != nil || len(c.GetTargets().GetNodes()) > 0 || c.GetTargets().GetSample() > 0 {
		return
	}
	// Without the routes, /all/reload looks like a page of the default method.
	named, _, _ := g.methodOf(path, &Settings{})
	if named != "" {
		g.cluster.Refused(named, "", selector)
	}
	// A request that only reads a page comes from a monitor or a browser, and must not flush the caches.
	onlyReads := verb == http.MethodGet || verb == http.MethodHead || verb == http.MethodOptions
	if method != named && !onlyReads {
		g.cluster.Refused(method, named, selector)
	}
}

// deduct shortens the timeout of a call by the time that it has waited. That of a rolling call is for each batch.
func (c *call) deduct(waited time.Duration) {
	if waited > 0 && c.GetRolling() == nil {
		timeout, _ := time.ParseDuration(c.Timeout) // awaitRoutes has checked it
		timeout = cmp.Or(timeout, rpc.DefaultTimeout)
		// A route can have a shorter timeout than the default, within which the request has waited.
		c.Timeout = max(timeout-waited, min(timeout, rpc.DefaultTimeout)/10).String()
	}
}
