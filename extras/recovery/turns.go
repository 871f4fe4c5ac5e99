package recovery

import (
	"cmp"
	"slices"
	"time"
)

const (
	// RepeatAfter is the least time between a recovery of an instance and its next one. A cache is slow after a flush,
	// so with a shorter time, timeouts and flushes could cause each other.
	RepeatAfter = 30 * time.Second
	// A recovery begins after quietFor without a new miss, or after quietMax. A miss that arrives during a recovery
	// needs another one.
	quietFor = 1500 * time.Millisecond
	quietMax = 10 * time.Second
	// After a failure that may have reached the application, a mark waits for retryMin, and twice as long after each
	// further one, up to retryMax. Other failures cost the application nothing, and always wait for retryMin.
	retryMin = time.Second
	retryMax = 30 * time.Second
	// pauseMax is the time between two recoveries in the cluster, in which a cache can fill again. With many marks,
	// they share pausesMax.
	pauseMax  = 2 * time.Second
	pausesMax = 20 * time.Second
	// takeOverAfter is the time beyond its timeout after which another node executes a mark whose turn has come. The
	// first one can lack the mark because its memory is full.
	takeOverAfter = time.Minute
	// deniedMax limits the nodes that try a recovery which api.rules denies, before that counts as a failure.
	deniedMax = 16
)

// turn is the progress of the recovery of a mark.
type turn struct {
	missedAt     time.Time     // when this node last learned of a miss
	waitingSince time.Time     // for quiet; zero while it cannot be recovered
	isOverdue    bool          // see takeOverAfter
	startsIn     time.Duration // the least time from the last Step until its turn

	// These are set only on the node that executes it.
	covered  Mark      // what the running recovery makes up for; not open if none runs
	began    time.Time // of that recovery
	hasGrown bool      // by a miss since then
	triedAt  time.Time // the end of the last failure
	backoff  time.Duration
	retryIn  time.Duration

	wasClosed     bool // that failure has not reached the application
	hasJustFailed bool // since the last Step
}

func (t *turn) isRunning() bool { return t.covered.isOpen() }

func (t *turn) noteChange(now time.Time) {
	t.missedAt = now
	t.hasGrown = true
}

func (t *turn) noteMiss(now time.Time) {
	t.noteChange(now)
	// The instance is still unwell, and a long backoff would delay its recovery when it responds again.
	t.retryIn = min(t.retryIn, quietMax)
}

// queue is the pace of the cluster. Its marks are those that are ready, and have not failed yet.
type queue struct {
	head      Key
	headSince time.Time
	crowd     int       // the most marks that it has had since it was empty
	nextAt    time.Time // the end of the pause after a recovery
}

func (q *queue) pause() time.Duration { return min(pauseMax, pausesMax/time.Duration(max(q.crowd, 1))) }

func (q *queue) recovered(now time.Time) { q.nextAt = now.Add(q.pause()) }

// begin returns the recoveries that this node has to begin now. A mark that has failed leaves the queue, so that it
// blocks no other. A cold pod needs no turn, because its cache is empty anyway.
func (m *Machine) begin(v *view, marks []*mark) (out []Output) {
	var queued, due []*mark
	holdsBack := func(reload *mark) bool { return m.holdsBack(v, reload) }
	for _, k := range marks {
		switch {
		case !k.isReady(v.now):
		case slices.ContainsFunc(m.reloadsBefore(v, k.Key), holdsBack):
		case k.Failures == 0 && !k.isOverdue && !k.IsCold:
			queued = append(queued, k)
		default:
			due = append(due, k)
		}
	}
	for _, k := range marks {
		k.hasJustFailed = false
		k.startsIn = k.restFor(v.now)
	}
	if head := m.advance(v.now, queued); head != nil {
		due = append(due, head)
	}
	for _, k := range due {
		if k.isRunning() || v.now.Sub(k.triedAt) < k.retryIn || !m.executes(v, k) {
			continue
		}
		m.overtake(v, k.Key)
		k.covered = k.Mark
		k.began = v.now
		k.hasGrown = false
		k.reported = k.Mark // so the log of the instance has the reason for the call
		out = append(out, Recover{
			Key: k.Key, Member: k.instance.Member, AllApplications: k.IsForAll, MissedAt: cmp.Or(k.lastMiss, v.now),
		})
	}
	return out
}

// AwaitsOwn reports whether this node's instance has an open mark for a recovery.
func (m *Machine) AwaitsOwn(recovery string) bool {
	k := m.marks[Key{Instance: m.self.Name, Recovery: recovery}.inState()]
	return k != nil && k.isOpen()
}

// restFor returns what is left of RepeatAfter.
func (k *mark) restFor(now time.Time) time.Duration {
	if k.status != Reachable || k.Recovered.IsZero() {
		return 0
	}
	if k.IsCold && k.Recovered.Before(startOf(k.instance.Member.Entry)) {
		return 0 // that was an earlier pod with this name
	}
	// Another clock has set Recovered. The absolute value limits the wait if that one is wrong.
	return max(0, RepeatAfter-now.Sub(k.Recovered).Abs())
}

