package explore

import (
	"maps"
	"slices"
	"time"
)

// A call cannot be right in two situations that look the same to each node and each disk that it can reach. If it has
// to succeed in one of them, it also succeeds in the other. The news of a perfect sidecar shows these situations.
//
// A false success is unavoidable only if, by that news, each missed machine has ended or does not exist, and no other
// machine is unaccounted for. TestOnlyTwinsAreExempt has a sequence and its twin for each kind.

// The kinds of false success that no design can avoid.
const (
	// No list and no sidecar has ever announced the machine. In the twin, it does not exist.
	unannounced kind = "unannounced"
	// It was announced, but the news had no way to the caller: the others were cut off, had no sidecar, or have lost
	// their disks. In the twin, it does not exist.
	unheard kind = "unheard"
	// Its sidecar stopped while nothing served there. Then it served again, without a sidecar or out of reach, and no
	// list names it, or only a DNS record that may be stale. In the twin, it stays off after a scale-in.
	returned kind = "returned"
	// An operator ran `starling forget`, and it serves out of reach. In the twin, the operator is right.
	forgotten kind = "forgotten"
	// DNS dropped it after its last news, because it was off for a moment. It serves again out of reach before DNS
	// shows that. In the twin, it stays off, and DNS is the only one that can retire it.
	dropped kind = "dropped"
	// One of these held at the start of the call, but news of the machine's sidecar was on its way. Each design has
	// such a window. Its length is an allowance: contactTime, and after an outage retryTime.
	joining kind = "joining"
)

// A view is the news that a call can collect: that of the caller, and that of the machines that ran it.
type view map[int]news

func (w *world) viewOf(c *call, at *moment) view {
	v := view(maps.Clone(at.machines[c.from].heard))
	for _, f := range at.machines {
		if w.all[f.id].runsOf(c) == 0 {
			continue
		}
		for id, n := range f.heard {
			if n.number > v[id].number {
				v[id] = n
			}
		}
	}
	return v
}

// hasSuccessor reports whether a view has a later machine with the name or the address of m.
func (w *world) hasSuccessor(v view, m *machine) bool {
	return slices.ContainsFunc(w.all[m.id+1:], func(later *machine) bool {
		_, isHeard := v[later.id]
		return isHeard && (later.name == m.name || later.ip == m.ip)
	})
}

// lists returns whether the caller's source names a machine as one that should serve.
func (w *world) lists(c *call, m *machine) func(*moment) bool {
	return func(at *moment) bool {
		if w.discovery == byKubernetes {
			return m.id < len(at.machines) && at.machines[m.id].pod == podReady
		}
		return c.from >= len(at.machines) || slices.Contains(at.machines[c.from].contacts, m.ip)
	}
}

// excuse returns why a perfect caller does not expect a machine in a call. It is empty if the caller does expect it.
func (w *world) excuse(c *call, m *machine) kind {
	before, isHeard := w.viewOf(c, c.began)[m.id]
	after := w.viewOf(c, c.ended)[m.id]
	noticeTime := downTime
	if w.isAlone(c) || w.wasAlone(c) {
		noticeTime = aloneDownTime
	}
	wasDrained := func(n news) bool { return c.began.at.Sub(n.drainedAt) <= staleTime+noticeTime }
	isDrain := wasDrained(before) || wasDrained(after)
	hasSelector := w.has(selectServing | selectGroup)
	switch {
	case (hasSelector || m.runsOf(c) > 0) && w.isReconnecting(c, m) && w.hasStartedInStall(c, m):
		return joining
	case m.runsOf(c) > 0:
		return w.excuseWorker(c, m)
	case hasSelector && w.mayLookIdle(c, m):
		return returned
	case w.isJustReady(c, m) && (w.has(requireServing) || w.isFirstReady(c, m)):
		return joining
	case w.has(requireServing) && w.mayLookIdle(c, m) && w.isReconnecting(c, m) && !w.has(withPort):
		return joining
	case hasSelector && w.isReconnecting(c, m) && w.isFirstSinceForget(c, m):
		return joining // the operator has erased what it served, so it is like a new machine
	case m.id == c.from:
		return ""
	case isDrain && !w.has(requireServing) && w.isConnected(c, m):
		return "" // its sidecar can see that the application still runs
	case isDrain, w.has(requireServing) && before.at.Equal(before.drainedAt) && isHeard:
		return returned // even if a list names it, which is why an operator drains
	case w.isListed(c, m):
		return ""
	case !isHeard && !w.isAnnounced(c, m):
		return unannounced
	case !isHeard:
		return unheard
	case before.end != "":
		return before.end
	case after.end != "":
		return after.end
	case w.listsAll() && before.at.Before(c.began.at) && w.isDropped(m, before.at.Add(-w.listTime()), c.ended.at):
		return dropped
	case w.isConnected(c, m):
		return ""
	case w.looksDropped(c, m):
		return dropped
	case w.has(requireServing) && w.mayLookIdle(c, m):
		return returned
	case !before.hasServed && !w.isMissedFirstHand(c, m):
		return unannounced
	default:
		return ""
	}
}

