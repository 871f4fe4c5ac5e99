package catchup

import "time"

// A worker loads its configuration, and needs ten more seconds to start. A reload succeeds meanwhile, because the
// closed port excuses the instance. If the recovery waited for its turn, the worker would open its port with the old
// configuration. So a worker that starts gets the recoveries of its whole instance at once, and its library waits.

// Unserved takes a request that has found no worker.
func (m *Machine) Unserved(now time.Time, method string) {
	if _, isKnown := m.unserved[method]; !isKnown && len(m.unserved) == methodsMax {
		clear(m.unserved)
		m.knownSince = now
	}
	m.unserved[method] = now
}

// isDue reports whether a worker starts, and its instance has missed a request of a method. The sidecar's own note is
// needed because the caller's mark can arrive after the start, and the mark because a request need not have arrived.
func (w *Worker) isDue(method string) bool {
	if !w.isStarting {
		return false
	}
	at, wasUnserved := w.m.unserved[method]
	return (wasUnserved && !at.Before(w.awaySince)) || w.m.settings.IsPending(w.recoveryOf(method))
}

// IsRecovering reports whether the worker runs a recovery.
func (w *Worker) IsRecovering() bool { return w.running != "" }

// IsBehind reports whether the worker has missed a request of a method, and nothing has made up for that yet.
func (w *Worker) IsBehind(method string) bool {
	return w.served[method] != nil && w.served[method].isBehind
}

// HasRecoveredSince reports whether the worker has begun a recovery after some time, so that the usual recovery would
// only repeat it. If it fails, the output is a Fallback.
func (w *Worker) HasRecoveredSince(recovery string, at time.Time) bool {
	s := w.served[recovery]
	if s == nil || s.covers == 0 || !s.ranAt.After(at) {
		return false
	}
	for method := range w.served { // any order: one is enough
		// A cache can have filled again from old data until a later reload.
		if p := w.m.passed[method]; p != nil && p.last >= s.covers && w.rankOf(method) < w.rank(recovery) {
			return false
		}
	}
	return true
}

// Spared takes a usual recovery that no connected worker has needed. Those that connect later still do.
func (m *Machine) Spared(now time.Time, recovery string) {
	p := m.note(now, recovery)
	p.isForAll = true
	p.copies = nil
}
