package recovery

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
)

const (
	// MarksMax limits the marks that a sidecar keeps. Further misses are reported as Overflow, and not recovered. Each
	// mark needs about a kilobyte.
	MarksMax = 8192
	// dropAfter is the time for which the mark of a deleted pod is only hidden. A list can lack a pod for a moment.
	dropAfter = 10 * time.Minute
	// failedEvery is the least time between two Failed of a mark.
	failedEvery = 30 * time.Second
)

// mark is a Mark with what this node knows about it.
type mark struct {
	Mark
	replica // see sharing.go
	turn    // see turns.go

	instance    *instances.Instance // as the last Step has seen it; nil if it is unknown
	status      Status
	statusAt    time.Time // when the status began
	startingAt  time.Time // when the instance was last seen starting
	lastMiss    time.Time // no missed call has begun later; zero: unknown
	recoveredAt time.Time // when this node learned of the end of the last recovery

	runsHere  bool // its instance is reachable, and this node is its executor
	coversOwn bool // it stands for a miss of this node too, which has therefore not added itself to Callers
	isShown   bool
	isNote    bool
	isDropped bool
	reported  Mark // as it was last reported; not open if this node reports nothing about it
	failedAt  time.Time
}

// Output is what the caller of Step has to do. The set is closed.
//
//sumtype:decl
type Output interface{ output() }

type (
	// Noticed reports the first miss of an instance.
	Noticed struct {
		Mark
		IsNote, IsKept bool // see Pending
	}
	// Failed reports that a recovery has failed, on whichever node.
	Failed struct{ Mark }
	// Recovered reports that it has succeeded.
	Recovered struct{ Mark }
	// Delivered reports that an instance has run all requests that were kept for it.
	Delivered struct{ Mark }
	// Dropped reports a mark whose instance no longer exists.
	Dropped struct{ Mark }
	// Overflow reports misses that got no mark because of MarksMax.
	Overflow struct{ Misses int }
	// Write asks for a write to the replicated state. Machine.Written must follow.
	Write struct {
		Input protocol.WriteShared
		IsNew bool // it has the first miss of this node, which a crash must not lose
	}
	// Recover asks for one call of Key.Recovery on a member, without a payload. Machine.Done must follow.
	Recover struct {
		Key
		Member          *protocol.Member
		AllApplications bool
		MissedAt        time.Time // no missed call has begun later
	}
	// Repeat asks for one call with a kept request on a member. Machine.Repeated must follow.
	Repeat struct {
		Key
		Member  *protocol.Member
		Request *Request
	}
)

func (Noticed) output()   {}
func (Failed) output()    {}
func (Recovered) output() {}
func (Dropped) output()   {}
func (Overflow) output()  {}
func (Write) output()     {}
func (Recover) output()   {}
func (Repeat) output()    {}
func (Delivered) output() {}

// A Machine follows the marks of the cluster for one node. It is not safe for concurrent use.
type Machine struct {
	self      protocol.PeerInfo
	timeoutOf func(m *protocol.Member, method string) time.Duration

	settings  settings
	history   history
	contact   contact
	called    map[string]Called // by method
	arrivals  map[Key]arrival
	firstCall time.Time // of this node, to a method with a recovery

	marks    map[string]*mark // by Key.inState
	order    []*mark          // the same, see sorted
	queue    queue
	overflow int

	audiences []*audience // all of one table

	debts        map[Key]*debt
	ownHolds     []*ownHold       // with the unused ones; about as many as there have been debts at once
	holds        map[string]*hold // of other processes, by their keys in the state
	hasSilence   bool             // false: no debt has one
	keptBytesMax int
	stats        Stats

	lastTable     *instances.Table // nil before the first Step
	marksPace     Pace             // see notePace
	watched       map[string]bool  // see watch
	hasNews       bool             // since the last Step, see dependsOn
	isBehind      bool             // see SetBehind
	isStopping    bool
	isHandingOver bool
}

// New returns a Machine without marks for a node. timeoutOf returns the timeout of a recovery on a member.
func New(self protocol.PeerInfo, timeoutOf func(m *protocol.Member, method string) time.Duration) *Machine {
	return &Machine{
		self: self, timeoutOf: timeoutOf, settings: settings{byMethod: map[string][]setting{}},
		history: history{byName: map[string]past{}}, called: map[string]Called{}, marks: map[string]*mark{},
		debts: map[Key]*debt{}, holds: map[string]*hold{}, keptBytesMax: KeptBytesMax,
		arrivals: map[Key]arrival{}, stats: Stats{Replaced: map[Reason]uint64{}}, watched: map[string]bool{},
		contact: newContact(),
	}
}

