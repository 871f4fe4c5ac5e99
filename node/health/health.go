// Package health defines when a node has joined its cluster and when it is ready, and lists what an operator should correct.
// `starling check`, `starling status`, /readyz, the metrics and the log show its results. A [Doctor] collects the facts from
// the parts of a node; the rules read no clock. A [View] computes the rates of `starling top` and the web UI from the statistics of all nodes.
//
// These are the rules. In each column, the first entry that applies counts:
//
//	the node …                                                          has joined  is ready
//	------------------------------------------------------------------  ----------  ----------------
//	drains                                                                          no
//	was ready before                                                                yes
//	has no address in the subnet of advertise, and no connection        no          no
//	knows fewer live members than bootstrap.expect                      no          no
//	saw the number of members change during bootstrap.stable_for                    no
//	has a connection, but more nodes reject it than there are members   no          no
//	has a connection, but no complete entries (see package life)        yes         after AloneAfter without progress
//	has a connection to another member                                  yes         yes
//	is alone, and at an address from discovery …
//	… a node replies that rejects this one, for example its key         no          no
//	… another service replies                                           no          no
//	… there is no reply, but the source reports that node as ready      no          no
//	… a node of the cluster replies, but no connection lasts            no          after AloneAfter
//	… there is no reply                                                 no          after AloneAfter
//	… the connection leads back to this node (a virtual IP)             no          after AloneAfter
//	is alone, and a source has not responded                            no          after AloneAfter
//	is alone, and discovery names no other node                         yes         yes
//
// Because a node stays ready until it drains, neither a partition nor a restart of the other nodes takes it out of service.
//
// The lines with AloneAfter allow the nodes of a new cluster to start one after the other, each waiting until the previous one is
// ready. In the cases where a node never becomes ready alone, another node serves already, or an operator must correct the
// configuration.
//
// This package is not public API, and can change in any release.
package health

import (
	"fmt"
	"time"

	"github.com/starlingmesh/starling/internal/base/life"
	"github.com/starlingmesh/starling/overlay"
)

// AloneAfter is how long a node waits for other nodes, or for their entries, before it becomes ready without them.
const AloneAfter = life.AloneAfter

// State is what a node knows about itself and its cluster.
type State struct {
	Up       time.Duration // since the sidecar started
	Links    int           // connections to other members
	Members  int           // live members, this node included
	Draining bool
	// Terminating means that a draining node still accepts calls, because only its instance was asked to stop.
	Terminating bool
	WasReady    bool          // it has been ready before
	Syncing     bool          // it does not have the entries of the replicated state yet
	Idle        time.Duration // while Syncing: since it has last received some, or since its start
	Isolated    string        // why it has stopped waiting for them; empty: it has not

	NoAddress string // why it has no address to advertise; empty: it has one

	Expect               int           // bootstrap.expect
	Unchanged, StableFor time.Duration // since the last change of the members, and bootstrap.stable_for

	Sources  []Source
	Contacts []Contact // addresses of other nodes that discovery names
}

// Source is a discovery source.
type Source struct {
	Name    string
	Trouble string // why its result is missing; empty if there is one

	IsTruncated bool     // its last response had no room for all nodes
	Addressless []string // the SRV targets in its last response that have no address
}

// Outcome is the result of the last connection attempt to a contact.
type Outcome uint8

// The outcomes.
const (
	Untried  Outcome = iota // no attempt has ended yet
	Reached                 // a member replied
	Absent                  // no reply
	LedBack                 // the connection led back to this node: a virtual IP, or another address of this node
	Foreign                 // another service replied
	Rejected                // a Starling node replied, but one of the two nodes rejects the other
)

// Contact is the address of another node from discovery.
type Contact struct {
	Addr    string
	Outcome Outcome
	Means   string        // description of the outcome
	Fix     string        // what to do about it, unless it has a Cause
	Cause   overlay.Cause // of a failed connection
	Ready   bool          // the source reports the node as ready

	addrs []string // Addr has only the first one, with its host name
}

// Problem is a reason why a node has not joined.
type Problem struct{ Saw, Fix, Cause string }

// Status is the result of Evaluate.
type Status struct {
	Joined bool
	Ready  bool
	// Problems are the reasons why the node has not joined. There is at least one if it has not.
	Problems []Problem
	// Waiting is the reason why the node is not ready. It is empty if the node is ready.
	Waiting string
}

