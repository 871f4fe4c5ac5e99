package explore

import (
	"net/netip"
	"slices"
	"time"
)

// A failure is needless if the call could have succeeded without a risk. These are not:
//
//   - A publish fails. It must keep its place in the order, so it can neither wait nor be sent again.
//   - The caller's own sidecar stops during the call. The caller has the results, and `retry` goes on with them.
//   - A list or Kubernetes still has a machine that has stopped. It can boot, and serve before its sidecar does.
//   - A drained machine still has its application, which only the operator can call idle.
//   - The caller is alone, and its list lacks it or names silent machines. They can hide the real cluster.
//   - A sidecar stops before its application has had the time to connect, so it cannot know whether that goes on.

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
	if w.has(withTopic) || !isCalling(c.began) || !w.always(c.began.at, deadline, isCalling) || w.isLonely(c) {
		return false
	}
	return !slices.ContainsFunc(w.all[:len(c.ended.machines)], func(m *machine) bool { return !w.isFine(c, m) })
}

// isFine reports whether a machine gives a call no reason to fail.
func (w *world) isFine(c *call, m *machine) bool {
	deadline := c.began.at.Add(timeout)
	exists := func(at *moment) bool { return m.id < len(at.machines) }
	isListed := w.sometime(c.began.at.Add(-w.listTime()), deadline, func(at *moment) bool {
		// A node that waits for a machine on its own list can keep a newcomer from joining.
		isAwaited := func(f facts) bool { return c.err != nil && f.runs() && slices.Contains(f.contacts, m.ip) }
		return w.lists(c, m)(at) || slices.ContainsFunc(at.machines, isAwaited) ||
			(exists(at) && at.machines[m.id].pod == podUnready)
	})
	isReady := func(at *moment) bool { return exists(at) && w.isReady(at, m, c.from) }
	isGone := func(at *moment) bool { return !exists(at) || w.isGone(at, m, c, isListed) }
	wasFine := func(at *moment) bool { return !exists(at) || at.machines[m.id].isUp() || isGone(at) }
	refuses := func(at *moment) bool {
		return exists(at) && at.machines[m.id].isDrained && len(at.machines[m.id].serving) > 0
	}
	stopsEarly := func(at *moment) bool {
		return exists(at) && at.machines[m.id].isStopping && at.at.Sub(at.machines[m.id].startedAt) < reconnectTime
	}
	lastHandler := c.began.at.Add(-2 * handlerTime) // an application that stops keeps its port until then
	early, late := c.began.at.Add(-restartTime), deadline.Add(-spareTime)
	return (w.always(late, deadline, isReady) || w.always(late, deadline, isGone)) && w.always(early, early, wasFine) &&
		!w.sometime(lastHandler, c.ended.at, refuses) && !w.sometime(early, c.ended.at, stopsEarly)
}

// isLonely reports whether no other machine has run a call, and the caller's list lacks it or has others.
func (w *world) isLonely(c *call) bool {
	isFellow := func(m *machine) bool { return m.id != c.from && m.runsOf(c) > 0 }
	listsOnlyCaller := func(at *moment) bool {
		return c.from < len(at.machines) && slices.Equal(at.machines[c.from].contacts, []netip.Addr{w.all[c.from].ip})
	}
	return !slices.ContainsFunc(w.all, isFellow) && !slices.ContainsFunc(c.ended.machines, w.isKnownFellow(c)) &&
		!w.always(c.began.at.Add(-w.listTime()), c.ended.at, listsOnlyCaller)
}

// isKnownFellow returns whether a machine has a sidecar that the caller's present one has heard from.
func (w *world) isKnownFellow(c *call) func(facts) bool {
	caller := &c.ended.machines[c.from]
	return func(f facts) bool { return f.id != c.from && f.runs() && caller.heard[f.id].at.After(caller.startedAt) }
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
		return f.sidecar == 0 && len(f.serving) == 0
	}
	v := view(at.machines[c.from].heard)
	n, isHeard := v[m.id]
	isReused := slices.ContainsFunc(at.machines[m.id+1:], func(later facts) bool { return later.ip == m.ip })
	isWanted := isListed && (w.listsAll() || c.err != nil) && !isReused
	switch {
	case len(f.serving) > 0, f.sidecar != 0 && !f.isStopping, isWanted:
		return false
	case !isHeard:
		return !isListed || isReused
	default:
		isWitnessed := n.at.Sub(f.startedAt) >= reconnectTime+contactTime
		return (n.end != "" && !n.isHasty && isWitnessed) || w.hasSuccessor(v, m)
	}
}
