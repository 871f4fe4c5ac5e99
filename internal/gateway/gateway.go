// Package gateway lets programs without a sidecar make a multicall with one HTTP request:
//
//	curl -X PURGE -H "Authorization: Bearer $TOKEN" http://shop:7829/all/varnish/products/7
//
// It checks the token, translates the request, and returns all results. It offers nothing else of the API, and sends no HTTP request
// itself: package forward does that on each target.
package gateway

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/rpc"
)

const (
	// RequestsMax is the number of requests with a valid token that can be open. Further ones get the status 429.
	RequestsMax = 64
	// ConnectionsMax is the number of open connections. For a further one, the oldest one without such a request is closed.
	ConnectionsMax = 2 * RequestsMax
	// HeaderBytes limits the request line and the headers.
	HeaderBytes = 16 << 10
	// headerTime limits the time for the TLS handshake and the headers. TransferTime limits the time for the whole request, and for
	// each part of the response.
	headerTime   = 10 * time.Second
	TransferTime = 30 * time.Second
)

// Settings can change while the gateway runs.
type Settings struct {
	// Tokens are the valid tokens. Empty ones are ignored.
	Tokens []string
	// Methods are the allowed methods, with an optional * at the end. If it is empty, those that a member forwards are allowed.
	Methods []string
}

// A Gateway serves one port.
type Gateway struct {
	calls    *rpc.Service
	uid      uint32
	log      *slog.Logger
	settings atomic.Pointer[Settings]

	mu    sync.Mutex // guards the rest
	conns []net.Conn // the oldest first
	busy  map[net.Conn]bool
}

// New returns a gateway that makes its calls as the user uid.
func New(calls *rpc.Service, uid uint32, s Settings, log *slog.Logger) *Gateway {
	g := &Gateway{calls: calls, uid: uid, log: log, busy: map[net.Conn]bool{}}
	g.Set(s)
	return g
}

// Set replaces the settings for further requests.
func (g *Gateway) Set(s Settings) { g.settings.Store(&s) }

type connKey struct{}

// Serve serves the listener until ctx ends. If certificate is nil, it does not use TLS.
func (g *Gateway) Serve(ctx context.Context, l net.Listener, certificate *Certificate) error {
	server := &http.Server{
		Handler: g, ReadHeaderTimeout: headerTime, ReadTimeout: TransferTime, WriteTimeout: TransferTime, IdleTimeout: time.Minute,
		MaxHeaderBytes: HeaderBytes, ConnState: g.track, ErrorLog: slog.NewLogLogger(g.log.Handler(), slog.LevelDebug),
		ConnContext: func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) },
	}
	if certificate != nil {
		l = tls.NewListener(l, &tls.Config{GetCertificate: certificate.get, MinVersion: tls.VersionTLS12})
	}
	stopped := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(stopped)
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second) // for the responses to interrupted calls
		defer cancel()
		if server.Shutdown(last) != nil {
			_ = server.Close() // the process ends
		}
	})
	err := server.Serve(l)
	if !stop() {
		<-stopped
	}
	if errors.Is(err, http.ErrServerClosed) || ctx.Err() != nil {
		return nil //nolint:nilerr // the node stops
	}
	return fmt.Errorf("serve the gateway: %w", err)
}

// track limits the connections. Clients without a token cannot interrupt a call, and cannot keep others out.
func (g *Gateway) track(c net.Conn, state http.ConnState) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if state == http.StateClosed {
		g.conns = slices.DeleteFunc(g.conns, func(o net.Conn) bool { return o == c })
	}
	if state != http.StateNew {
		return
	}
	if g.conns = append(g.conns, c); len(g.conns) > ConnectionsMax {
		i := slices.IndexFunc(g.conns, func(o net.Conn) bool { return !g.busy[o] })
		victim := g.conns[i]
		g.log.Warn("gateway: too many connections; the oldest idle one is closed", "limit", ConnectionsMax)
		if secure, ok := victim.(*tls.Conn); ok {
			victim = secure.NetConn() // closing a TLS connection can wait for the client
		}
		_ = victim.Close()
		g.conns = slices.Delete(g.conns, i, i+1)
	}
}

// admit counts a request as open until release is called. It returns nil if there are too many.
func (g *Gateway) admit(r *http.Request) (release func()) {
	c, _ := r.Context().Value(connKey{}).(net.Conn)
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.busy) >= RequestsMax {
		return nil
	}
	g.busy[c] = true
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.busy, c)
	}
}

// token returns the token of a request if it is valid. The time depends neither on the content nor on the length of a wrong one.
func (s *Settings) token(r *http.Request) (_ string, valid bool) {
	scheme, given, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	given = strings.TrimSpace(given)
	sum, matches := sha256.Sum256([]byte(given)), 0
	for _, token := range s.Tokens {
		want := sha256.Sum256([]byte(token))
		matches |= subtle.ConstantTimeCompare(sum[:], want[:])
	}
	return given, matches == 1 && given != "" && strings.EqualFold(scheme, "Bearer")
}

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

// ServeHTTP makes the call of one request.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	out := newResponse(w, r)
	settings := g.settings.Load()
	token, valid := settings.token(r)
	if !valid {
		w.Header().Set("WWW-Authenticate", "Bearer")
		g.refuse(out, refusef(http.StatusUnauthorized, api.NotAllowed, "the token is missing or wrong; send the header `Authorization: Bearer TOKEN` with the value of gateway.token"))
		return
	}
	release := g.admit(r)
	if release == nil {
		g.refuse(out, refusef(http.StatusTooManyRequests, api.TooManyCalls, "the gateway has %d open requests, which is the maximum; retry later", RequestsMax))
		return
	}
	defer release()
	ctx, written := g.calls.HoldResponse(r.Context(), g.uid)
	defer written()
	c, refused := g.translate(r, settings, token)
	if refused != nil {
		g.refuse(out, refused)
		return
	}
	out.table = c.table
	budget := g.calls.Limits().Memory.User(g.uid)
	held, refused := c.readBody(r, g.calls.Limits().MessageMax, budget)
	defer budget.Give(held)
	if refused != nil {
		g.refuse(out, refused)
		return
	}
	err := out.call(ctx, g.calls, c)
	if e, ok := errors.AsType[*api.Error](err); ok {
		g.refuse(out, &refusal{statusOf(e.Reason), e})
	} else if err != nil {
		out.fail(http.StatusBadGateway, "", err.Error())
	}
}

// refusal is the reason why a request was not sent to any node.
type refusal struct {
	status int
	err    *api.Error
}

func refusef(status int, reason api.Reason, format string, args ...any) *refusal {
	return &refusal{status, api.Errorf(reason, format, args...)}
}

func (g *Gateway) refuse(out *response, r *refusal) {
	g.calls.Count("refused", string(r.err.Reason))
	out.Header().Set("Connection", "close") // the body may be unread
	out.fail(r.status, string(r.err.Reason), r.err.Text)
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
