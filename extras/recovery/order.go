package recovery

import (
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
)

// A cache fills from its application. So an instance that has missed a reload and a purge needs the reload first.

// rank orders the recoveries of an instance. A lower one runs first.
type rank uint8

const (
	rankReload rank = iota // it makes up only for its own method
	rankBoth               // for its own method and for others
	rankFlush              // only for other methods
)

func (s *settings) rank(roster *protocol.Roster, recovery string) rank {
	isNamed := func(s setting) bool { return s.recovery == recovery }
	if !slices.ContainsFunc(s.of(roster, recovery), isNamed) {
		return rankFlush
	}
	for method, list := range s.byMethod { // any order: one is enough
		if method != recovery && slices.ContainsFunc(list, isNamed) {
			return rankBoth
		}
	}
	return rankReload
}

// reloads returns the ranks of the recoveries that can run before another one.
func (s *settings) reloads(roster *protocol.Roster) map[string]rank {
	s.read(roster)
	if s.ranks == nil {
		s.ranks = map[string]rank{}
		for method := range s.byMethod { // any order: the result is a map
			if r := s.rank(roster, method); r < rankFlush {
				s.ranks[method] = r
			}
		}
	}
	return s.ranks
}

// marksBefore returns the marks of an instance, open or not, whose recoveries run before that of a key.
func (m *Machine) marksBefore(v *view, key Key) (reloads []*mark) {
	ranks := m.settings.reloads(v.table.Roster)
	own, isReload := ranks[key.Recovery]
	for recovery, r := range ranks { // any order: no caller depends on it
		k := m.marks[Key{Instance: key.Instance, Recovery: recovery}.inState()]
		if k != nil && (!isReload || r < own) {
			reloads = append(reloads, k)
		}
	}
	return reloads
}

// reloadsBefore returns the open ones among them.
func (m *Machine) reloadsBefore(v *view, key Key) []*mark {
	return slices.DeleteFunc(m.marksBefore(v, key), func(k *mark) bool { return !k.isOpen() })
}

// isDue reports whether the instance of this reload can run it now. Repetitions wait for it.
func (k *mark) isDue() bool { return k.status == Reachable || k.status == notEvaluated }

// holdsBack reports whether a flush waits for a reload. One that fails must not hold it back forever. But a flush that
// overtakes it costs a second one, so it does that only if it has to.
func (m *Machine) holdsBack(v *view, reload *mark) bool {
	switch {
	case !reload.isDue():
		return false
	case reload.Failures == 0:
		return true
	case reload.IsCold && isNotReady(reload.instance):
		return true // the pod serves no user yet
	default:
		// A port can open at any moment, so only the step right after an attempt knows that it is still closed.
		return reload.wasClosed && !reload.hasJustFailed && m.executes(v, reload)
	}
}

// isBroken reports whether the application has refused this reload. After other failures, such as a timeout, a
// repetition would fail too, so it loses nothing by waiting.
func (k *mark) isBroken() bool { return k.Verdict == protocol.AppError.String() }

// ranTooEarly returns the instances that have run a call before a reload that they have missed, and that allow a
// repetition. Their caches fill with old pages again. Without repetitions, that would cost a flush on a mere suspicion.
func (m *Machine) ranTooEarly(now time.Time, c *Call, present *instances.Table) (list []*instances.Instance) {
	if len(m.marks) == 0 || len(m.settings.reloads(present.Roster)) == 0 {
		return nil
	}
	v := m.view(now, present)
	isAwaited := func(k *mark) bool {
		// A call that waits for another instance can end long after this one has run it.
		hasEndedMeanwhile := k.recoveredAt.After(c.Began)
		return hasEndedMeanwhile || (k.isOpen() && !k.isBroken() && k.status != unaffected)
	}
	for _, r := range c.Results {
		i := present.Named(r.Name)
		if !r.Executed || i == nil || !m.mayKeep(c, i) {
			continue
		}
		key := Key{Instance: i.Name, Recovery: recoveryOf(now, m.settings.of(present.Roster, c.Method), i.Name)}
		if slices.ContainsFunc(m.marksBefore(v, key), isAwaited) {
			list = append(list, i)
		}
	}
	return list
}

// overtake notes that a flush begins although reloads are pending, so that it runs once more after each of them.
func (m *Machine) overtake(v *view, flush Key) {
	for _, k := range m.reloadsBefore(v, flush) {
		if !slices.Contains(k.Then, flush.Recovery) {
			k.Then = union(k.Then, []string{flush.Recovery})
			k.isDirty = true
		}
	}
}

// flushAgain opens the marks of the flushes that have overtaken a reload, which has succeeded now. The callers of the
// reload go on to show them.
func (m *Machine) flushAgain(now time.Time, reload Mark) {
	for _, recovery := range reload.Then {
		m.add(now, Mark{
			Instance: reload.Instance, Recovery: recovery, IsPod: reload.IsPod, IsForAll: reload.IsForAll,
			Callers: reload.Callers, Methods: []string{reload.Recovery}, Since: now.Round(0),
		})
	}
}
