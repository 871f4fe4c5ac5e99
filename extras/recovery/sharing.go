package recovery

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// Each mark is one shared entry with the policy siblings. A node replaces only the values that it has read. So a miss
// that another node writes during a recovery survives the end of that recovery, whatever the clocks show.

const (
	// KeepFor is the time after which a mark expires unless it is renewed. After a rollback, no node would remove it.
	KeepFor = 24 * time.Hour
	// keepClosedFor is the time for which the state has the end of a recovery, for the logs of the callers.
	keepClosedFor = 10 * time.Minute
	// writeEvery is the least time between two writes of a mark by one node. It must be well below quietFor.
	writeEvery = 400 * time.Millisecond
	// recountEvery is that time while a write can only correct a number, or is refused. In an outage of many instances,
	// all callers would otherwise write all of their marks all the time.
	recountEvery = 5 * time.Second
)

// replica is the relation of a mark to its entry in the replicated state.
type replica struct {
	stored     *protocol.SharedEntry // nil if the state has no value
	values     []storedValue         // its valid ones
	storedMark Mark                  // its merged values
	openedAt   time.Time             // when the newest open one was written, by the clock of its writer
	statedMiss time.Time             // the last miss of the open ones, likewise
	isDirty    bool                  // the mark has changes that the state lacks
	isWriting  bool
	isRefused  bool // the last write was, because the state is full
	isLate     bool // it was written after the hand-over of the entries had begun, so no node confirms it
	writtenAt  time.Time
}

// storedValue is a version of an entry, parsed.
type storedValue struct {
	writer peer.ID
	stamp  uint64
	mark   Mark
}

// writtenMark is the JSON of such a version.
type writtenMark struct {
	Mark

	// QuietFor is the least time from the last miss to the write, in milliseconds. Unlike a date, it needs no common
	// clock.
	QuietFor int64 `json:"quiet_for,omitempty"`
}

// Changed takes the present content of an entry in protocol.OwnBucket.
func (m *Machine) Changed(now time.Time, e *protocol.SharedEntry) {
	if strings.HasPrefix(e.Key, holdPrefix) {
		m.holdChanged(e)
		return
	}
	k, isKnown := m.marks[e.Key]
	if !isKnown {
		k = &mark{}
	}
	all, news := k.read(now, e, m.self.ID)
	if k.isOpen() && !all.isOpen() {
		m.dropAudiences()
	}
	switch {
	case all.Instance == "": // it has expired
		all.Key = k.Key
		e = nil
	case !isKnown:
		k.Key = all.Key
		m.remember(k)
	}
	before := k.Mark
	k.absorb(now, all, news)
	k.stored = e
	k.storedMark = all
	m.notePace(k)
	if before.isOpen() && k.wasRecoveredSince(before) {
		k.recoveredAt = now
		m.queue.recovered(now)
	}
	if k.isNeedless() && !k.reported.isOpen() {
		m.forget(k)
	}
}

