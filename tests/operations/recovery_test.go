package operations

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/tests/world"
)

const (
	// recoveryTime is the time after the last fault in which each instance must be recovered.
	recoveryTime = time.Minute
	// recoveryGap is the least time between two recoveries of an instance.
	recoveryGap = 30 * time.Second
	// writeTime is the time after a call in which a crash of its caller can lose the marks.
	writeTime = time.Second
	// rejoinTime is the time after a partition in which the node can still be cut off.
	rejoinTime = 5 * time.Second
)

// purgers makes calls through the sidecars of all instances. Unlike site.caller, these restart and are cut off. Only
// the rules of recovery apply to their calls.
type purgers struct {
	mu        sync.Mutex // guards the rest
	instances []*instance
	calls     []*call
	upgrades  [][2]time.Time // from the first stop until the last flush that it could cause
}

func (p *purgers) add(i *instance) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.instances = append(p.instances, i)
}

// sharedAt returns the time by which other nodes know the misses of a call. These nodes have no state.folder, so an
// earlier crash of the caller loses them.
func (w *site) sharedAt(c *call) time.Time {
	at := c.ended.Add(writeTime)
	wasCutOff := false
	for _, now := range w.During(at.Add(-rejoinTime), time.Now()) {
		if wasCutOff {
			at = now.At.Add(rejoinTime)
		} else if now.At.After(at) {
			break
		}
		wasCutOff = now.Of(c.from).Side != 0
	}
	return at
}

// purge makes a call through any sidecar. Like a load balancer, it avoids only those that do not run.
func (w *site) purge(n int, random *rand.Rand) {
	w.purgers.mu.Lock()
	from := w.purgers.instances[random.IntN(len(w.purgers.instances))]
	w.purgers.mu.Unlock()
	if !from.Node.Running() {
		return
	}
	body := fmt.Sprint(from.Name, "/", n)
	c := &call{body: body, from: from, began: time.Now(), Results: &client.Results{}}
	results, err := from.Node.Client().Multicall(w.t.Context(), method, client.Text(body),
		client.Timeout(timeout), client.Serving(method))
	if err == nil { // otherwise the sidecar has stopped, and the call can still have run
		c.Results = results
	}
	c.ended = time.Now()
	w.purgers.mu.Lock()
	defer w.purgers.mu.Unlock()
	w.purgers.calls = append(w.purgers.calls, c)
}

// upgrade restarts one sidecar after another as in the manual, while the applications go on.
func (w *site) upgrade(*instance) {
	w.Sleep(recoveryTime) // for the recoveries of earlier operations
	began := time.Now()
	for _, i := range w.running {
		i.Stop()
		w.sleepUpTo(time.Second)
		i.Start()
		w.Sleep(2 * time.Second)
	}
	w.Sleep(15 * time.Second)
	w.purgers.upgrades = append(w.purgers.upgrades, [2]time.Time{began, time.Now()})
}

// restartBehindPartition restarts a sidecar twice because it reports errors, before the network is repaired.
func (w *site) restartBehindPartition(i *instance) {
	w.Partition(i)
	for range 2 {
		w.Sleep(lostLag)
		i.Stop()
		i.Start()
	}
	w.sleepUpTo(lostLag)
	w.Heal()
	w.admit(i)
}

// replaceDuringOutage replaces the callers that know what an instance has missed.
func (w *site) replaceDuringOutage(i *instance) {
	w.stopSidecar(i)
	w.Sleep(lostLag)
	for _, other := range slices.Clone(w.running) {
		if other != i {
			w.replace(other)
		}
	}
	i.Start()
	w.admit(i)
}

// lastChange returns the time of the last change of any instance.
func (w *site) lastChange() (last time.Time) {
	for _, i := range w.Machines {
		if i.ChangedAt.After(last) {
			last = i.ChangedAt
		}
	}
	return last
}

// A minute after the last fault, no serving instance has missed a call without a later recovery. A call from before
// the instance first served promises nothing.
func (w *site) missesAreRecovered(c *call, _ []*call) string {
	if !w.promisesRecovery(c) {
		return ""
	}
	deadline := w.lastChange().Add(recoveryTime)
	for _, i := range w.selected(c) {
		known := c.began.Add(-allowance)
		if len(i.RunsOf(c.body)) > 0 || !i.HasUsers || !i.At(known).HasHadUsers {
			continue
		}
		isLater := func(r world.Run) bool { return r.At.After(c.began) && !r.At.After(deadline) }
		if !slices.ContainsFunc(i.RunsOf(world.Recovery), isLater) {
			return i.Name + " has missed it, and was not recovered"
		}
	}
	return ""
}

// promisesRecovery reports whether a call is outside of the limits that the manual states.
func (w *site) promisesRecovery(c *call) bool {
	hasRun := slices.ContainsFunc(w.Machines, func(i *instance) bool { return len(i.RunsOf(c.body)) > 0 })
	if c.isRolling {
		// It must have run to its end, and have succeeded on each instance that was not away.
		hasFailed := func(v client.NodeVerdict) bool {
			return v.Verdict == client.NotAttempted || v.Verdict == client.TimedOut || v.Verdict == client.HandlerGone
		}
		return hasRun && !slices.ContainsFunc(c.Verdicts, hasFailed)
	}
	wasAccepted := hasRun || len(c.Verdicts) > 0
	return wasAccepted && (c.from == nil || !c.from.Sometime(c.began, w.sharedAt(c), (*facts).IsKilled))
}

// checkRecoveries reports a miss of a purger without a recovery, and each recovery that is needless.
func (w *site) checkRecoveries(calls []*call) {
	for _, c := range w.purgers.calls {
		if wrong := w.missesAreRecovered(c, nil); wrong != "" {
			w.report(wrong, c)
			break
		}
	}
	calls = slices.Concat(calls, w.purgers.calls)
	for _, i := range w.Machines {
		var last time.Time
		for _, r := range i.RunsOf(world.Recovery) {
			if wrong := w.whyNeedless(i, last, r.At, calls); wrong != "" {
				w.t.Errorf("%s was recovered at %v, %s", i.Name, r.At.Sub(w.Began), wrong)
			}
			last = r.At
		}
	}
}

// whyNeedless judges a recovery of an instance. last is the time of the one before it, or zero.
func (w *site) whyNeedless(i *instance, last, at time.Time, calls []*call) string {
	isDuring := func(upgrade [2]time.Time) bool { return at.After(upgrade[0]) && at.Before(upgrade[1]) }
	// A call without a result for the instance is a cause too. That includes the calls from before a new one joined.
	isCause := func(c *call) bool {
		v := c.resultOf(i)
		// A caller that is cut off reports its misses only after the partition.
		isUnreported := c.from != nil && !c.from.Always(c.began, last.Add(settleTime), isCallable)
		isNews := c.ended.After(last.Add(-allowance)) || isUnreported
		return c.selects(i) && isNews && c.began.Before(at) && (v == nil || v.Executed != client.Yes)
	}
	switch {
	case slices.ContainsFunc(w.purgers.upgrades, isDuring):
		return "during an upgrade"
	case !last.IsZero() && !i.Always(last.Add(-atOnce), last.Add(atOnce), works):
		return "" // the reply to the last recovery may have been lost
	case last.IsZero() && !i.Always(at.Add(-recoveryGap), at, (*facts).HasHadSidecar):
		return "" // a new instance gets one, because a caller cannot know what it has missed
	case at.Sub(last) < recoveryGap:
		return "too soon after the last time"
	case !slices.ContainsFunc(calls, isCause):
		return "although all of its results were yes"
	default:
		return ""
	}
}
