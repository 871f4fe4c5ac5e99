package instances

import (
	"maps"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
)

// Waits remembers the missing instances that did not join while a call waited, so that later calls do not wait again.
// It has at most one entry for each record of the list. The zero value is empty.
type Waits struct {
	byKey map[string]wait // by Record.Key
	table *Table          // the entries of other instances than its own were removed
}

type wait struct {
	life    life
	timeout time.Duration
	ended   time.Time
}

// life changes with each sign of life: a sidecar has joined in the meantime, or the source reports news.
type life struct {
	sidecar            peer.ID
	ended, listedSince time.Time
	state              State
}

func lifeOf(i *Instance) life {
	l := life{listedSince: i.Record.Since, state: i.Record.State}
	if i.Member != nil {
		l.sidecar, l.ended = i.Member.Entry.ID, i.Member.Since
	}
	return l
}

// Add notes that a call has waited for a missing instance of a table until its timeout.
func (w *Waits) Add(now time.Time, t *Table, i *Instance, timeout time.Duration) {
	if w.byKey == nil {
		w.byKey = map[string]wait{}
	}
	if w.table != t {
		w.table = t
		maps.DeleteFunc(w.byKey, func(key string, _ wait) bool { return t.byKey[key] == nil })
	}
	if !w.IsInVain(now, i, timeout) {
		w.byKey[i.Record.Key] = wait{life: lifeOf(i), timeout: timeout, ended: now}
	}
}

// IsInVain reports whether a call that began at some time need not wait for a missing instance.
func (w *Waits) IsInVain(began time.Time, i *Instance, timeout time.Duration) bool {
	earlier, exists := w.byKey[i.Record.Key]
	// The timeouts of equal requests differ a little, because the deadline of the caller shortens them.
	isLonger := timeout > earlier.timeout+earlier.timeout/20
	return exists && earlier.life == lifeOf(i) && !isLonger && !began.Before(earlier.ended)
}
