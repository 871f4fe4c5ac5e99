package explore

import (
	"slices"
	"time"
)

// A failure is needless if the call could have succeeded without a risk. These are not:
//
//   - A publish fails. It must keep its place in the order, so it can neither wait nor be sent again.
//   - The caller's own sidecar stops during the call. The caller has the results, and `retry` goes on with them.
//   - A list or Kubernetes still has a machine that has stopped. After a reboot, it can serve before its sidecar starts.
//   - A drained machine still has its application, which only the operator can call idle.
//   - The caller is alone, and its list lacks it. The same holds for a node with the wrong list.

const (
	// spareTime is the part of the timeout in which all machines must be ready, for a failure to be needless.
	spareTime = 3 * time.Second
	// restartTime before such a call, each machine must have been up or gone. So it has had a short restart, or time
	// to join. A caller need not wait for one that has been away for longer.
	restartTime = 2 * time.Second
)

// isNeedless reports whether a failed call could have succeeded. For that, each machine must be ready or gone in the
// last part of the timeout. A machine that is neither may serve users for all that a caller can know: its application
// is down or starts, a list still names it, or its sidecar stopped before its application.
func (w *world) isNeedless(c *call) bool {
	deadline := c.began.at.Add(timeout)
	isCalling := func(at *moment) bool {
		if c.from >= len(at.machines) {
			return false
		}
		f := &at.machines[c.from]
		return at.isOrderly && slices.Contains(f.serving, c.caller) && f.runs() && !f.isStopping
	}
	if w.has(withTopic) || !isCalling(c.began) || !w.always(c.began.at, deadline, isCalling) || w.isUnlistedAlone(c) {
		return false
	}
	return !slices.ContainsFunc(w.all[:len(c.ended.machines)], func(m *machine) bool { return !w.isFine(c, m) })
}

// isFine reports whether a machine gives a call no reason to fail.
func (w *world) isFine(c *call, m *machine) bool {
	deadline := c.began.at.Add(timeout)
	exists := func(at *moment) bool { return m.id < len(at.machines) }
	isListed := w.sometime(c.began.at.Add(-w.listTime()), deadline, func(at *moment) bool {
		return w.lists(c, m)(at) || (exists(at) && at.machines[m.id].pod == podUnready)
	})
	isReady := func(at *moment) bool { return exists(at) && w.isReady(at, m, c.from) }
	isGone := func(at *moment) bool { return !exists(at) || w.isGone(at, m, c, isListed) }
	wasFine := func(at *moment) bool { return !exists(at) || at.machines[m.id].isUp() || isGone(at) }
	refuses := func(at *moment) bool {
		return exists(at) && at.machines[m.id].isDrained && len(at.machines[m.id].serving) > 0
	}
	early, late := c.began.at.Add(-restartTime), deadline.Add(-spareTime)
	return (w.always(late, deadline, isReady) || w.always(late, deadline, isGone)) && w.always(early, early, wasFine) &&
		!w.sometime(c.began.at, c.ended.at, refuses)
}

// isUnlistedAlone reports whether the caller has no fellow, and its list may lack it.
func (w *world) isUnlistedAlone(c *call) bool {
	isFellow := func(f facts) bool { return f.id != c.from && f.runs() }
	isListed := w.always(c.began.at.Add(-w.listTime()), c.began.at, w.lists(c, w.all[c.from]))
	return w.usesDNS() && !isListed && !slices.ContainsFunc(c.began.machines, isFellow)
}

func (f *facts) isUp() bool { return f.runs() && !f.isStopping && !f.isDrained && len(f.serving) > 0 }

// isReady reports whether a machine serves, and the caller can know where.
func (w *world) isReady(at *moment, m *machine, from int) bool {
	f := &at.machines[m.id]
	knows := func(a, b *facts) bool {
		_, isHeard := a.heard[b.id]
		return isHeard || slices.Contains(a.contacts, b.ip)
	}
	return f.isUp() && (knows(f, &at.machines[from]) || knows(&at.machines[from], f))
}

// isGone reports whether a machine has ended, and the caller can know that.
func (w *world) isGone(at *moment, m *machine, c *call, isListed bool) bool {
	f := &at.machines[m.id]
	if c.from >= len(at.machines) {
		return f.sidecar == 0
	}
	v := view(at.machines[c.from].heard)
	n, isHeard := v[m.id]
	isReused := slices.ContainsFunc(at.machines[m.id+1:], func(later facts) bool { return later.ip == m.ip })
	isWanted := isListed && w.listsAll() && !isReused
	switch {
	case len(f.serving) > 0, f.sidecar != 0 && !f.isStopping, isWanted:
		return false
	case !isHeard:
		return !isListed || isReused
	default:
		return (n.end != "" && !n.isHasty) || w.hasSuccessor(v, m)
	}
}
