package recovery

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/api"
	"github.com/starlingmesh/starling/internal/api/instances"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// lateMax is how long before the start of its sidecar an application is assumed to have served.
const lateMax = time.Minute

// A Call is a call that was meant for every instance that its selector matches.
type Call struct {
	Method          string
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
}

// Called describes the recent calls of this node to a method with a recovery.
type Called struct {
	Method   string    `json:"method"`
	At       time.Time `json:"at"` // the end of the last one
	IsForAll bool      `json:"all,omitempty"`
	IsUnsent bool      `json:"unsent,omitempty"` // see Machine.Refused

	selector *instances.Selector // nil if they differ
	unless   string              // see Machine.Refused; empty if they differ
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
	var request *kept // the debts share it
	for _, i := range slices.Concat(m.missedBy(now, c, present), m.ranTooEarly(now, c, present)) {
		missed, isCovered := m.markOf(now, present.Roster, i, c.Method, c.AllApplications)
		if !isCovered {
			continue
		}
		d := m.debtFor(v, c, i, missed)
		if d == nil {
			m.add(now, missed)
			continue
		}
		if request == nil {
			request = newKept(now, c.Request)
		}
		m.keep(now, d, request, missed)
	}
}

// FollowUps returns what CallEnded would do about each instance that has missed a call, as NodeVerdict.follow_up.
func (m *Machine) FollowUps(now time.Time, c *Call, present *instances.Table) map[string]string {
	if !m.Covers(now, present.Roster, c.Method) || !c.needsRecovery() {
		return nil
	}
	followUps := map[string]string{}
	v := m.view(now, present)
	for _, i := range m.missedBy(now, c, present) {
		missed, isCovered := m.markOf(now, present.Roster, i, c.Method, c.AllApplications)
		standing := v.standing(&mark{Mark: missed, instance: i})
		switch {
		case !isCovered || standing == unconcerned:
		case m.mayKeep(c, i) && (standing == Reachable || !m.isMarked(missed.Key)):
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
	for _, i := range m.missedBy(now, c, present) {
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

// missedBy returns the present instances that have not run a call, or may not have, sorted by their names in the call.
func (m *Machine) missedBy(now time.Time, c *Call, present *instances.Table) (list []*instances.Instance) {
	hasResult := make(map[string]bool, len(c.Results))
	missed := map[string]*instances.Instance{}
	for _, r := range c.Results {
		hasResult[r.Name] = true
		if i := cmp.Or(c.Table.Named(r.Name), present.Named(r.Name)); i != nil && !r.Executed && !r.IsRefused {
			missed[r.Name] = i
		}
	}
	for _, i := range m.leftOut(now, c, present, hasResult) {
		missed[i.Name] = i
	}
	if len(missed) == 0 {
		return nil
	}
	v := m.view(now, present)
	for _, name := range slices.Sorted(maps.Keys(missed)) {
		if i := v.current(missed[name]); !v.isDeleted(i, !m.history.byName[name].isOutside) {
			list = append(list, i)
		}
	}
	return list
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
		Key: Key{Instance: i.Name, Recovery: recovery}, IsPod: isPod(i) || (i.Member != nil && terminates(i.Member)),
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
	now time.Time, c *Call, present *instances.Table, hasResult map[string]bool,
) (list []*instances.Instance) {
	if c.IsCut {
		list = slices.DeleteFunc(c.Table.Select(now, c.Selector), func(i *instances.Instance) bool {
			return hasResult[i.Name]
		})
	}
	if c.Selector.IDs != nil {
		return list // each one that the caller has named has a result
	}
	var matches func(*instances.Instance) bool // a healthy cluster does not need it
	for _, member := range present.Roster.Members {
		i := present.Named(member.Entry.Name)
		if hasResult[i.Name] || i.Member != member || member.Unconfirmed {
			continue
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
		isSelected := func(e *protocol.Entry) bool {
			then, was := *i, *member
			then.Member, was.Entry = &was, e
			return serves(e, c.Method) && matches(&then)
		}
		if slices.ContainsFunc(entries, isSelected) {
			list = append(list, i)
		}
	}
	return list
}

func (m *Machine) noteCall(now time.Time, c *Call, roster *protocol.Roster) {
	if m.firstCall.IsZero() {
		m.firstCall = now
	}
	if c.Selector.IDs != nil {
		return // it was not meant for a newcomer
	}
	if _, isKnown := m.called[c.Method]; !isKnown {
		maps.DeleteFunc(m.called, func(_ string, c Called) bool { return !c.IsUnsent && !m.Covers(now, roster, c.Method) })
	}
	called := m.calledAgain(now, c.Method, "", c.Selector)
	called.IsUnsent = false // this call has marked each listed instance that is missing
	called.IsForAll = called.IsForAll || c.AllApplications
	m.called[c.Method] = called
}

// calledAgain returns the recent calls of a method with a further one.
func (m *Machine) calledAgain(now time.Time, method, unless string, selector *instances.Selector) Called {
	called, isKnown := m.called[method]
	if !isKnown {
		called.selector = new(*selector) // a copy, which does not keep the call in memory
		called.unless = unless
	}
	if !reflect.DeepEqual(called.selector, selector) {
		called.selector = nil
	}
	if called.unless != unless {
		called.unless = ""
	}
	called.Method = method
	called.At = now
	return called
}

// Refused notes a request that was not sent, because no known member served its method. Each selected member that
// turns out to serve it has missed it. If a member has a route for unless, which can be empty, the request was for that
// method instead.
func (m *Machine) Refused(
	now time.Time, method, unless string, selector *instances.Selector, present *instances.Table,
) {
	m.MembersChanged(now, present.Roster, func() *instances.Table { return present })
	called := m.calledAgain(now, method, unless, selector)
	called.IsUnsent = true
	m.called[method] = called
	// Callers choose these names. The method of a purger stays, because it comes again.
	unsent := slices.Collect(maps.Values(m.called)) // any order: only the oldest one matters
	unsent = slices.DeleteFunc(unsent, func(c Called) bool { return !c.IsUnsent })
	if len(unsent) > namesMax {
		byAge := func(a, b Called) int { return cmp.Or(a.At.Compare(b.At), cmp.Compare(a.Method, b.Method)) }
		delete(m.called, slices.MinFunc(unsent, byAge).Method)
	}
	if hasRoute(present.Roster, unless) {
		return
	}
	matches := present.Matcher(now, selector)
	for _, member := range present.Roster.Members {
		i := present.Named(member.Entry.Name)
		if member.TakesPart() && serves(member.Entry, method) && matches(i) { // it has joined since the refusal
			m.miss(now, present.Roster, i, method, false)
		}
	}
}

// markNewcomer marks a member that begins to serve a method, or is back after it was forgotten. No call has known of
// it, so it may have missed each one since its application started.
func (m *Machine) markNewcomer(now time.Time, member *protocol.Member, isBack bool, table func() *instances.Table) {
	e := member.Entry
	servesSince := startOf(e)
	if servesSince.After(now) { // its clock is ahead
		servesSince = now
	}
	for _, method := range slices.Sorted(maps.Keys(m.called)) {
		called := m.called[method]
		isNew := isBack || !m.history.hasServed(now, e.Name, method)
		isLate := servesSince.Sub(called.At) > lateMax
		if !isNew || !serves(e, method) || (isLate && !called.IsUnsent) || hasRoute(m.history.roster, called.unless) {
			continue
		}
		present := table()
		i := present.Named(e.Name)
		// A call that is sent marks a listed address, however late its sidecar comes. So must one that was refused.
		if i == nil || (isLate && (!i.IsListed() || i.Record.Since.After(called.At))) {
			continue
		}
		if called.selector == nil || present.Matcher(now, called.selector)(i) {
			m.miss(now, present.Roster, i, method, called.IsForAll)
		}
	}
}