// behindMax limits each delay that SetBehind causes.
const behindMax = DeliverWithin

// SetBehind sets whether this node may be far behind the others: the cluster is overloaded, or the node has only the
// entries of its state file. It then delays the writes that time can make needless, see isHoldDue and adoptHolds.
func (m *Machine) SetBehind(isBehind bool) { m.isBehind = isBehind }

// add adds missed calls to the mark of their instance.
func (m *Machine) add(now time.Time, missed Mark) { m.addEarlier(now, missed, now) }

// addEarlier is like add, for calls of which the last one began at some time.
func (m *Machine) addEarlier(now time.Time, missed Mark, missedAt time.Time) {
	k := m.marks[missed.inState()]
	if k == nil && len(m.marks) >= MarksMax {
		m.overflow++
		return
	}
	if k == nil {
		k = &mark{Key: missed.Key}
		m.remember(k)
	}
	k.Mark = k.plus(missed)
	k.isDirty = true
	k.lastMiss = latest(k.lastMiss, missedAt)
	k.noteMiss(now)
	m.notePace(k)
}

func (m *Machine) remember(k *mark) {
	m.marks[k.inState()] = k
	m.order = append(m.order, k)
}

func (m *Machine) forget(k *mark) {
	delete(m.marks, k.inState())
	m.order = slices.DeleteFunc(m.order, func(other *mark) bool { return other == k })
}

// isMarked reports whether a recovery is pending.
func (m *Machine) isMarked(key Key) bool {
	k := m.marks[key.inState()]
	return k != nil && k.isOpen()
}

// Step compares the marks with the present instances. It begins the calls and the writes that are due.
func (m *Machine) Step(now time.Time, table *instances.Table) (out []Output) {
	m.MembersChanged(now, table.Roster, func() *instances.Table { return table })
	m.addDueCounts(now)
	if m.overflow > 0 {
		out = append(out, Overflow{m.overflow})
		m.overflow = 0
	}
	m.hasNews = false
	m.lastTable = table
	v := m.view(now, table)
	// These can add marks, which the same step writes.
	if m.isStopping {
		m.markAbsent(v)
	}
	debts := m.sortedDebts()
	for _, d := range debts {
		m.resume(v, d)
	}
	m.markArrivals(now)
	m.adoptHolds(v)
	for _, d := range debts {
		m.judgeDebt(v, d)
	}
	marks := m.sorted()
	for _, k := range marks {
		m.judge(v, k)
		out = append(out, m.report(v, k)...)
	}
	if m.isStopping {
		m.leaveOpen(v, marks)
		debts = m.sortedDebts()
	} else {
		out = append(out, m.begin(v, marks)...)
	}
	for _, k := range marks {
		if write, isDue := m.write(v, k); isDue {
			out = append(out, write)
		} else if k.isNeedless() {
			m.forget(k)
		}
	}
	for _, d := range debts {
		out = append(out, m.reportDebt(v, d)...)
		out = append(out, m.beginRepeats(v, d)...)
	}
	m.assignHolds(v, debts)
	m.watch()
	return slices.Concat(out, m.writeHolds(now), m.closeAdopted())
}

// judge finds the instance of a mark and its status, and closes a mark that is no longer needed under its key.
func (m *Machine) judge(v *view, k *mark) {
	if !k.isOpen() {
		k.status = notEvaluated
		k.coversOwn = false
		if k.hasSiblings() {
			k.instance = v.find(&k.Mark) // so that all nodes agree on the one that merges them
		}
		return
	}
	was := k.status
	wasDeferred := k.isDeferred()
	v.observe(k)
	k.runsHere = k.status == Reachable && m.executes(v, k)
	// Only a node that is older than the pod knows this. A write of its own would look like a further miss, which is
	// harmless only while no recovery can run.
	if isCold(k.instance) && !k.IsCold && k.Callers[m.self.Name] > 0 && (k.isDirty || k.status != Reachable) {
		k.IsCold = true
		k.isDirty = true
	}
	isRenamed := k.instance != nil && k.instance.Name != k.Instance
	switch {
	case k.isRunning():
	case k.status == deleted && was == unaffected && k.stored == nil:
		k.Mark = Mark{Key: k.Key}
		k.isDirty = false // no other node has heard of it
	case k.status == deleted && wasDeferred:
		k.Mark = k.storedMark
		k.isDirty = false // if a forgotten instance returns, it counts as a newcomer
	case isRenamed && (k.Callers[m.self.Name] > 0 || m.keeps(v, k)):
		// An instance that discovery knew only by its address has joined.
		named := k.Mark
		named.Instance = k.instance.Name
		m.add(v.now, named)
		k.close()
	case k.status == deleted && k.IsPod && v.hasPods && v.now.Sub(k.statusAt) >= dropAfter && m.keeps(v, k):
		// Only Kubernetes knows that an instance is gone for good. Other hidden marks expire.
		k.close()
	}
}

