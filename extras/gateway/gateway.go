// Package gateway lets programs without a sidecar make a multicall with one HTTP request:
//
//	curl -X PURGE -H "Authorization: Bearer $TOKEN" http://shop:7829/all/varnish/products/7
//
// It checks the caller, translates the request, and returns all results. It offers nothing else of the API, and
// sends no HTTP request itself: package forward does that on each target.
//
// This package is not public API, and can change in any release.
package gateway

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starlingmesh/starling/internal/base/life"
	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/rpc"
	"github.com/starlingmesh/starling/rpc/api"
)

const (
	// CallsMax is the number of calls that run at the same time. An instance that hangs keeps each call open until its
	// timeout. So with too few, that instance delays the others. Each one needs about 50 KiB.
	CallsMax = 768
	// RequestsMax is the number of admitted requests, including those that wait for a call. Further ones get status 429.
	RequestsMax = 1024
	// HeaderBytes limits the request line and the headers. Varnish has the same default.
	HeaderBytes = 32 << 10
	// headerTime limits the time for the TLS handshake and the headers. TransferTime limits the time for the whole request, and for
	// each part of the response.
	headerTime   = 10 * time.Second
	TransferTime = 30 * time.Second
	// healthPath is for load balancers. It needs no token.
	healthPath = "/healthz"
	// connectedOption in its query makes it fail also while the node is cut off.
	connectedOption = "connected"
)

// Settings can change while the gateway runs.
type Settings struct {
	// Tokens are the valid tokens. Empty ones are ignored.
	Tokens []string
	// Networks have the callers that need no token.
	Networks []netip.Prefix
	// Methods are the allowed methods, with an optional * at the end. If it is empty, those that a member forwards are allowed.
	Methods []string
	// DefaultMethod gets the requests that name no method. It can be empty.
	DefaultMethod string
}

// A Gateway serves one port.
type Gateway struct {
	calls      *rpc.Service
	cluster    Cluster
	uid        uint32
	log        *slog.Logger
	settings   atomic.Pointer[Settings]
	conns      connections
	turns      turns
	running    chan struct{}  // has an item for each call; requests wait for it in the order of their arrival
	unverified *memory.Budget // for bodies whose signature is not checked yet
	closing    chan struct{}  // capacity 1; see Finish
	unfinished tally          // the open port, and the requests whose calls have not ended, except rolling ones
	queued     tally          // those that wait for running
	stopped    chan struct{}  // closed by stop, when no more calls begin
	stop       func()
	burst      burst
}

// New returns a gateway that makes its calls as the user uid.
func New(calls *rpc.Service, cluster Cluster, uid uint32, s Settings, log *slog.Logger) *Gateway {
	g := &Gateway{calls: calls, cluster: cluster, uid: uid, log: log, unverified: memory.New(unverifiedBytes)}
	g.closing = make(chan struct{}, 1)
	g.stopped = make(chan struct{})
	g.stop = sync.OnceFunc(func() { close(g.stopped) })
	g.conns.changed = make(chan struct{}, 1)
	g.turns.queues = map[string][]chan struct{}{}
	g.running = make(chan struct{}, min(CallsMax, max(calls.Limits().CallsMax*3/4, 1))) // the rest is for applications
	g.Set(s)
	return g
}

// Set replaces the settings for further requests.
func (g *Gateway) Set(s Settings) { g.settings.Store(&s) }

// Serve serves the listener until ctx ends. If certificate is nil, it does not use TLS.
func (g *Gateway) Serve(ctx context.Context, l net.Listener, certificate *Certificate) error {
	server := &http.Server{
		Handler: g, ReadHeaderTimeout: headerTime, ReadTimeout: TransferTime, WriteTimeout: TransferTime, IdleTimeout: time.Minute,
		MaxHeaderBytes: HeaderBytes, ErrorLog: slog.NewLogLogger(g.log.Handler(), slog.LevelDebug),
		ConnState: func(c net.Conn, state http.ConnState) {
			expectRequest(c, state)
			g.conns.track(ctx, c, state)
		},
		ConnContext: func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) },
	}
	if certificate != nil {
		l = tls.NewListener(l, &tls.Config{GetCertificate: certificate.get, MinVersion: tls.VersionTLS12})
	}
	l = tolerantListener{l}
	admitted := g.unfinished.add()
	defer admitted()
	go func() {
		select {
		case <-g.closing:
		case <-ctx.Done():
		}
		// Shutdown would drop each request that it reads from now on, also the first one of a connection.
		_ = l.Close()
		server.SetKeepAlivesEnabled(false)
	}()
	if err := server.Serve(l); !errors.Is(err, net.ErrClosed) && ctx.Err() == nil {
		return fmt.Errorf("serve the gateway: %w", err)
	}
	g.conns.awaitSpare(ctx)
	admitted()
	<-ctx.Done()
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second) // for the responses to interrupted calls
	defer cancel()
	if server.Shutdown(last) != nil {
		_ = server.Close() // the process ends
	}
	return nil
}

func (g *Gateway) isLeaving() bool { return g.calls.Limits().Life.State().Phase() == life.Leaving }

// allows reports whether the gateway may call a method.
func (s *Settings) allows(method string, forwarded bool) bool {
	if len(s.Methods) == 0 {
		return forwarded
	}
	return slices.ContainsFunc(s.Methods, func(pattern string) bool {
		prefix, open := strings.CutSuffix(pattern, "*")
		return method == pattern || open && strings.HasPrefix(method, prefix) && !api.BuiltIn(method)
	})
}