// isAlone reports whether the caller reaches no other machine at the start of a call.
func (w *world) isAlone(c *call) bool { return c.began.isAlone(c.from) }

// wasAlone reports whether the caller was alone a moment before a call, or a machine from which it has its news.
func (w *world) wasAlone(c *call) bool {
	return w.sometime(c.began.at.Add(-contactTime), c.began.at, func(at *moment) bool {
		return slices.ContainsFunc(at.machines, func(f facts) bool {
			return (f.id == c.from || w.all[f.id].runsOf(c) > 0) && f.runs() && at.isAlone(f.id)
		})
	})
}

func (at *moment) isAlone(id int) bool {
	return !slices.ContainsFunc(at.machines, func(f facts) bool { return f.id != id && f.reaches(&at.machines[id]) })
}

// excuseWorker judges a machine on which only some processes ran a call. A publish keeps its place in the order, so it
// cannot wait for a worker that has not connected to a new sidecar yet. In the twin, that worker has exited.
// The sidecar of a node that is alone is ready before all workers have found it, and cannot know of those that have
// never had one.
func (w *world) excuseWorker(c *call, m *machine) kind {
	hadSidecar := func(p *process) bool { return p.sidecar != 0 }
	isFirst := w.isAlone(c) && !slices.ContainsFunc(c.began.machines[m.id].serving, hadSidecar)
	if (w.has(withTopic) || isFirst) && w.isReconnecting(c, m) {
		return joining
	}
	return ""
}

// isListed reports whether the caller's source makes it expect a machine, whatever the news is.
func (w *world) isListed(c *call, m *machine) bool {
	if !w.always(c.began.at.Add(-w.listTime()), c.ended.at, w.lists(c, m)) {
		return false
	}
	if !w.listsAll() || w.discovery == bySamples {
		// A node that has met no other one cannot know whether its seeds hide a cluster. One that has met any takes
		// a silent seed for one that is retired or has not started yet, or no cluster could outlive its seeds.
		return !c.ended.machines[c.from].hasMet
	}
	return !w.mayBeStale(w.viewOf(c, c.began), m, c.began.at.Add(-contactTime), c.began.at.Add(-w.listTime())) &&
		!w.mayBeStale(w.viewOf(c, c.ended), m, c.began.at, c.began.at)
}

// mayLookIdle reports whether the last news of a machine can be that no process serves there.
func (w *world) mayLookIdle(c *call, m *machine) bool {
	idle, isKnown := c.ended.machines[c.from].idle[m.id]
	return isKnown && idle >= c.began.machines[c.from].heard[m.id].number
}

// isReconnecting reports whether a call overlaps the time in which the workers of a machine connect to its sidecar.
func (w *world) isReconnecting(c *call, m *machine) bool {
	return c.began.at.Sub(c.ended.machines[m.id].runsSince) < reconnectTime
}

