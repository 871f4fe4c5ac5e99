package forward

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// probeTimeout limits the time in which the application must accept the connection of a check.
const probeTimeout = 500 * time.Millisecond

// Findings reports whether each route can connect to its application. It sends no request. It also reports routes that
// do not fit the methods of the applications.
func (f *Forwarder) Findings(apps []*starlingv1.Application) (findings []*starlingv1.Finding) {
	alike := map[string][]*endpoint{} // one connection checks them all
	for _, e := range f.endpoints() {
		if e.IsStandIn { // the check of the configuration reports it
			continue
		}
		findings = append(findings, e.checkMethods(apps)...)
		if _, err := e.currentTLS(); err != nil {
			findings = append(findings, &starlingv1.Finding{
				What: "the certificate file of the route " + e.Method + " is valid", Saw: err.Error(),
				Fix: "provide the file, or correct the route in `forward`",
			})
			continue
		}
		key := strings.Join([]string{e.address, e.serverName, e.CAFile, e.PinnedFile}, "\x00")
		alike[key] = append(alike[key], e)
	}
	probed := make([]*starlingv1.Finding, len(alike))
	var probes sync.WaitGroup
	for i, key := range slices.Sorted(maps.Keys(alike)) {
		probes.Go(func() { probed[i] = f.probe(alike[key]) })
	}
	probes.Wait()
	return append(findings, probed...)
}

// IsRoute reports whether an application in the status of a node is one of its routes.
func IsRoute(a *starlingv1.Application) bool {
	return strings.HasPrefix(a.GetName(), applicationPrefix)
}

// Listens reports whether the application of one of the methods is running. That of a method without a route is,
// because it is connected.
func (f *Forwarder) Listens(ctx context.Context, methods []string) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	routes := f.endpoints()
	return slices.ContainsFunc(methods, func(method string) bool {
		at := slices.IndexFunc(routes, func(e *endpoint) bool { return e.Method == method })
		if at < 0 {
			return true
		}
		if routes[at].IsStandIn {
			return false
		}
		c, err := routes[at].connect(ctx, f.dial)
		if err == nil {
			_ = c.Close() // nothing was written
		}
		return err == nil
	})
}

// endpoints returns the routes, sorted by method.
func (f *Forwarder) endpoints() (list []*endpoint) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, method := range slices.Sorted(maps.Keys(f.servers)) {
		list = append(list, f.servers[method].currentEndpoint())
	}
	return list
}

// checkMethods reports each application that serves the method of the route, and a recovery that none serves.
func (e *endpoint) checkMethods(apps []*starlingv1.Application) (findings []*starlingv1.Finding) {
	recovers := func(a *starlingv1.Application) bool { return slices.Contains(a.GetMethods(), e.Recover) }
	if e.Recover != "" && !slices.ContainsFunc(apps, recovers) {
		findings = append(findings, &starlingv1.Finding{
			What: "this node serves the recovery of " + e.Method, Saw: "no route or application serves " + e.Recover,
			Fix: "add a route for that method to `forward`, or correct `recover`",
		})
	}
	for _, a := range apps {
		if a.GetName() != applicationPrefix+e.Method && slices.Contains(a.GetMethods(), e.Method) {
			findings = append(findings, &starlingv1.Finding{
				What: "only the route serves " + e.Method,
				Saw:  a.GetName() + " serves it too, and each call reaches only one of them",
				Fix:  "remove the route from `forward`, or give it another method",
			})
		}
	}
	return findings
}

// probe connects to the application of routes that have the same address and the same settings for TLS.
func (f *Forwarder) probe(routes []*endpoint) *starlingv1.Finding {
	var methods []string
	for _, e := range routes {
		methods = append(methods, e.Method)
	}
	address := routes[0].address
	found := &starlingv1.Finding{What: "the application accepts connections for " + strings.Join(methods, ", ")}
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	c, err := routes[0].connect(ctx, f.dial)
	if err != nil {
		found.Saw = fmt.Sprintf("%s: %v", address, err)
		found.Fix = "start the application and let it listen on this address, or correct the route in `forward`"
		return found
	}
	_ = c.Close() // nothing was written
	found.Ok, found.Saw = true, address
	return found
}
