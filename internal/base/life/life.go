// Package life has the life cycle of a node: its phases, the evidence that leads from one to the next, and how requests wait for them.
// docs/reference/membership.md has the behavior of each operation in each phase.
//
//	starting ──members──> syncing ──entries──> joined ──> leaving
//	    └──────> isolated <──┘                    ^
//	                 └────────────────────────────┘
//
// The overlay reports that the members and the entries are complete. Package node reports what discovery has found, and when the node
// leaves. Time alone never makes a result look complete: it only ends the waiting, and results are then marked as incomplete.
// After AloneAfter, the node works as one side of a partition: its results stay marked, but are no longer errors.
//
// The package does not talk to other nodes, and starts no goroutines.
package life

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Phase is a part of the life of a node. The values are those of the API.
type Phase string

// The phases.
const (
	Starting Phase = "starting" // does not know the members yet; requests wait
	Syncing  Phase = "syncing"  // knows the members, but not all entries; requests for entries wait
	Isolated Phase = "isolated" // has stopped waiting; results are marked as incomplete
	Joined   Phase = "joined"   // has the members and the entries, or is the first node
	Leaving  Phase = "leaving"  // ends its roles, refuses writes, and hands over its entries
)

// Need is what a request needs from the other nodes.
type Need uint8

// The needs. A node that has the entries also has the members.
const (
	Members Need = iota
	Entries
)

// ResetAfter is the time after its start at which a node that has found no entries lets applications drop those that they had before.
// Other nodes can exist although its discovery does not name them, and they need this time to connect.
const ResetAfter = 10 * time.Second

// State is the life cycle at one moment. It never changes.
type State struct {
	// Changed is closed when there is a newer State.
	Changed chan struct{}
	// Progress is when the node started, or last received members or entries that it waits for.
	Progress time.Time
	// ResetAt is the earliest time at which applications may drop the entries of an earlier process, see ResetAfter.
	ResetAt time.Time
	// KnownAt is when the other nodes show the entries of this one, which has joined them. It is zero for the first node.
	KnownAt time.Time

	has     [2]bool // by Need
	leaving bool
	full    bool    // there is no memory for the entries
	apart   bool    // it has waited for AloneAfter, and works as one side of a partition until it has joined
	search  Verdict // the last one
}

// knownAfter is the time that a node needs to publish its record after it has joined, and that the others need to report it.
const knownAfter = 400 * time.Millisecond

// Phase returns the phase.
func (s *State) Phase() Phase {
	switch {
	case s.leaving:
		return Leaving
	case s.has[Entries]:
		return Joined
	case !s.Waits(Entries):
		return Isolated
	case s.has[Members]:
		return Syncing
	default:
		return Starting
	}
}

// Has reports whether the members or the entries are complete.
func (s *State) Has(n Need) bool { return s.has[n] }

// Waits reports whether requests with this need wait.
func (s *State) Waits(n Need) bool {
	return !s.has[n] && !s.search.GiveUp && !s.apart && (n == Members || !s.full)
}

// partition begins the reason for an incomplete result if the node works as one side of a partition. It is part of the
// API: the client libraries and commands then return the result instead of an error.
const partition = "partition: "

// IsPartition reports whether the reason for an incomplete result is from one side of a partition.
func IsPartition(why string) bool { return strings.HasPrefix(why, partition) }

func (s *State) reason(why string) string {
	if s.apart && why != "" {
		return partition + why
	}
	return why
}

// Lacks returns why the members or the entries are not complete, or an empty string.
func (s *State) Lacks(n Need) string {
	switch {
	case s.has[n]:
		return ""
	case s.full && n == Entries:
		return "this node has no memory for all entries of the other nodes"
	case s.has[Members]:
		return s.reason("this node has not received all entries of the other nodes")
	case s.search.Unreached != "":
		return s.reason(s.search.Unreached)
	default:
		return s.reason("this node has not received the members of its cluster")
	}
}

// MissingTargets returns why a call to all members can lack some, or an empty string. This includes a first node that is still alone
// although discovery names others. alive is the present number of members, which can be newer than the last search.
func (s *State) MissingTargets(alive int) string {
	if s.has[Members] && alive <= 1 {
		return s.reason(s.search.Absent)
	}
	return s.Lacks(Members)
}

// A Cycle is the life cycle of one node. Its methods are safe for concurrent use. A nil Cycle is that of a node that has joined, and
// can only be read.
type Cycle struct {
	began time.Time
	mu    sync.Mutex // held to replace state
	state atomic.Pointer[State]
}

// New returns the Cycle of a node that starts now.
func New() *Cycle {
	c := &Cycle{began: time.Now()}
	c.state.Store(&State{Changed: make(chan struct{}), Progress: c.began})
	return c
}

var joined = &State{has: [2]bool{true, true}}

// State returns the present state.
func (c *Cycle) State() *State {
	if c == nil {
		return joined
	}
	return c.state.Load()
}

func (c *Cycle) change(do func(*State)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.state.Load()
	next := *old
	if do(&next); next != *old {
		next.Changed = make(chan struct{})
		c.state.Store(&next)
		close(old.Changed)
	}
}

// Received reports progress of the overlay: whether it has all members now, and whether it lacks memory for the entries.
func (c *Cycle) Received(members, full bool) {
	c.change(func(s *State) {
		s.has[Members], s.full = s.has[Members] || members, s.full || full
		if !full {
			s.Progress, s.search.GiveUp = time.Now(), false
		}
	})
}

// Synced reports that the entries are complete. first is set if no other node had complete entries.
func (c *Cycle) Synced(first bool) {
	c.change(func(s *State) {
		if !first && !s.has[Entries] {
			s.KnownAt = time.Now().Add(knownAfter)
		}
		s.has = [2]bool{true, true}
		if first {
			s.ResetAt = c.began.Add(ResetAfter)
		}
	})
}

// Searched applies the rules of [Judge] to what discovery has found, and returns the result.
func (c *Cycle) Searched(found Search) (v Verdict) {
	c.change(func(s *State) {
		idle := time.Since(s.Progress)
		v = Judge(found, s.has[Members], idle)
		s.apart = s.apart || idle >= AloneAfter
		s.search = v
	})
	return v
}

// Leave begins the last phase.
func (c *Cycle) Leave() { c.change(func(s *State) { s.leaving = true }) }

// ErrLeaving is the error of Await if the node leaves before it has joined.
var ErrLeaving = errors.New("the node is leaving")

// Await waits while requests with this need wait. If ctx ends first, it returns the cause.
func (c *Cycle) Await(ctx context.Context, n Need) error {
	for s := c.State(); s.Waits(n); s = c.State() {
		if s.leaving {
			return ErrLeaving
		}
		select {
		case <-s.Changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}