// Evaluate applies the rules in the package documentation.
func Evaluate(s State) Status {
	problems, wait := s.missing()
	if len(problems) == 0 && s.Isolated != "" {
		problems = []Problem{{Saw: s.Isolated, Fix: "check the network and the memory limit, or remove nodes that do not exist from discovery"}}
	}
	status := Status{Joined: len(problems) == 0, Problems: problems}
	few := s.Members < s.Expect
	if few {
		status.Joined = false
		status.Problems = append([]Problem{{
			Saw: fmt.Sprintf("%d of %d members (bootstrap.expect)", s.Members, s.Expect),
			Fix: "start the other nodes, or correct bootstrap.expect",
		}}, status.Problems...)
	}
	switch {
	case s.Terminating:
		status.Waiting = "the node is draining: its instance is terminating"
	case s.Draining:
		status.Waiting = "the node is draining: it rejects new calls"
	case s.WasReady:
	case few:
		status.Waiting = fmt.Sprintf("waiting for members: %d alive, bootstrap.expect is %d", s.Members, s.Expect)
	case s.Unchanged < s.StableFor:
		status.Waiting = fmt.Sprintf("waiting for a stable member list: unchanged for %v, bootstrap.stable_for is %v",
			s.Unchanged.Round(time.Millisecond), s.StableFor)
	case !status.Joined && (wait || s.Up < AloneAfter):
		status.Waiting = "not joined: " + status.Problems[0].Saw
	case s.Links > 0 && s.Syncing && s.Idle < AloneAfter:
		status.Waiting = "waiting for the entries of the other nodes"
	}
	status.Ready = status.Waiting == ""
	return status
}

// missing returns the problems with the connections to other nodes. wait is true if the node must not become ready alone.
func (s State) missing() (problems []Problem, wait bool) {
	if s.Links > 0 {
		var rejecting []Contact
		for _, c := range s.Contacts {
			if c.Outcome == Rejected {
				rejecting = append(rejecting, c)
			}
		}
		if len(rejecting) <= s.Members {
			return nil, false
		}
		return []Problem{{
			Saw: fmt.Sprintf("%d nodes reject this node, only %d belong to its cluster; %s: %s", len(rejecting), s.Members, rejecting[0].Addr, rejecting[0].Means),
			Fix: rejecting[0].fixFor([]string{rejecting[0].Addr}), Cause: string(rejecting[0].Cause),
		}}, true
	}
	if s.NoAddress != "" {
		return []Problem{{Saw: s.NoAddress, Fix: noAddressFix, Cause: CauseLocal}}, true
	}
	if s.Members > 1 {
		problems = append(problems, Problem{
			Saw: fmt.Sprintf("no connection to any of the %d other members", s.Members-1),
			Fix: "check the network of this machine, and the addresses in `starling members`",
		})
	}
	for _, outcome := range []Outcome{Rejected, Foreign, Reached, Absent, LedBack, Untried} { // the most important first
		var alike []*Contact
		for i := range s.Contacts {
			if c := &s.Contacts[i]; c.Outcome == outcome {
				alike = append(alike, c)
				wait = wait || outcome == Rejected || outcome == Foreign || outcome == Absent && c.Ready
			}
		}
		problems = append(problems, summarize(alike)...)
	}
	for _, source := range s.Sources {
		if source.Trouble != "" {
			problems = append(problems, Problem{Saw: "source " + source.Name + ": " + source.Trouble, Fix: "`starling discover` shows what the source finds"})
		}
	}
	return problems, wait
}

const noAddressFix = "start the interface or VPN of that subnet, or correct `advertise`"

// shown is the maximum number of names or addresses in a problem.
const shown = 3

// summarize returns one problem for all contacts with the same description.
func summarize(contacts []*Contact) (problems []Problem) {
	var firsts []*Contact
	addrs := map[string][]string{} // by meaning
	for _, c := range contacts {
		if addrs[c.Means] == nil {
			firsts = append(firsts, c)
		}
		addrs[c.Means] = append(addrs[c.Means], c.Addr)
	}
	for _, c := range firsts {
		alike := addrs[c.Means]
		problems = append(problems, Problem{Saw: list(alike) + ": " + c.Means, Fix: c.fixFor(alike), Cause: string(c.Cause)})
	}
	return problems
}

// fixFor returns the remedy for the nodes with the outcome of this contact.
func (c *Contact) fixFor(names []string) string {
	if c.Cause == "" {
		return c.Fix
	}
	return connectionFix(c.Cause, names)
}
