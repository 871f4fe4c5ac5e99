package life

import (
	"slices"
	"strings"
	"time"
)

const (
	// SilentFor is how long requests wait for addresses or sources that do not respond.
	SilentFor = 15 * time.Second
	// AloneAfter is how long a node waits without any progress. Then it becomes ready without the others, and a majority of the nodes that
	// discovery names begins without the rest.
	AloneAfter = time.Minute
	// namedMax is the maximum number of addresses in a reason.
	namedMax = 3
)

// Search is what discovery has found. The lists have addresses at which no live member is known.
type Search struct {
	Members int // live members, this node included

	Pending []string // sources without a result so far
	Failing []string // sources with an error

	Silent    []string // not tried, no response, or a node that is not a member yet
	Rejecting []string // a node that rejects this one, or that this one rejects
	LedBack   []string // a virtual IP, which has led to this node
	Absent    []string // no Starling node listens there
}

// Verdict is the result of Judge.
type Verdict struct {
	// Done is set if no node exists that has the entries and is not a member.
	Done bool
	// GiveUp is set if requests shall not wait any longer.
	GiveUp bool
	// Unreached is the reason why Done is not set.
	Unreached string
	// Absent is set if the node is alone although discovery names other nodes.
	Absent string
}

// Judge decides what a node that has not joined can conclude. idle is the time since its last progress.
//
// Only a closed port, or another service, proves that no node runs at an address. A node that does not respond may be the only one with
// the entries, so a minority never concludes that it does not exist.
func Judge(s Search, hasMembers bool, idle time.Duration) Verdict {
	alone, late := s.Members <= 1, idle >= AloneAfter
	sources, addrs := s.Pending, s.Silent
	if alone { // otherwise another source has led to the cluster
		sources = slices.Concat(sources, s.Failing)
	}
	if alone && !late {
		addrs = slices.Concat(addrs, s.LedBack)
	}
	mayRespond := len(sources)+len(addrs) > 0
	if alone || len(s.Rejecting) > s.Members { // otherwise the other nodes are the misconfigured ones
		addrs = slices.Concat(addrs, s.Rejecting)
	}
	open := len(sources) + len(addrs)
	v := Verdict{Done: open == 0 || late && s.Members > open, GiveUp: late}
	// A first node has found the port of its seed closed. If that address then falls silent, a node can run there.
	absent := s.Absent
	if hasMembers {
		absent = slices.Concat(absent, s.Silent, s.Rejecting)
	}
	if alone && len(absent) > 0 {
		v.Absent = notReached(absent)
	}
	switch {
	case v.Done:
		return v
	case len(addrs) > 0:
		v.Unreached = notReached(addrs)
	default:
		v.Unreached = noResult(sources)
	}
	v.GiveUp = late || !hasMembers && (idle >= SilentFor || alone && !mayRespond)
	return v
}

// Missing returns why the members may not be all nodes that discovery names, or an empty string.
func (s Search) Missing() string {
	if addrs := slices.Concat(s.Silent, s.Absent); len(addrs) > 0 {
		return notReached(addrs)
	}
	if len(s.Pending) > 0 {
		return noResult(s.Pending)
	}
	return ""
}

func noResult(sources []string) string {
	return "this node has no result from the discovery source " + some(sources)
}

func notReached(addrs []string) string {
	return "this node has not reached the nodes that discovery names: " + some(addrs)
}

func some(names []string) string {
	if len(names) > namedMax {
		return strings.Join(names[:namedMax], ", ") + " and others"
	}
	return strings.Join(names, ", ")
}
