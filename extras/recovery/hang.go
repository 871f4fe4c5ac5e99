package recovery

import "slices"

// An instance that hangs makes each call wait for its timeout, and so delays the next requests for the healthy ones.
// Its requests are kept anyway. So calls leave it out, and only the repetitions go on trying it.

// silence has the timeouts of one method on an instance since its last response.
type silence struct {
	first digest
	// isHanging needs two different requests, because one alone can be too slow on a healthy instance.
	isHanging bool
}

// noteSilence takes the results of a call whose misses are kept already.
func (m *Machine) noteSilence(c *Call) {
	if !m.hasSilence && !slices.ContainsFunc(c.Results, func(r Result) bool { return r.HasTimedOut }) {
		return
	}
	hasResponded := map[string]bool{}
	hasTimedOut := map[string]bool{}
	for _, r := range c.Results {
		hasResponded[r.Name] = hasResponded[r.Name] || r.Executed || r.HasPartlyReplied
		hasTimedOut[r.Name] = hasTimedOut[r.Name] || r.HasTimedOut
	}
	// A request that is slow everywhere shows nothing about one instance.
	isEvidence := c.Request != nil && c.hasSucceededSomewhere()
	for _, d := range m.debts { // any order: they are independent
		switch known := d.silences[c.Method]; {
		case hasResponded[d.Instance]:
			delete(d.silences, c.Method)
		case !hasTimedOut[d.Instance] || !isEvidence:
		case known == nil:
			d.silences[c.Method] = &silence{first: c.Request.digest()}
			m.hasSilence = true
		default:
			known.isHanging = known.isHanging || known.first != c.Request.digest()
		}
	}
}

// Hanging returns the names of the instances that new calls of a method should leave out. It can be nil.
func (m *Machine) Hanging(method string) (names map[string]bool) {
	if !m.hasSilence { // each absent instance can have a debt
		return nil
	}
	for _, d := range m.debts { // any order: the result is a set
		s := d.silences[method]
		if s == nil || !s.isHanging || !d.acceptsCalls() || !Repeats(d.instance.Member.Entry, method) {
			continue
		}
		if names == nil {
			names = map[string]bool{}
		}
		names[d.Instance] = true
	}
	return names
}
