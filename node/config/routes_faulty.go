package config

import (
	"slices"

	"github.com/starlingmesh/starling/extras/forward"
)

// This file decides what runs in the place of a route with a mistake. If the node withdrew the method, calls would
// succeed without this instance.

// RouteFaults has what could be read of the routes with mistakes.
type RouteFaults struct {
	routes []Route  // with their valid keys, in the order of the files
	lists  []string // forward or forward_file, if it could not be read as a list
}

// RoutesAfter returns the routes to serve, at most [forward.RoutesMax]. previous is its result for the configuration
// before this one. A route with a mistake keeps its previous version, or else gets a stand-in.
func (c *Config) RoutesAfter(previous []forward.Route) []forward.Route {
	var routes []forward.Route
	add := func(r forward.Route) {
		isTaken := slices.ContainsFunc(routes, func(other forward.Route) bool { return other.Method == r.Method })
		if !isTaken && len(routes) < forward.RoutesMax {
			routes = append(routes, r)
		}
	}
	for _, r := range previous { // first, because these replace the routes of forward
		if r.List == "forward_file" && c.Faulty.hasList(r.List) {
			add(r)
		}
	}
	for _, r := range c.Routes() {
		add(r)
	}
	for _, r := range previous {
		if c.Faulty.hasList(r.List) || c.Faulty.hasVersionOf(r) {
			add(r)
		}
	}
	for _, faulty := range slices.Backward(c.Faulty.routes) {
		if forward.IsMethod(faulty.Method) {
			add(forward.StandIn(faulty.reveal()))
		}
	}
	return routes
}

func (f *RouteFaults) hasList(list string) bool { return slices.Contains(f.lists, list) }

// hasVersionOf reports whether a route that has worked has a mistake now. Without a method, its endpoint identifies it.
func (f *RouteFaults) hasVersionOf(r forward.Route) bool {
	return !r.IsStandIn && slices.ContainsFunc(f.routes, func(faulty Route) bool {
		if forward.IsMethod(faulty.Method) {
			return faulty.Method == r.Method
		}
		return faulty.URL == r.URL && faulty.Socket == r.Socket && slices.Equal(faulty.Verbs, r.Verbs)
	})
}
