package instances

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

const (
	// TerminatingTag is published by a node whose instance was asked to stop, and which serves until its applications exit.
	TerminatingTag = "starling.terminating"
	// ServingGroup, followed by a method, is published by a node whose route sets RequireServing.
	ServingGroup = "starling.forward::serving:"
)

// Require is the rule for the instances that must succeed. The values are those of the API.
type Require string

// The rules.
const (
	// RequireMembers is the default. The serving instances and all members count, except terminating ones that have ended.
	RequireMembers Require = "members"
	// RequireServing counts only the instances that serve during the whole call.
	RequireServing Require = "serving"
	// RequireAll also counts the starting instances that are no members.
	RequireAll Require = "all"
)

// IsValid reports whether r is one of the rules.
func (r Require) IsValid() bool { return r == RequireMembers || r == RequireServing || r == RequireAll }

// DefaultRequire returns the rule for a call that sets none.
func (t *Table) DefaultRequire(method string) Require {
	if t.servingOnly[method] {
		return RequireServing
	}
	return RequireMembers
}

// State returns the state of the instance. A source that knows it has precedence, because it also decides where users are sent.
func (i *Instance) State() State {
	var reported State
	if i.Record != nil && (i.Record.Listed || i.Record.State == Terminating) {
		reported = i.Record.State
	}
	if i.Member == nil {
		return cmp.Or(reported, Serving)
	}
	_, terminates := i.Member.Entry.Tag(TerminatingTag)
	hasLeft := i.Member.Status == protocol.StatusLeft
	switch {
	case terminates && (i.Member.TakesPart() || reported == ""): // the node knows it before the source
		return Terminating
	case reported == Starting && hasLeft: // such as the pod of a completed Job
		return Terminating
	case reported != "":
		return reported
	case hasLeft && i.IsListed(): // only its sidecar is known to have stopped
		return Serving
	case hasLeft || i.Member.Entry.Draining:
		return Terminating
	default:
		return Serving
	}
}

// Failure is the result of an instance on which a call has not succeeded.
type Failure struct {
	Method, Verdict, Reason string
	// Before and After describe the instance at the start of the call and at the time of its result.
	Before, After *Instance
}

// A result can be newer than the member list. All releases begin the reasons for these rejections with the same words.
func (f *Failure) isDraining() bool { return strings.HasPrefix(f.Reason, "the node is draining") }
func (f *Failure) isLeaving() bool  { return strings.HasPrefix(f.Reason, "the node is leaving") }

// Judge returns the state of the instance, and whether its failure counts for the outcome of the call.
func (r Require) Judge(now time.Time, f *Failure) (State, bool) {
	state := f.state()
	switch {
	case r == RequireServing:
		return state, state == Serving && f.Before.State() == Serving
	case f.After.IsMissing(now):
		return state, r.countsMissing(f.After)
	default:
		return state, state != Terminating || !f.hasEnded()
	}
}

// state returns the state of the instance. If no source reports it, the failure itself can show it.
func (f *Failure) state() State {
	i := f.After
	switch {
	case i.State() != Serving, i.Member == nil, i.IsListed() && i.Record.State != "":
		return i.State()
	case f.isDraining(), !i.IsListed() && (f.isLeaving() || f.Verdict == "left"):
		return Terminating
	case f.Verdict == "no_handler" && slices.Contains(i.Member.Entry.Handlers, f.Method):
		return Starting // the port of its route is closed, so it serves no users either
	default:
		return Serving
	}
}

// hasEnded reports whether the failure of a terminating instance means that its application has exited.
func (f *Failure) hasEnded() bool {
	switch f.Verdict {
	case "no_handler", "handler_gone", "left", "down", "lost", "unreachable":
		return true
	case "rejected": // a node that was drained by an operator rejects calls while its application runs
		_, terminates := f.After.Member.Entry.Tag(TerminatingTag)
		return f.isLeaving() || terminates && f.isDraining()
	default:
		return false
	}
}

// expects reports whether an instance has a result although it is no member.
func (r Require) expects(i *Instance) bool {
	state := i.State()
	return i.IsListed() && (state == Serving || state == Starting && r != RequireMembers)
}

// countsMissing reports whether a missing instance makes a call fail.
func (r Require) countsMissing(i *Instance) bool {
	state := i.State()
	return state == Serving || state == Starting && r == RequireAll
}

// Awaits reports whether a call waits for a missing instance to join. It does not wait for a member that the others have
// declared down, just as in the first minute after that.
func (r Require) Awaits(i *Instance) bool {
	return r.countsMissing(i) && (i.Member == nil || i.Member.Status != protocol.StatusDown || i.Member.Doubtful)
}

// Absence returns the verdict of a missing instance, and the reason for people.
func (i *Instance) Absence(now time.Time) (protocol.Verdict, string) {
	m, trouble := i.Member, cmp.Or(i.Record.Trouble, "no sidecar answers")
	if m == nil || m.TakesPart() || m.Doubtful {
		return protocol.Unreachable, fmt.Sprintf("not a member at %s: %s", i.Address(), trouble)
	}
	since := now.Sub(m.Since).Round(time.Second)
	if m.Status == protocol.StatusLeft {
		return protocol.Left, fmt.Sprintf("its sidecar stopped %v ago", since)
	}
	return protocol.Down, fmt.Sprintf("down for %v: %s", since, trouble)
}