// ServeHTTP makes the call of one request, and logs it. The log has no path, query or header, which can be secret.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	restoreTarget(r)
	out := newResponse(w, r)
	if r.URL.Path == healthPath && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
		g.reportHealth(out, r.URL.Query().Has(connectedOption))
		return
	}
	began := time.Now()
	if refused := g.serve(out, r); refused != nil {
		g.calls.Count("refused", string(refused.err.Reason))
		out.refuse(refused)
	}
	facts := []any{"addr", r.RemoteAddr, "status", out.status, "elapsed", time.Since(began)}
	facts = append(facts, out.facts...)
	// The logger keeps only a few warnings, and limits each message. So a flood of one kind must not hide the others.
	switch {
	case !out.isSent:
		g.log.Info("gateway request refused", facts...)
	case out.isRolling:
		g.log.Info("gateway request ran in batches", facts...)
	case out.succeeded:
		g.log.Info("gateway request succeeded", facts...)
	default:
		g.log.Info("gateway request failed", facts...)
	}
	if !out.succeeded && (out.isAccepted || out.isRolling && isWebhook(r) && r.Context().Err() != nil) {
		g.log.Warn("gateway request failed, and its caller did not wait for the results", out.facts...)
	}
}

// serve makes the call and writes its results, or returns why nothing was sent.
func (g *Gateway) serve(out *response, r *http.Request) *refusal {
	settings := g.settings.Load()
	if refused := g.checkCaller(out, r, settings); refused != nil {
		return refused
	}
	finished := g.unfinished.add()
	defer finished()
	release, isCrowded := g.conns.admit(r)
	if release == nil {
		return g.overflow(out, r, settings)
	}
	defer release()
	if isCrowded {
		out.Header().Set("Connection", "close")
	}
	c, refused := g.translate(r, settings, TransferTime/2) // the unread body must arrive within TransferTime
	if refused != nil {
		return refused
	}
	out.table = c.table
	out.note("method", c.GetMethod(), "verb", r.Method)
	if c.GetRolling() != nil {
		finished() // it can take hours
	}
	releaseBody, refused := g.readPayload(r, c)
	defer releaseBody()
	if refused != nil {
		return refused
	}
	ctx := c.context(r)
	leave, refused := g.begin(out, r, c)
	defer leave()
	if refused != nil {
		return refused
	}
	if refused := g.awaitRoom(ctx, out, c); refused != nil {
		return refused
	}
	ctx, written := g.calls.HoldResponse(rpc.WithCaller(ctx, g.callerOf(c, r)), g.uid)
	defer written()
	results, err := g.call(ctx, c, out)
	<-g.running // before the response, which a slow caller can delay
	leave()
	if e, ok := errors.AsType[*api.Error](err); ok {
		return g.refuseUnsent(out, c, e)
	}
	finished()
	defer g.calls.Limits().Memory.User(g.uid).Give(results.held)
	out.finish(c, results)
	return nil
}

// callerOf describes the sender of a request to package rpc.
func (g *Gateway) callerOf(c *call, r *http.Request) rpc.Caller {
	caller := rpc.Caller{Origin: "gateway", SendsOnce: true, Waits: c.waits}
	if c.takesTurns(r) {
		key := queueOf(c)
		caller.HasQueue = func() bool { return g.turns.hasWaiting(key) }
	}
	return caller
}

// begin responds to an asynchronous request, and returns when its call may begin. The caller must call leave when the
// call has ended, also after a refusal. It can do so several times.
func (g *Gateway) begin(out *response, r *http.Request, c *call) (leave func(), _ *refusal) {
	nothing := func() {}
	takesTurns := c.takesTurns(r)
	if !c.async && !takesTurns {
		return nothing, nil
	}
	if err := g.calls.CheckMulticall(c.MulticallRequest, g.uid); err != nil {
		return nothing, &refusal{statusOf(err.Reason), err}
	}
	if !takesTurns {
		out.accept(r)
		return nothing, nil
	}
	turn, next := g.turns.join(c)
	if turn == nil {
		return nothing, refusef(http.StatusTooManyRequests, api.TooManyCalls,
			"%d rolling calls of this method and selection wait, which is the maximum; retry later", WaitingMax)
	}
	leave = sync.OnceFunc(next)
	if c.async {
		out.accept(r)
	}
	select {
	case <-turn:
		return leave, nil
	default:
	}
	queued := time.Now()
	<-turn // a stop interrupts the running call, so this wait ends too
	c.waits.Add(api.WaitTurn, "", time.Since(queued))
	if g.isLeaving() {
		out.note("why", "the sidecar stopped while this rolling call waited for an earlier one; send it again")
		return leave, &refusal{http.StatusServiceUnavailable, api.ErrShuttingDown()}
	}
	return leave, nil
}

// refusal is the reason why a request was not sent to any node.
type refusal struct {
	status int
	err    *api.Error
}

func refusef(status int, reason api.Reason, format string, args ...any) *refusal {
	return &refusal{status, api.Errorf(reason, format, args...)}
}

func statusOf(reason api.Reason) int {
	statuses := map[api.Reason]int{
		api.BadRequest: http.StatusBadRequest, api.PayloadTooLarge: http.StatusRequestEntityTooLarge, api.NodeUnknown: http.StatusNotFound,
		api.NotAllowed: http.StatusForbidden, api.TooManyCalls: http.StatusTooManyRequests,
	}
	if status, ok := statuses[reason]; ok {
		return status
	}
	return http.StatusServiceUnavailable
}
