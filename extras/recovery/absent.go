package recovery

import (
	"reflect"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
)

// After a large outage or a day of deployments, a thousand members can be absent, and each call misses them all. Once
// the recovery of such an instance is pending, a further miss changes only a number, until a Step writes it. So a call
// only counts itself, and the Step that writes a mark adds that count to it. The count cannot be dropped: behind a
// partition, the recovery may have run before the call.

// audiencesMax limits the kinds of calls that have an audience. One more replaces them all.
const audiencesMax = 64

// An audience has the members that calls of one kind can miss without a result. It is valid for one table.
type audience struct {
	kind     callKind
	selector instances.Selector
	table    *instances.Table

	rest []*protocol.Member // each call looks at these

	absent     []*absentee     // no call looks at these
	isFollowed map[string]bool // by their names; false if the mark has no effect
	wakeAt     time.Time       // from then on, a call needs a Step at once; zero: never
	calls      int
	lastCall   time.Time

	leftOut []string // the last argument of MakesUpFor
	checked int      // the number of its first names that are absentees with a follow-up
}

type callKind struct {
	method                 string
	isForAll, isRepeatable bool
}

// An absentee has no sidecar, and a pending recovery.
type absentee struct {
	instance *instances.Instance
	mark     *mark

	added   int  // the value of audience.calls up to which its mark has the calls
	mayKeep bool // see Machine.mayKeep
	isAway  bool // it is expected back, so its misses are not deferred
}

// audienceOf returns the audience of a call. It sets aside each member that has become an absentee.
func (m *Machine) audienceOf(now time.Time, c *Call, present *instances.Table) *audience {
	// A table that is older than the history can show an instance as absent that is back, and waits for its last miss.
	isCurrent := present.Roster == m.history.roster
	if len(m.marks) == 0 || c.IsCut || c.Selector.IDs != nil || m.isStopping || !isCurrent {
		return &audience{rest: present.Roster.Members}
	}
	a := m.findAudience(c, present)
	var isMeant func(*protocol.Member) bool // living members need neither
	var v *view
	a.rest = slices.DeleteFunc(a.rest, func(member *protocol.Member) bool {
		if member.TakesPart() || member.IsTarget(now) {
			return false
		}
		if v == nil {
			isMeant = m.meantBy(now, c, present)
			v = m.view(now, present)
		}
		i := present.Named(member.Entry.Name)
		return !isMeant(member) || v.isGoneForGood(i) || m.setAside(v, a, c, i)
	})
	return a
}

func (m *Machine) findAudience(c *Call, present *instances.Table) *audience {
	if len(m.audiences) > 0 && m.audiences[0].table != present {
		m.dropAudiences()
	}
	kind := callKind{method: c.Method, isForAll: c.AllApplications, isRepeatable: c.Request != nil}
	for _, a := range m.audiences {
		if a.kind == kind && reflect.DeepEqual(&a.selector, c.Selector) {
			return a
		}
	}
	if len(m.audiences) == audiencesMax {
		m.dropAudiences()
	}
	a := &audience{
		kind: kind, selector: *c.Selector, table: present, rest: slices.Clone(present.Roster.Members),
		isFollowed: map[string]bool{},
	}
	m.audiences = append(m.audiences, a)
	return a
}

// setAside makes an instance an absentee if its mark already has such a miss of this node, and reports whether it has.
func (m *Machine) setAside(v *view, a *audience, c *Call, i *instances.Instance) bool {
	missed, isCovered := m.markOf(v.now, v.table.Roster, i, c.Method, c.AllApplications)
	k := m.marks[missed.inState()]
	if !isCovered || k == nil || !k.covers(missed) {
		return false
	}
	if k.Callers[m.self.Name] == 0 && !k.coversOwn {
		return false
	}
	status := v.status(&mark{Mark: missed, instance: i})
	a.absent = append(a.absent, &absentee{
		instance: i, mark: k, added: a.calls, mayKeep: m.mayKeep(c, i), isAway: status == Away,
	})
	a.isFollowed[i.Name] = status != unaffected
	if status == Away {
		a.wakeAt = v.now
	}
	return true
}

// count notes that the absentees have missed a call.
func (m *Machine) count(now time.Time, a *audience) {
	a.calls++
	a.lastCall = now
	m.hasNews = m.hasNews || deadline.Due(now, a.wakeAt)
}

// addDueCounts adds the counted calls to the marks that a Step would write now. Any other one would only ask for fast
// steps until its next write, and each of these looks at all marks.
func (m *Machine) addDueCounts(now time.Time) {
	for _, a := range m.audiences {
		v := m.view(a.lastCall, a.table)
		a.wakeAt = time.Time{}
		for _, i := range a.absent {
			dueAt := deadline.Later(now, i.mark.writtenAt.Add(recountEvery))
			if d := m.debts[i.mark.Key]; i.mayKeep && (d == nil || !d.isDirty) {
				dueAt = now // for the hold
			}
			if i.isAway {
				a.wakeAt = deadline.Earliest(a.wakeAt, dueAt)
			}
			if dueAt.Equal(now) || !i.isAway {
				m.addCount(v, a, i)
			}
		}
	}
}

// addCounts adds the counted calls to the marks of all absentees.
func (m *Machine) addCounts() {
	for _, a := range m.audiences {
		v := m.view(a.lastCall, a.table)
		for _, i := range a.absent {
			m.addCount(v, a, i)
		}
	}
}

func (m *Machine) addCount(v *view, a *audience, i *absentee) {
	if i.added == a.calls {
		return
	}
	missed, _ := m.markOf(v.now, v.table.Roster, i.instance, a.kind.method, a.kind.isForAll)
	missed.Callers[m.self.Name] = a.calls - i.added
	i.added = a.calls
	if i.mayKeep && i.isAway {
		m.openDebt(v.now, missed) // its hold shares the miss sooner than the next write of the mark
	}
	m.addOrPostpone(v, missed)
}

// dropAudiences is called before anything that can end an absence or a pending recovery.
func (m *Machine) dropAudiences() {
	m.addCounts()
	m.audiences = nil
}

// MakesUpFor reports whether each of some instances gets a follow-up for a call. The caller must not change the list.
func (m *Machine) MakesUpFor(now time.Time, c *Call, present *instances.Table, leftOut []string) bool {
	if !m.Covers(now, present.Roster, c.Method) || !c.needsRecovery() {
		return false
	}
	a := m.audienceOf(now, c, present)
	if !slices.Equal(a.leftOut, leftOut) {
		a.leftOut = leftOut
		a.checked = 0
	}
	for a.checked < len(leftOut) && a.isFollowed[leftOut[a.checked]] {
		a.checked++
	}
	if a.checked == len(leftOut) {
		return true
	}
	followUps := m.FollowUps(now, c, present)
	lacksFollowUp := func(name string) bool { return !a.isFollowed[name] && followUps[name] == "" }
	return !slices.ContainsFunc(leftOut[a.checked:], lacksFollowUp)
}