// isReady reports whether a mark waits only for its turn.
func (k *mark) isReady(now time.Time) bool {
	if !k.isOpen() || k.status != Reachable || k.instance.Name != k.Instance || k.restFor(now) > 0 {
		k.waitingSince = time.Time{}
		k.isOverdue = false
		k.retryIn = 0 // its return is a reason to try again
		return false
	}
	if k.waitingSince.IsZero() {
		k.waitingSince = now
	}
	// The callers write their last misses when they see that the instance is back.
	isQuiet := now.Sub(k.missedAt) >= quietFor && now.Sub(k.statusAt) >= quietFor
	return k.isRunning() || isQuiet || now.Sub(k.waitingSince) >= quietMax
}

// advance returns the mark of the queue whose turn has come, or nil.
func (m *Machine) advance(now time.Time, queued []*mark) *mark {
	q := &m.queue
	if len(queued) == 0 {
		*q = queue{nextAt: q.nextAt}
		return nil
	}
	q.crowd = max(q.crowd, len(queued))
	for ahead, k := range queued {
		k.startsIn = time.Duration(ahead) * q.pause()
	}
	head := queued[0]
	if head.Key != q.head {
		q.head = head.Key
		q.headSince = now
	}
	head.isOverdue = now.Sub(q.headSince) > takeOverAfter+m.timeoutOf(head.instance.Member, head.Recovery)
	if now.Before(q.nextAt) {
		return nil
	}
	return head
}

// sharedCallers returns the callers of a mark from which all nodes derive the same executor.
func (k *mark) sharedCallers() map[string]int {
	if k.isDeferred() {
		return k.storedMark.Callers
	}
	return k.Callers
}

// livingCallers returns the sorted names of the callers of a mark that can execute it.
func (m *Machine) livingCallers(v *view, k *mark) (names []string) {
	for name := range k.sharedCallers() { // any order: the result is sorted
		if m.canExecute(v, name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (m *Machine) hasLivingCaller(v *view, k *mark) bool {
	for name := range k.sharedCallers() { // any order: one is enough
		if m.canExecute(v, name) {
			return true
		}
	}
	return false
}

func (m *Machine) canExecute(v *view, name string) bool {
	_, found := slices.BinarySearch(m.settings.executors(v.table.Roster), name)
	return found || name == m.self.Name
}

// executors returns the first two nodes that can execute a mark. The own sidecar of the instance is first, because no
// partition separates them. The callers follow, because api.rules can allow the call only to them.
func (m *Machine) executors(v *view, k *mark) (names []string) {
	var own []string
	if k.instance != nil && m.canExecute(v, k.instance.Name) {
		own = []string{k.instance.Name}
	}
	for _, list := range [][]string{own, m.livingCallers(v, k), m.settings.executors(v.table.Roster), {m.self.Name}} {
		for _, name := range list {
			if !slices.Contains(k.Denied, name) && !slices.Contains(names, name) {
				names = append(names, name)
			}
			if len(names) == 2 {
				return names
			}
		}
	}
	return names
}

// keeps reports whether this node is the one that looks after a mark. If all nodes are denied, each one does.
func (m *Machine) keeps(v *view, k *mark) bool {
	if i := k.instance; i != nil && len(k.Denied) == 0 && m.canExecute(v, i.Name) {
		return i.Name == m.self.Name // the usual case, which each node asks for each mark in each Step
	}
	names := m.executors(v, k)
	return len(names) == 0 || names[0] == m.self.Name
}

func (m *Machine) executes(v *view, k *mark) bool {
	takesOver := k.isOverdue && slices.Contains(m.executors(v, k), m.self.Name)
	return k.isRefused || takesOver || m.keeps(v, k)
}

// An Outcome is the end of the call of a Recover. The zero value is a success.
type Outcome struct {
	Verdict, Problem string
	MayHaveRun       bool
	IsDenied         bool // by api.rules
}

// Done ends the call of a Recover.
func (m *Machine) Done(now time.Time, key Key, outcome Outcome) {
	k := m.marks[key.inState()]
	defer m.notePace(k)
	covered := k.covered
	k.covered = Mark{}
	k.isDirty = true
	if outcome.Problem != "" {
		m.fail(now, k, outcome)
		return
	}
	m.flushAgain(now, k.Mark)
	k.Then = nil
	if k.hasGrown && k.isOpen() { // the cache can have been filled again before these calls
		k.Mark = k.beyond(covered, k.began)
	} else {
		k.Mark = Mark{Key: key, Adopted: k.Adopted}
	}
	k.Recovered = now
	k.recoveredAt = now
	k.turn = turn{missedAt: k.missedAt}
	k.reported = covered
	k.writtenAt = time.Time{} // the next instance waits for this write
	m.queue.recovered(now)
}

func (m *Machine) fail(now time.Time, k *mark, outcome Outcome) {
	k.triedAt = now
	k.waitingSince = now
	k.retryIn = retryMin
	k.hasJustFailed = true
	k.wasClosed = !outcome.MayHaveRun && !outcome.IsDenied
	if !k.wasClosed {
		k.backoff = min(max(2*k.backoff, retryMin), retryMax)
		k.retryIn = k.backoff
	}
	if !k.isOpen() {
		return // another node has recovered the instance meanwhile
	}
	if outcome.IsDenied {
		k.Denied = union(k.Denied, []string{m.self.Name})
		mayTry := func(name string) bool { return !slices.Contains(k.Denied, name) }
		if len(k.Denied) < deniedMax && slices.ContainsFunc(m.settings.executors(m.history.roster), mayTry) {
			return
		}
		k.Denied = nil // all begin again, because an operator can correct the rules of any of them
	}
	k.Failures++
	k.Verdict = outcome.Verdict
	k.Problem = outcome.Problem
}