// hasStartedInStall reports whether each process that a call has missed on a machine began to serve while its sidecar
// stalled, and so has never been able to register.
func (w *world) hasStartedInStall(c *call, m *machine) bool {
	return !slices.ContainsFunc(c.began.machines[m.id].serving, func(p *process) bool {
		return p.runsOf(c) == 0 && !w.sometime(p.admittedAt, p.admittedAt, func(at *moment) bool {
			return m.id < len(at.machines) && at.machines[m.id].isStalled
		})
	})
}

// isFirstSinceForget reports whether a machine has had no other sidecar than that of a call since it was forgotten.
func (w *world) isFirstSinceForget(c *call, m *machine) bool {
	present := c.ended.machines[m.id].sidecar
	return !m.forgottenAt.IsZero() && m.forgottenAt.Before(c.ended.at) && w.always(m.forgottenAt, c.ended.at,
		func(at *moment) bool { return at.machines[m.id].sidecar == 0 || at.machines[m.id].sidecar == present })
}

// isJustReady reports whether a pod has become ready too recently for each sidecar to know that.
func (w *world) isJustReady(c *call, m *machine) bool {
	return w.discovery == byKubernetes && !w.isListed(c, m)
}

// isFirstReady reports whether a pod was not ready a moment ago, and is unknown to the caller.
func (w *world) isFirstReady(c *call, m *machine) bool {
	return !w.isHeardFirstHand(c, m) && w.sometime(c.began.at.Add(-w.listTime()), c.began.at, func(at *moment) bool {
		return m.id < len(at.machines) && at.machines[m.id].pod == podUnready
	})
}

// isConnected reports whether one sidecar of the caller and one of a machine have reached each other throughout a
// call, and for long enough before it that no outage has left a trace.
func (w *world) isConnected(c *call, m *machine) bool {
	return w.always(c.began.at.Add(-downTime), c.ended.at, func(at *moment) bool {
		if max(c.from, m.id) >= len(at.machines) {
			return false
		}
		f := &at.machines[m.id]
		return f.reaches(&at.machines[c.from]) && !f.isStopping
	}) && w.isHeardFirstHand(c, m)
}

// isHeardFirstHand reports whether the caller's present sidecar has had news from a sidecar of a machine while both
// ran. It then needs no disk to know the machine.
func (w *world) isHeardFirstHand(c *call, m *machine) bool {
	n := c.began.machines[c.from].heard[m.id]
	return !n.isHasty && n.at.After(c.ended.machines[c.from].startedAt)
}

// isMissedFirstHand reports whether a machine was a member for the caller's present sidecar less than a minute ago. So
// long, even a sidecar without an application counts. Later it looks like a gateway that was removed.
func (w *world) isMissedFirstHand(c *call, m *machine) bool {
	isLeaving := func(at *moment) bool { return m.id < len(at.machines) && at.machines[m.id].isStopping }
	last := c.began.machines[c.from].heard[m.id].at
	return w.isHeardFirstHand(c, m) && c.ended.at.Sub(last) < time.Minute && !w.sometime(last, c.ended.at, isLeaving)
}

// mayBeStale reports whether the record of a machine can be the remains of an orderly end at its address: the end
// is recent at the time at, and the list has not dropped the record before the time read.
func (w *world) mayBeStale(v view, m *machine, at, read time.Time) bool {
	var last news
	for id, n := range v {
		if w.all[id].ip == m.ip && n.number > last.number {
			last = n
		}
	}
	isRecent := last.end == returned && at.Sub(last.at) <= staleTime
	// A drain is the operator's word that the machine is off for good, whatever the kind of list.
	return (w.discovery == byDNS || !last.drainedAt.IsZero()) && isRecent && !w.isSeenDropped(m, last.at, read)
}

// isSeenDropped is like isDropped, but the list must have lacked the machine until each sidecar has read it.
func (w *world) isSeenDropped(m *machine, from, to time.Time) bool {
	lacks := func(at *moment) bool { return !slices.Contains(at.records, m.ip) }
	return w.isDropped(m, from, to) && w.sometime(from, to, func(at *moment) bool {
		return lacks(at) && w.always(at.at.Add(time.Nanosecond), at.at.Add(w.listTime()), lacks)
	})
}

