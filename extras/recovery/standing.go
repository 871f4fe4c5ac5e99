package recovery

import (
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
)

// Standing is what a mark waits for.
type Standing uint8

// The standings.
const (
	unjudged    Standing = iota // no Step has seen the mark since it was opened
	unconcerned                 // the instance is not known to serve a method that it has missed
	deleted                     // this node does not know it, or Kubernetes has deleted its pod

	Reachable // the mark waits for its turn, or for the reply
	Away      // the instance is no living member, or accepts no calls
	Unserved  // it does not serve the recovery
	Removed   // it has probably been removed on purpose, or its methods have
)

func (s Standing) isPending() bool { return s >= Reachable }

const (
	// removedAfter is the time after which a member that has left, and that no source lists, counts as removed.
	removedAfter = 30 * time.Second
	// startTime is the time for which a new sidecar counts as starting, if no platform reports that.
	startTime = time.Minute
	// firstTurnTime is the time that an instance needs for its recovery after it has started.
	firstTurnTime = 15 * time.Second
)

// view judges the instances of one table.
type view struct {
	now       time.Time
	table     *instances.Table
	history   *history
	firstCall time.Time
	hasPods   bool
	byAddress map[string]*instances.Instance // nil until find needs it
}

func (m *Machine) view(now time.Time, table *instances.Table) *view {
	return &view{now: now, table: table, history: &m.history, firstCall: m.firstCall, hasPods: table.HasPods()}
}

// current returns an instance of an earlier table as it is now, or nil.
func (v *view) current(old *instances.Instance) *instances.Instance {
	if old.Member != nil {
		return v.table.Named(old.Name)
	}
	return v.table.Current(old)
}

// find returns the instance of a mark, or nil. It has another name if it was no member then, and has joined since.
func (v *view) find(m *Mark) *instances.Instance {
	address := m.Address
	if address == "" && strings.Contains(m.Instance, ":") {
		address = m.Instance // a hold has only the name, which is the address until the instance joins
	}
	if i := v.table.Named(m.Instance); i != nil || address == "" {
		return i
	}
	if i := v.table.OfHost(address); i != nil {
		return i
	}
	if v.byAddress == nil {
		v.byAddress = map[string]*instances.Instance{}
		for _, member := range v.table.Roster.Members {
			v.addAddresses(v.table.Named(member.Entry.Name))
		}
	}
	return v.byAddress[address]
}

func (v *view) addAddresses(i *instances.Instance) {
	addresses := i.Member.Entry.Addrs
	if i.Record != nil {
		addresses = slices.Concat(addresses, i.Record.Addrs)
	}
	for _, address := range addresses {
		if v.byAddress[address] == nil || i.Member.TakesPart() {
			v.byAddress[address] = i
		}
	}
}

// observe finds the instance of a mark and its standing.
func (v *view) observe(k *mark) {
	was := k.standing
	k.instance = v.find(&k.Mark)
	k.standing = v.standing(k)
	if k.standing != was {
		k.standingAt = v.now
	}
	if v.isStarting(k) {
		k.startingAt = v.now
	}
}

func (v *view) standing(k *mark) Standing {
	i := k.instance
	if v.isDeleted(i, k.IsPod) {
		return deleted
	}
	if i.Member == nil {
		return Away
	}
	m := i.Member
	servesMissed := func(e *protocol.Entry) bool {
		return slices.ContainsFunc(k.Methods, func(method string) bool { return serves(e, method) })
	}
	switch {
	case !slices.ContainsFunc(v.history.entries(v.now, m), servesMissed):
		return unconcerned // such as a gateway, or another service
	case v.isRemoved(i):
		return Removed
	case m.Status != protocol.StatusAlive || !m.TakesPart() || (m.Entry.Draining && !terminates(m)):
		return Away
	case serves(m.Entry, k.Recovery):
		return Reachable
	case servesMissed(m.Entry):
		return Unserved
	default:
		return Removed
	}
}

// isDeleted reports whether an instance, which can be nil, will not return with its cache. Only Kubernetes knows that:
// other sources also withdraw an instance that is merely unhealthy.
func (v *view) isDeleted(i *instances.Instance, wasPod bool) bool {
	switch {
	case i == nil:
		return true
	case i.Member == nil:
		return !i.IsListed()
	case i.Member.TakesPart(), i.Record != nil && !i.Record.Withdrawn:
		return false
	default: // discovery forgets a deleted pod sooner than the member list does
		return isPod(i) || (v.hasPods && wasPod)
	}
}

// isGoneForGood is isDeleted for an instance without a mark.
func (v *view) isGoneForGood(i *instances.Instance) bool {
	return i == nil || v.isDeleted(i, !v.history.byName[i.Name].isOutside)
}

// isRemoved reports whether a member has probably ended in a scale-in.
func (v *view) isRemoved(i *instances.Instance) bool {
	m := i.Member
	if m.TakesPart() || i.IsListed() {
		return false
	}
	if i.Record != nil && i.Record.Withdrawn {
		return true
	}
	// A sidecar that knows how to announce its return would have done so if its application had been running.
	staysAway := inGroup(m.Entry, ExecutorGroup) && protocol.ConditionOf(m).Return != protocol.ReturnForRecovery
	return m.Status == protocol.StatusLeft && (staysAway || v.now.Sub(m.Since) > removedAfter)
}

// isStarting reports whether the instance of a mark does not serve users yet, or has only just begun.
func (v *view) isStarting(k *mark) bool {
	i := k.instance
	switch {
	case i == nil:
		return false
	case i.Record != nil && i.Record.State != "":
		return i.Record.State == instances.Starting
	case i.Member == nil || !i.Member.TakesPart():
		return false
	case v.history.byName[i.Name].followsCrash: // its application can have served users all the time
		return false
	default:
		// In a cluster that starts as a whole, an instance that misses a call is more likely to be broken.
		started := startOf(i.Member.Entry)
		isLater := started.After(k.Since) || (!v.firstCall.IsZero() && started.After(v.firstCall))
		return isLater && v.now.Sub(started) < startTime
	}
}

// isNote reports whether a pending mark is a normal part of a deployment or a scale-in.
func (v *view) isNote(k *mark) bool {
	i := k.instance
	if i == nil || k.standing == Unserved {
		return false
	}
	isTerminating := (i.Record != nil && i.Record.State == instances.Terminating) ||
		(i.Member != nil && terminates(i.Member))
	isStarting := v.now.Sub(k.startingAt) < firstTurnTime
	return k.standing == Removed || isTerminating || isStarting
}

// isDropped reports whether an instance has ended, and a complete list no longer has it.
func (v *view) isDropped(k *mark) bool {
	list := v.table.List
	return k.standing == Removed && !k.instance.IsLiving(v.now) && len(list.Records) > 0 && list.Failing == ""
}

func isCold(i *instances.Instance) bool { return i != nil && i.Record != nil && i.Record.IsCold }

func isNotReady(i *instances.Instance) bool {
	return i != nil && i.Record != nil && i.Record.State == instances.Starting
}

func isPod(i *instances.Instance) bool { return i.Record != nil && i.Record.Pod != "" }

func terminates(m *protocol.Member) bool {
	return protocol.ConditionOf(m).Order == protocol.OrderTerminate
}

func startOf(e *protocol.Entry) time.Time { return time.UnixMilli(int64(e.Started)) }
