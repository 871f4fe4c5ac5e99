package forward

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/starlingmesh/starling/rpc"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const (
	// requestsMax is the number of requests that one route has open. Further ones wait in its queue (api.queue_bytes).
	requestsMax = 64
	// applicationPrefix begins the name under which a route appears among the applications.
	applicationPrefix = "forward:"
)

// A Forwarder serves the routes of a node. Its methods are safe for concurrent use. Without routes, it has no goroutine.
type Forwarder struct {
	calls   *rpc.Service
	uid     uint32
	dial    Dialer
	running sync.WaitGroup

	mu      sync.Mutex         // guards servers
	servers map[string]*server // by method
}

// New returns a Forwarder without routes. uid is the user of the sidecar. If dial is nil, it uses the sockets of the operating system.
func New(calls *rpc.Service, uid uint32, dial Dialer) *Forwarder {
	if dial == nil {
		dial = dialSystem
	}
	return &Forwarder{calls: calls, uid: uid, dial: dial, servers: map[string]*server{}}
}

// Set replaces the routes, which must have passed Check or be stand-ins. Requests that were sent run to their end.
func (f *Forwarder) Set(routes []Route) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for method, s := range f.servers {
		if !slices.ContainsFunc(routes, func(r Route) bool { return r.Method == method }) {
			s.app.Retire()
			s.panics.Go(&f.running, s.detachWhenIdle)
			delete(f.servers, method)
		}
	}
	var errs []error
	for _, r := range routes {
		if err := f.setLocked(r); err != nil {
			errs = append(errs, fmt.Errorf("forward %s: %w", r.Method, err))
		}
	}
	return errors.Join(errs...)
}

func (f *Forwarder) setLocked(r Route) error {
	e, err := newEndpoint(r)
	if err != nil {
		return err
	}
	s := f.servers[r.Method]
	if s == nil {
		app, refused := f.calls.AttachOwn(&starlingv1.Hello{Application: applicationPrefix + r.Method, Requests: requestsMax}, f.uid)
		if refused != nil {
			return refused
		}
		limits := f.calls.Limits()
		s = &server{
			app: app, pool: pool{dial: f.dial}, memory: limits.Memory.User(f.uid), bodyMax: limits.MessageMax,
			log: limits.Log, panics: limits.Panics,
		}
		f.servers[r.Method] = s
		s.panics.Go(&f.running, s.run)
	}
	s.endpoint.Store(e)
	if refused := s.app.Register(&starlingv1.Register{Methods: []string{r.Method}, Groups: r.groups()}); refused != nil {
		return refused
	}
	return nil
}

// Wait returns when all goroutines have ended, which they do after the rpc.Service was closed. Do not call Set meanwhile.
func (f *Forwarder) Wait() { f.running.Wait() }