// looksDropped reports whether DNS lacks a machine that it has had, and the caller has no reason to doubt that: its
// sidecar has started since, or the results have been whole until a moment ago.
func (w *world) looksDropped(c *call, m *machine) bool {
	lately := c.began.at.Add(-staleTime)
	if w.discovery == bySamples {
		wasWhole := w.sometime(lately, c.began.at, func(at *moment) bool { return len(at.records) <= sampleSize })
		return wasWhole && w.sometime(lately, c.ended.at, func(at *moment) bool { return !w.lists(c, m)(at) })
	}
	return w.discovery == byDNS && !w.isHeardFirstHand(c, m) && w.isDropped(m, lately, c.ended.at)
}

// isDropped reports whether the list has had a machine and then lacked it, within a period.
func (w *world) isDropped(m *machine, from, to time.Time) bool {
	moments := w.during(from, to)
	has := func(at *moment) bool { return slices.Contains(at.records, m.ip) }
	first := slices.IndexFunc(moments, has)
	return first >= 0 && slices.ContainsFunc(moments[first:], func(at *moment) bool { return !has(at) })
}

// isJoining reports whether a perfect caller hears from the sidecar of a machine just after the start of a call, or at
// that sidecar's next attempt to connect.
func (w *world) isJoining(c *call, m *machine) bool {
	f, caller := &c.began.machines[m.id], &c.began.machines[c.from]
	if f.reaches(caller) && slices.Contains(f.contacts, caller.ip) {
		return true
	}
	return f.runs() && w.sometime(c.began.at, c.began.at.Add(contactTime), func(at *moment) bool {
		if c.from >= len(at.machines) {
			return false
		}
		n := at.machines[c.from].heard[m.id]
		return n.end == "" && !n.at.Before(c.began.at)
	})
}

func (w *world) isHeardOf(c *call, m *machine) bool {
	_, isHeard := w.viewOf(c, c.began)[m.id]
	return isHeard
}

// isAnnounced reports whether another machine had heard of m before a call, or had it on its list.
func (w *world) isAnnounced(c *call, m *machine) bool {
	return slices.ContainsFunc(c.began.machines, func(f facts) bool {
		_, isHeard := f.heard[m.id]
		return f.id != m.id && (isHeard || slices.Contains(f.contacts, m.ip))
	})
}

// hasDoubt reports whether a perfect caller expects a machine that it has not reached. It would then not report a
// success, whether that machine serves or not.
func (w *world) hasDoubt(c *call) bool {
	v := w.viewOf(c, c.ended)
	for _, m := range w.all[:len(c.began.machines)] {
		isReached := func(at *moment) bool {
			return max(c.from, m.id) < len(at.machines) && at.machines[c.from].reaches(&at.machines[m.id])
		}
		_, isHeard := v[m.id]
		isAsked := m.runsOf(c) > 0 || (isHeard && w.sometime(c.began.at, c.ended.at, isReached))
		// A new machine gets its static list before the others, so its list has dropped a retired one already.
		caller := &c.began.machines[c.from]
		wasContact := w.listsAll() || w.sometime(w.began, c.began.at, w.lists(c, m))
		isDropped := m.isRetired && w.source.isStatic() && wasContact && !slices.Contains(caller.contacts, m.ip)
		isDeleted := w.discovery == byKubernetes && c.ended.machines[m.id].pod == noPod && !c.ended.machines[m.id].isOn
		isReplaced := w.hasSuccessor(v, m) || w.reachesSuccessor(c, m)
		if !isAsked && !isDropped && !isDeleted && !isReplaced && !w.isOutOfService(c, m) && w.excuse(c, m) == "" {
			return true
		}
	}
	return false
}

// reachesSuccessor reports whether the caller can ask a later machine with the name or the address of m. Its result
// comes sooner than its news.
func (w *world) reachesSuccessor(c *call, m *machine) bool {
	return slices.ContainsFunc(c.began.machines[m.id+1:], func(later facts) bool {
		isSame := w.all[later.id].name == m.name || later.ip == m.ip
		return isSame && later.reaches(&c.began.machines[c.from])
	})
}