// read merges the values of an entry, and separately the new ones of other nodes. It parses each value only once.
func (k *mark) read(now time.Time, e *protocol.SharedEntry, self peer.ID) (all, news Mark) {
	known := k.values
	k.values = nil
	for _, version := range e.Versions {
		value := storedValue{writer: version.Writer, stamp: version.Stamp}
		var written writtenMark
		isSame := func(old storedValue) bool { return old.writer == value.writer && old.stamp == value.stamp }
		switch n := slices.IndexFunc(known, isSame); {
		case n >= 0 && !version.Deleted:
			value = known[n]
		case json.Unmarshal([]byte(version.Value), &written) != nil || written.inState() != e.Key:
			continue
		default:
			value.mark = written.Mark
			quiet := time.Duration(max(written.QuietFor, 0)) * time.Millisecond
			if value.mark.isOpen() {
				// A writer whose clock is ahead must not make its value seem newer than the next misses.
				writtenAt := slices.MinFunc([]time.Time{version.Written(), now}, time.Time.Compare)
				k.openedAt = latest(k.openedAt, writtenAt)
				k.statedMiss = latest(k.statedMiss, writtenAt.Add(-quiet))
			}
			if version.Writer != self {
				news = value.mark.merge(news)
			}
			if version.Writer != self && value.mark.isOpen() {
				k.lastMiss = latest(k.lastMiss, now.Add(-quiet))
			}
		}
		all = value.mark.merge(all)
		k.values = append(k.values, value)
	}
	return all, news
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// absorb updates a mark from its entry. all has all of its values, and news those of other nodes that are new.
func (k *mark) absorb(now time.Time, all, news Mark) {
	if news.isOpen() {
		k.noteChange(now) // the numbers cannot prove that it has no new miss
	}
	if news.Calls() > k.Calls() {
		k.noteMiss(now)
	}
	if !k.isDirty && !k.isWriting {
		k.Mark = all
		return
	}
	if k.isOpen() && news.Recovered.After(k.Recovered) {
		k.Mark = k.beyond(k.storedMark, now)
	}
	k.Mark = k.merge(news)
}

// isDeferred reports whether the changes of a mark stay in memory for now. A removed instance misses every call for a
// day, and the open mark in the state already asks for its recovery. The changes must still be written when the
// instance returns or the entry closes: behind a partition, that recovery may have run before the last miss.
func (k *mark) isDeferred() bool {
	isGone := k.status == Removed || k.status == unaffected
	return k.isDirty && k.isOpen() && isGone && k.storedMark.covers(k.Mark)
}

// awaitsWrite reports whether a mark has changes that the state should get. Each call to all nodes marks those of other
// services. Such a mark stays here until it has an effect.
func (k *mark) awaitsWrite() bool { return k.isDirty && k.status != unaffected && !k.isDeferred() }

// isUnshared reports whether the mark with a key has misses that the state should get, and still lacks.
func (m *Machine) isUnshared(key Key) bool {
	k := m.marks[key.inState()]
	return k != nil && k.isOpen() && (k.isWriting || k.awaitsWrite())
}

// write returns the write of a mark if one is due.
func (m *Machine) write(v *view, k *mark) (_ Write, isDue bool) {
	if k.isWriting || !m.needsWrite(v, k) {
		return Write{}, false
	}
	k.Adopted = m.stillOpen(k.Adopted)
	written := writtenMark{Mark: k.Mark}
	if k.isOpen() && !k.lastMiss.IsZero() {
		written.QuietFor = v.now.Sub(k.lastMiss).Milliseconds()
	}
	value, _ := json.Marshal(written) //nolint:errchkjson // its times are those of clocks, or were read from JSON
	in := protocol.WriteShared{
		Op: protocol.SharedMerge, Key: k.inState(), Value: string(value), Seen: []protocol.SharedReplaced{},
		Keep: keepClosedFor,
	}
	if k.isOpen() {
		in.Keep = KeepFor
	}
	if k.stored != nil {
		in.Seen = k.stored.Seen()
	}
	k.isDirty = false
	k.isWriting = true
	k.isLate = m.isHandingOver
	k.writtenAt = v.now
	return Write{Input: in, IsNew: k.Callers[m.self.Name] > 0 && k.storedMark.Callers[m.self.Name] == 0}, true
}

func (m *Machine) needsWrite(v *view, k *mark) bool {
	if m.isStopping {
		return k.isDirty && !k.isRefused
	}
	pause := writeEvery
	if k.isRefused || (k.isOpen() && k.status != Reachable && k.storedMark.Callers[m.self.Name] > 0) {
		pause = recountEvery
	}
	switch {
	case v.now.Sub(k.writtenAt) < pause:
		return false
	case k.isDirty && !k.isDeferred():
		return k.awaitsWrite()
	case k.stored == nil || k.isRunning():
		return false
	default:
		isOld := k.status.isPending() && v.now.Sub(k.stored.Versions[0].Written()) > KeepFor/2
		return (k.hasSiblings() || isOld) && m.keeps(v, k)
	}
}

// hasSiblings reports whether the entry has several values.
func (r *replica) hasSiblings() bool { return r.stored != nil && len(r.stored.Versions) > 1 }

// Written ends the Write of a key. The node executes a mark by itself while the state refuses it.
func (m *Machine) Written(key string, isRefused bool) {
	if strings.HasPrefix(key, holdPrefix) {
		if h := m.ownHoldWith(key); h != nil {
			h.written(isRefused)
		}
		return
	}
	k := m.marks[key]
	k.isWriting = false
	k.isRefused = isRefused
	k.isDirty = k.isDirty || isRefused
	m.notePace(k)
}

// Stop replaces the kept requests by marks. Each further Step writes all changes at once, and begins no call.
func (m *Machine) Stop(now time.Time) {
	m.dropAudiences()
	m.isStopping = true
	for _, d := range m.sortedDebts() {
		m.giveUp(now, d, whyStopped)
		if d.postponed.isOpen() {
			m.await(d.postponed)
			d.postponed = arrival{}
		}
	}
	m.markArrivals(now)
}

// HandOver notes that the node begins to hand over its entries.
func (m *Machine) HandOver() { m.isHandingOver = true }

// HasUnwritten reports whether the state lacks a change that it has not refused.
func (m *Machine) HasUnwritten() bool {
	return len(m.closable()) > 0 || slices.ContainsFunc(m.ownHolds, m.isUnwritten) ||
		slices.ContainsFunc(m.order, func(k *mark) bool { return k.isWriting || (k.isDirty && !k.isRefused) })
}

// Saved is what a node leaves to its next process.
type Saved struct {
	Marks  []Mark   `json:"marks,omitempty"`
	Called []Called `json:"called,omitempty"`
}

// Save returns the open marks that can exist only here. isShared means that another node has the entries of this one.
// A node that lacks the members, or the routes, also returns its calls, because it does not know which instances have
// missed them.
func (m *Machine) Save(isShared, hasMembers bool) (saved Saved) {
	for _, k := range m.sorted() {
		if k.isOpen() && (!isShared || k.isDirty || k.isWriting || k.isLate) {
			saved.Marks = append(saved.Marks, k.Mark)
		}
	}
	for _, d := range m.sortedDebts() {
		if isShared && d.isLeftOpen && (d.isDirty || !d.isHeld()) {
			saved.Marks = append(saved.Marks, m.asMark(d))
		}
	}
	if !isShared {
		saved.Marks = append(saved.Marks, m.unsharedHolds()...)
	}
	for _, method := range slices.Sorted(maps.Keys(m.called)) {
		if c := m.called[method]; !hasMembers || (c.IsUnsent && !m.history.isServed(method)) {
			saved.Called = append(saved.Called, c)
		}
	}
	return saved
}

// Restore takes what Save has returned in the previous process. Each member that serves a method of Saved.Called then
// counts as a newcomer.
func (m *Machine) Restore(now time.Time, saved Saved) {
	for _, mark := range saved.Marks {
		m.add(now, mark)
	}
	for _, c := range saved.Called {
		m.called[c.Method] = c
	}
	m.history = history{byName: map[string]past{}} // it can have members already
}
