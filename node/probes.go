package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starlingmesh/starling/internal/base/sock"
)

// probes serves the HTTP endpoints for health checks and metrics. Liveness depends on this process only, not on other nodes.
type probes struct {
	node     *Node
	listener net.Listener // nil without http.listen
	began    atomic.Bool  // the parts of the node are running
}

// newProbes opens the port of http.listen, if it is set.
func newProbes(ctx context.Context, n *Node) (*probes, error) {
	p := &probes{node: n}
	if n.cfg.HTTP.Listen == "" {
		return p, nil
	}
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "tcp", n.cfg.HTTP.Listen)
	if err != nil {
		return nil, fmt.Errorf("http.listen: %w", sock.ExplainListen(err, "http.listen"))
	}
	p.listener = l
	return p, nil
}

func (p *probes) run(ctx context.Context) error {
	p.began.Store(true)
	if p.listener == nil {
		<-ctx.Done()
		return nil
	}
	p.node.log.Info("serving probes and metrics over HTTP", "addr", p.listener.Addr().String())
	return serveProbes(ctx, p.listener, p.node.Probes(), probeTimeout)
}

// Probes returns the handler that serves http.listen.
func (n *Node) Probes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", respond(n.probes.live))
	mux.HandleFunc("GET /readyz", respond(n.Ready))
	mux.HandleFunc("GET /startupz", respond(n.probes.started))
	metrics := sync.OnceValue(func() http.Handler { return serveMetrics(newRegistry(n)) }) // no memory until the first request
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, r *http.Request) { metrics().ServeHTTP(w, r) })
	return mux
}

const (
	// probeTimeout limits the time to receive a request, and the time to send the response.
	probeTimeout = 10 * time.Second
	// probeConnections is the maximum number of open connections. Each uses about 10 KB of memory, and a response that its
	// client has not read.
	probeConnections = 64
)

// serveProbes serves HTTP until ctx ends. The endpoints have no authentication, so that connections, times and sizes are limited.
func serveProbes(ctx context.Context, l net.Listener, h http.Handler, timeout time.Duration) error {
	server := &http.Server{Handler: h, ReadTimeout: timeout, WriteTimeout: timeout, IdleTimeout: time.Minute, MaxHeaderBytes: 16 << 10}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })() // probes can be interrupted
	if err := server.Serve(sock.Limit(l, probeConnections)); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve probes: %w", err)
	}
	return nil
}

// respond returns a handler with the status 200, or 503 and the error of the check.
func respond(check func() error) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if err := check(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	}
}

// live returns an error if the event loop of the overlay does not respond.
func (p *probes) live() error { return p.node.mesh.Healthy() }

// started returns an error until all parts are running.
func (p *probes) started() error {
	if !p.began.Load() {
		return errors.New("the sidecar is starting")
	}
	return p.live()
}

// readyEvery is the interval at which AwaitReady checks the node.
const readyEvery = 10 * time.Millisecond

// AwaitReady waits until the node is ready. If ctx ends first, the error names what the node waits for.
func (n *Node) AwaitReady(ctx context.Context) error {
	tick := time.Tick(readyEvery)
	for {
		err := n.Ready()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("the node is not ready: %w: %w", err, context.Cause(ctx))
		case <-tick:
		}
	}
}

// Ready returns the reason why the node is not ready, or nil; package health defines when it is.
func (n *Node) Ready() error {
	if err := n.probes.started(); err != nil {
		return err
	}
	if n.doctor.StaysReady() {
		return nil
	}
	if v, _ := n.doctor.Check(); !v.Ready {
		return errors.New(v.Waiting)
	}
	return nil
}