func (k *mark) close() {
	k.Mark = Mark{Key: k.Key, Recovered: k.Recovered}
	k.isDirty = true
}

// isNeedless reports whether the machine can forget a mark.
func (k *mark) isNeedless() bool {
	return !k.isOpen() && !k.isRunning() && k.stored == nil && !k.isDirty && !k.isWriting
}

// shows reports whether this node shows a mark to operators. The callers do that. If none of them lives, one member
// that stays does.
func (m *Machine) shows(v *view, k *mark) bool {
	if !k.isOpen() || !k.status.isPending() {
		return false
	}
	if k.Callers[m.self.Name] > 0 || k.coversOwn {
		return true
	}
	return !m.isStopping && !m.hasLivingCaller(v, k) && m.keeps(v, k)
}

// report returns what has happened to a mark since the last Step.
func (m *Machine) report(v *view, k *mark) (out []Output) {
	before := k.reported
	switch {
	case !before.isOpen():
	case k.wasRecoveredSince(before):
		out = append(out, Recovered{before})
		k.reported = Mark{}
	case !k.isOpen(): // it has moved to the name of its instance
		k.reported = Mark{}
	case k.status == deleted:
		out = append(out, Dropped{before})
		k.reported = Mark{}
	default:
		if k.Failures > before.Failures && v.now.Sub(k.failedAt) >= failedEvery && !v.isNote(k) {
			out = append(out, Failed{k.Mark})
			k.failedAt = v.now
		}
		k.reported = k.Mark
	}
	k.isShown = m.shows(v, k)
	k.isNote = k.isShown && v.isNote(k)
	k.isDropped = k.isShown && v.isDropped(k)
	if k.isShown && !k.reported.isOpen() {
		out = append(out, Noticed{Mark: k.Mark, IsNote: k.isNote})
		k.reported = k.Mark
	}
	return out
}

// Pending is a mark or a debt that concerns an operator.
type Pending struct {
	Mark
	Status    Status
	IsNote    bool // it is a normal part of a deployment or a scale-in
	IsKept    bool // it counts requests that this node will repeat, and no recovery is due for them
	IsDropped bool // by a complete list, so the mark matters only if the instance returns
}

// Pending returns the marks that this node shows, the oldest one first, and then its debts. The last Step has judged
// them.
func (m *Machine) Pending() (list []Pending) {
	m.addCounts() // so that the numbers are current
	for _, k := range m.sorted() {
		if k.isShown && k.isOpen() {
			shown := k.Mark
			if d := m.debts[k.Key]; d != nil {
				shown = shown.plus(d.postponed.Mark)
			}
			list = append(list, Pending{Mark: shown, Status: k.status, IsNote: k.isNote, IsDropped: k.isDropped})
		}
	}
	for _, d := range m.sortedDebts() {
		if d.isShown && d.owed() > 0 {
			list = append(list, Pending{
				Mark: m.asMark(d), Status: d.status, IsNote: d.isNote, IsDropped: d.isDropped, IsKept: true,
			})
		}
	}
	return list
}

// sorted returns the marks in the order of their turns, which is the same on all nodes.
func (m *Machine) sorted() []*mark {
	// Few marks move between two calls, so this is mostly a single pass.
	slices.SortFunc(m.order, func(a, b *mark) int {
		if byAge := a.Since.Compare(b.Since); byAge != 0 {
			return byAge
		}
		return a.compare(b.Key)
	})
	return slices.Clone(m.order)
}
