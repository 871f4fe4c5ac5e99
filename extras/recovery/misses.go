package recovery

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/instances"
)

// A Call is a call that was meant for every instance that its selector matches.
type Call struct {
	Method          string
	Began           time.Time
	Table           *instances.Table // at its start
	Selector        *instances.Selector
	AllApplications bool
	IsRolling       bool
	IsCut           bool // it has not ended, so that results are missing
	Results         []Result
	Request         *Request // nil if the call must not be repeated
}

// A Result is the result of an instance, or of one of its applications.
type Result struct {
	Name      string
	Executed  bool // certainly, also if the application has returned an error
	IsRefused bool // the instance does not accept such a request, so that nothing is missing there
	// IsAgainst means that a rolling call has failed on an instance that was not away, or has skipped one.
	IsAgainst bool

	HasSucceeded     bool
	IsUnavailable    bool // the application has responded that it cannot serve requests at the moment
	HasTimedOut      bool // after the whole usual timeout
	HasPartlyReplied bool // some of the workers for which it stands have replied
}

// CallEnded marks the instances that have missed a call. present has the instances now.
func (m *Machine) CallEnded(now time.Time, c *Call, present *instances.Table) {
	// A member that is new in this table has missed at most the earlier calls.
	m.MembersChanged(now, present.Roster, func() *instances.Table { return present })
	if !m.Covers(now, present.Roster, c.Method) || !c.needsRecovery() {
		return
	}
	m.noteCall(now, c, present.Roster)
	v := m.view(now, present)
	a := m.audienceOf(now, c, present)
	m.count(now, a)
	var request *kept // the debts share it
	for _, i := range slices.Concat(m.missedBy(now, c, present, a), m.ranTooEarly(now, c, present)) {
		missed, isCovered := m.markOf(now, present.Roster, i, c.Method, c.AllApplications)
		if !isCovered {
			continue
		}
		d := m.debtFor(v, c, i, missed)
		if d == nil {
			m.addOrPostpone(v, missed)
			continue
		}
		if request == nil {
			request = newKept(now, c.Request)
		}
		m.keep(now, d, request, missed)
	}
	m.noteSilence(c)
}

// FollowUps returns what CallEnded would do about each instance that has missed a call, as NodeVerdict.follow_up.
// It omits the absentees that have no result.
func (m *Machine) FollowUps(now time.Time, c *Call, present *instances.Table) map[string]string {
	if !m.Covers(now, present.Roster, c.Method) || !c.needsRecovery() {
		return nil
	}
	followUps := map[string]string{}
	v := m.view(now, present)
	a := m.audienceOf(now, c, present)
	for _, r := range c.Results {
		if a.isFollowed[r.Name] {
			followUps[r.Name] = api.FollowUpRecovery
		}
	}
	for _, i := range m.missedBy(now, c, present, a) {
		missed, isCovered := m.markOf(now, present.Roster, i, c.Method, c.AllApplications)
		status := v.status(&mark{Mark: missed, instance: i})
		switch {
		case !isCovered || status == unaffected:
		case m.mayKeep(c, i) && (status == Reachable || !m.isMarked(missed.Key)):
			followUps[i.Name] = api.FollowUpRepetition
		default:
			followUps[i.Name] = api.FollowUpRecovery
		}
	}
	return followUps
}

// CallIsSlow takes a call that is still open, with its results so far. If this node is lost now, the instances that may
// have missed it are recovered. That holds only for those with repetitions: a mark for each slow call would flush a
// slow cache all the time. SlowCallEnded must follow, after CallEnded.
func (m *Machine) CallIsSlow(now time.Time, ref uint64, c *Call, present *instances.Table) {
	m.MembersChanged(now, present.Roster, func() *instances.Table { return present })
	v := m.view(now, present)
	for _, i := range m.missedBy(now, c, present, m.audienceOf(now, c, present)) {
		missed, isCovered := m.markOf(now, present.Roster, i, c.Method, c.AllApplications)
		if !isCovered {
			continue
		}
		if d := m.debtFor(v, c, i, missed); d != nil {
			d.slow[ref] = true
		}
	}
}

// SlowCallEnded ends CallIsSlow.
func (m *Machine) SlowCallEnded(now time.Time, ref uint64) {
	for _, d := range m.debts { // any order: they are independent
		if d.slow[ref] {
			delete(d.slow, ref)
			d.newsAt = now
		}
	}
}

// isForEndedProcess reports whether a call has selected an instance by the ID of a process that cannot return.
func (c *Call) isForEndedProcess(name string, present *protocol.Roster) bool {
	selected := c.Selector.Processes[name]
	if selected == nil {
		return false
	}
	process := cmp.Or(present.Get(selected.Entry.ID), selected)
	return process.Status == protocol.StatusLeft || process.HasExited || process.Superseded
}

