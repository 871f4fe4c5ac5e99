package forward

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starlingmesh/starling/rpc"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

const (
	// requestsMax is the number of requests that one route has open. Further ones wait in its queue (api.queue_bytes).
	requestsMax = 64
	// applicationPrefix begins the name under which a route appears among the applications.
	applicationPrefix = "forward:"
	// probeTimeout limits the time in which the application must accept the connection of a check.
	probeTimeout = 500 * time.Millisecond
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
		dial = (&net.Dialer{KeepAlive: -1}).DialContext
	}
	return &Forwarder{calls: calls, uid: uid, dial: dial, servers: map[string]*server{}}
}

// Set replaces the routes, which must have passed Check. Requests that were sent already run to their end.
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
		s = &server{app: app, pool: pool{dial: f.dial}, memory: limits.Memory.User(f.uid), bodyMax: limits.MessageMax, panics: limits.Panics}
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

// Findings connects to each address of the routes, and reports whether that works. It sends no request. It also reports each of the
// applications that serves the method of a route.
func (f *Forwarder) Findings(apps []*starlingv1.Application) (findings []*starlingv1.Finding) {
	byAddress := map[string][]*endpoint{}
	f.mu.Lock()
	for _, method := range slices.Sorted(maps.Keys(f.servers)) {
		e := f.servers[method].endpoint.Load()
		byAddress[e.addresses[0]] = append(byAddress[e.addresses[0]], e)
		for _, a := range apps {
			if a.GetName() != applicationPrefix+method && slices.Contains(a.GetMethods(), method) {
				findings = append(findings, &starlingv1.Finding{
					What: "only the route serves " + method, Saw: a.GetName() + " serves it too, and each call reaches only one of them",
					Fix: "remove the route from `forward`, or give it another method",
				})
			}
		}
	}
	f.mu.Unlock()
	var probes sync.WaitGroup
	for _, address := range slices.Sorted(maps.Keys(byAddress)) {
		var methods []string
		for _, e := range byAddress[address] {
			methods = append(methods, e.Method)
		}
		found := &starlingv1.Finding{Ok: true, What: "the application accepts connections for " + strings.Join(methods, ", "), Saw: address}
		findings = append(findings, found)
		probes.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
			defer cancel()
			c, err := byAddress[address][0].connect(ctx, f.dial)
			if err != nil {
				found.Ok, found.Saw = false, fmt.Sprintf("%s: %v", address, err)
				found.Fix = "start the application and let it listen on this address, or correct the route in `forward`"
				return
			}
			_ = c.Close() // nothing was written
		})
	}
	probes.Wait()
	return findings
}
