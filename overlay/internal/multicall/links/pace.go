package links

import "time"

// A call that gets no response is sent again over another path. That helps if a link or a node has failed. If machines
// are short of CPU time, each copy makes the responses later still, and the overload outlasts its cause. So a node that
// finds the cluster slow waits longer. A path that is known to have failed is replaced at once, as always.

// SetSlowness sets the factor for the time in which this node expects a response. It is 1 in a healthy cluster.
func (t *Table) SetSlowness(factor int) { t.slowness = factor }

// slownessOfPause is the highest factor that a single pause of this node causes.
const slownessOfPause = 3

// IsSlow reports whether this node finds itself or the cluster overloaded.
func (t *Table) IsSlow() bool { return t.slowness > slownessOfPause }

// Pace stretches the waits of one call. The zero value leaves them as they are.
type Pace struct {
	factor int
	most   time.Duration
}

// Pace returns the pace of a call with this much time left. Half of that remains for another path.
func (t *Table) Pace(remaining time.Duration) Pace { return Pace{t.slowness, remaining / 2} }

// Stretch returns how long to wait instead of the usual time.
func (p Pace) Stretch(usual time.Duration) time.Duration {
	return max(usual, min(usual*time.Duration(p.factor), p.most))
}