// missedBy returns the present instances that have not run a call, or may not have, sorted by their names in the call.
// It omits the absentees.
func (m *Machine) missedBy(now time.Time, c *Call, present *instances.Table, a *audience) (list []*instances.Instance) {
	hasResult := make(map[string]bool, len(c.Results))
	missed := map[string]*instances.Instance{}
	for _, r := range c.Results {
		hasResult[r.Name] = true
		if _, isAbsentee := a.isFollowed[r.Name]; isAbsentee {
			continue
		}
		if i := cmp.Or(c.Table.Named(r.Name), present.Named(r.Name)); i != nil && c.hasMissed(i, r) {
			missed[r.Name] = i
		}
	}
	for _, i := range m.leftOut(now, c, present, a.rest, hasResult) {
		missed[i.Name] = i
	}
	// A repetition would run on the successor, which a call by node ID has not selected.
	maps.DeleteFunc(missed, func(_ string, i *instances.Instance) bool {
		return c.isForEndedProcess(i.Name, present.Roster) && m.mayKeep(c, i)
	})
	if len(missed) == 0 {
		return nil
	}
	v := m.view(now, present)
	for _, name := range slices.Sorted(maps.Keys(missed)) {
		if i := v.current(missed[name]); !v.isGoneForGood(i) {
			list = append(list, i)
		}
	}
	return list
}

// hasMissed reports whether a result shows that its instance lacks the effect of the call, or may lack it.
func (c *Call) hasMissed(i *instances.Instance, r Result) bool {
	if !r.IsUnavailable {
		return !r.Executed && !r.IsRefused
	}
	// If the request fails everywhere, it is at fault. Its repetitions would fail too, and end in a flush of all caches.
	return c.hasSucceededSomewhere() && c.Request != nil && i.Member != nil && Repeats(i.Member.Entry, c.Method)
}

func (c *Call) hasSucceededSomewhere() bool {
	return slices.ContainsFunc(c.Results, func(r Result) bool { return r.HasSucceeded })
}

// needsRecovery reports whether the absent instances should have run the call.
func (c *Call) needsRecovery() bool {
	hasRun := slices.ContainsFunc(c.Results, func(r Result) bool { return r.Executed })
	if c.IsRolling {
		// Batches exist to keep a wrong change from the other instances, which their recovery could apply.
		return hasRun && !c.IsCut && !slices.ContainsFunc(c.Results, func(r Result) bool { return r.IsAgainst })
	}
	// If all others have refused it, the absent instances would have done so too.
	return hasRun || !slices.ContainsFunc(c.Results, func(r Result) bool { return r.IsRefused })
}

// Missed marks the own instance, which has missed a request whose caller cannot know that.
func (m *Machine) Missed(now time.Time, method string, isForAll bool, present *instances.Table) {
	if i := present.Named(m.self.Name); i != nil {
		m.miss(now, present.Roster, i, method, isForAll)
	}
}

// miss adds a call to the mark of an instance, if its method has a recovery there.
func (m *Machine) miss(now time.Time, roster *protocol.Roster, i *instances.Instance, method string, isForAll bool) {
	if missed, isCovered := m.markOf(now, roster, i, method, isForAll); isCovered {
		m.add(now, missed)
	}
}

// markOf returns the mark for one missed call, and whether its method has a recovery on the instance.
func (m *Machine) markOf(
	now time.Time, roster *protocol.Roster, i *instances.Instance, method string, isForAll bool,
) (missed Mark, isCovered bool) {
	recovery := recoveryOf(now, m.settings.of(roster, method), i.Name)
	missed = Mark{
		Instance: i.Name, Recovery: recovery, IsPod: isPod(i) || (i.Member != nil && terminates(i.Member)),
		Callers: map[string]int{m.self.Name: 1}, Methods: []string{method}, IsForAll: isForAll,
		Since: now.Round(0), // without the monotonic clock, so that all nodes sort the marks alike
	}
	if i.Member == nil {
		missed.Address = i.Address()
	}
	return missed, recovery != ""
}

// leftOut returns the instances without a result that the call would have selected if nothing had stopped or started.
func (m *Machine) leftOut(
	now time.Time, c *Call, present *instances.Table, members []*protocol.Member, hasResult map[string]bool,
) (list []*instances.Instance) {
	if c.IsCut {
		list = slices.DeleteFunc(c.Table.Select(now, c.Selector), func(i *instances.Instance) bool {
			return hasResult[i.Name]
		})
	}
	if c.Selector.IDs != nil {
		return list // each one that the caller has named has a result
	}
	isMeant := m.meantBy(now, c, present)
	for _, member := range members {
		if !hasResult[member.Entry.Name] && isMeant(member) {
			list = append(list, present.Named(member.Entry.Name))
		}
	}
	return list
}

// meantBy returns a function that reports whether a call was for a member, by its present or its recent methods.
func (m *Machine) meantBy(now time.Time, c *Call, present *instances.Table) func(*protocol.Member) bool {
	var matches func(*instances.Instance) bool // a healthy cluster does not need it
	return func(member *protocol.Member) bool {
		i := present.Named(member.Entry.Name)
		if i.Member != member || member.Unconfirmed {
			return false
		}
		if matches == nil {
			matches = present.Matcher(now, c.Selector)
		}
		entries := m.history.entries(now, member)
		if len(entries) == 1 && !member.TakesPart() && len(member.Entry.Handlers) == 0 {
			// Its methods can have ended before this node knew it. The mark has no effect until it serves this one.
			guess := *member.Entry
			guess.Handlers = []string{c.Method}
			entries = append(entries, &guess)
		}
		return slices.ContainsFunc(entries, func(e *protocol.Entry) bool {
			then, was := *i, *member
			then.Member, was.Entry = &was, e
			return serves(e, c.Method) && matches(&then)
		})
	}
}
