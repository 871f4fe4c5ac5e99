package operations

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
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

// purgers makes calls through the sidecars of all instances. Unlike world.caller, these restart and are cut off. Only
// the rules of recovery apply to their calls.
type purgers struct {
	mu        sync.Mutex // guards the rest
	instances []*instance
	calls     []*call
	crashes   map[*instance][]time.Time
	cuts      map[*instance][][2]time.Time // from the beginning of a partition until the node has rejoined
	upgrades  [][2]time.Time               // from the first stop until the last flush that it could cause
}

func (p *purgers) add(i *instance) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.Contains(p.instances, i) {
		p.instances = append(p.instances, i)
	}
}

// kill ends the sidecar of an instance without a warning.
func (w *world) kill(i *instance) {
	i.Kill()
	p := &w.purgers
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.crashes == nil {
		p.crashes = map[*instance][]time.Time{}
	}
	p.crashes[i] = append(p.crashes[i], time.Now())
}

// wasCutOff records a partition that has just ended.
func (p *purgers) wasCutOff(i *instance, since time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cuts == nil {
		p.cuts = map[*instance][][2]time.Time{}
	}
	p.cuts[i] = append(p.cuts[i], [2]time.Time{since, time.Now().Add(rejoinTime)})
}

// sharedAt returns the time by which other nodes know the misses of a call. These nodes have no state.folder, so an
// earlier crash of the caller loses them.
func (p *purgers) sharedAt(c *call) time.Time {
	at := c.ended.Add(writeTime)
	for _, cut := range p.cuts[c.from] {
		if at.After(cut[0]) && at.Before(cut[1]) {
			at = cut[1]
		}
	}
	return at
}

// purgeUntil makes a call about once a second. Like a load balancer, it avoids only sidecars that do not run.
func (w *world) purgeUntil(stop <-chan struct{}, random *rand.Rand) {
	p := &w.purgers
	var open sync.WaitGroup
	defer open.Wait()
	for n := 0; ; n++ {
		select {
		case <-stop:
			return
		case <-time.After(time.Duration(random.Int64N(int64(2 * time.Second)))):
		}
		p.mu.Lock()
		from := p.instances[random.IntN(len(p.instances))]
		p.mu.Unlock()
		if from.Running() {
			open.Go(func() { w.purge(from, fmt.Sprint(from.Name, "/", n)) })
		}
	}
}

func (w *world) purge(from *instance, body string) {
	c := &call{body: body, from: from, began: time.Now(), Results: &client.Results{}}
	results, err := from.Client().Multicall(w.t.Context(), method, client.Text(body),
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
func (w *world) upgrade(*instance) {
	w.Sleep(recoveryTime) // for the recoveries of earlier operations
	began := time.Now()
	for _, i := range w.running {
		w.set(i, func(f *facts) { f.callable = false })
		i.Stop()
		w.sleepUpTo(time.Second)
		w.startSidecar(i)
		w.Sleep(2 * time.Second)
	}
	w.Sleep(15 * time.Second)
	w.purgers.upgrades = append(w.purgers.upgrades, [2]time.Time{began, time.Now()})
}

// restartBehindPartition restarts a sidecar twice because it reports errors, before the network is repaired.
func (w *world) restartBehindPartition(i *instance) {
	defer w.purgers.wasCutOff(i, time.Now())
	w.Partition(i.Node)
	w.set(i, func(f *facts) { f.callable = false })
	for range 2 {
		w.Sleep(lostLag)
		i.Stop()
		i.Start()
	}
	w.sleepUpTo(lostLag)
	w.Heal()
	w.set(i, func(f *facts) { f.callable = true })
	w.admit(i)
}

// replaceDuringOutage replaces the callers that know what an instance has missed.
func (w *world) replaceDuringOutage(i *instance) {
	w.set(i, func(f *facts) { f.callable = false })
	w.stopSidecar(i)
	w.Sleep(lostLag)
	for _, other := range slices.Clone(w.running) {
		if other != i {
			w.replace(other)
		}
	}
	w.startSidecar(i)
	w.admit(i)
}

// lastChange returns the time of the last change of any instance.
func (w *world) lastChange() (last time.Time) {
	for _, i := range w.instances {
		if at := i.changes[len(i.changes)-1].at; at.After(last) {
			last = at
		}
	}
	return last
}

// A minute after the last fault, no serving instance has missed a call without a later recovery. A call from before
// the instance first served promises nothing.
func (w *world) missesAreRecovered(c *call, _ []*call) string {
	if !w.promisesRecovery(c) {
		return ""
	}
	deadline := w.lastChange().Add(recoveryTime)
	for _, i := range w.selected(c) {
		known := c.began.Add(-allowance)
		if len(i.runsOf(c.body)) > 0 || !i.now().serves || !i.between(known, known)[0].hasServed {
			continue
		}
		isLater := func(at time.Time) bool { return at.After(c.began) && !at.After(deadline) }
		if !slices.ContainsFunc(i.runsOf(flushBody), isLater) {
			return i.Name + " has missed it, and was not recovered"
		}
	}
	return ""
}

// promisesRecovery reports whether a call is outside of the limits that the manual states.
func (w *world) promisesRecovery(c *call) bool {
	hasRun := slices.ContainsFunc(w.instances, func(i *instance) bool { return len(i.runsOf(c.body)) > 0 })
	if c.isRolling {
		// It must have run to its end, and have succeeded on each instance that was not away.
		hasFailed := func(v client.NodeVerdict) bool {
			return v.Verdict == client.NotAttempted || v.Verdict == client.TimedOut || v.Verdict == client.HandlerGone
		}
		return hasRun && !slices.ContainsFunc(c.Verdicts, hasFailed)
	}
	isTooSoon := func(crash time.Time) bool { return !crash.Before(c.began) && crash.Before(w.purgers.sharedAt(c)) }
	wasAccepted := hasRun || len(c.Verdicts) > 0
	return wasAccepted && !slices.ContainsFunc(w.purgers.crashes[c.from], isTooSoon)
}

// checkRecoveries reports a miss of a purger without a recovery, and each recovery that is needless.
func (w *world) checkRecoveries(calls []*call) {
	for _, c := range w.purgers.calls {
		if wrong := w.missesAreRecovered(c, nil); wrong != "" {
			w.t.Errorf("%s: call %s from %v to %v, %s", wrong, c.body, c.began.Sub(w.began), c.ended.Sub(w.began), c)
			break
		}
	}
	calls = slices.Concat(calls, w.purgers.calls)
	for _, i := range w.instances {
		var last time.Time
		for _, at := range i.runsOf(flushBody) {
			if wrong := w.whyNeedless(i, last, at, calls); wrong != "" {
				w.t.Errorf("%s was recovered at %v, %s", i.Name, at.Sub(w.began), wrong)
			}
			last = at
		}
	}
}

// whyNeedless judges a recovery of an instance. last is the time of the one before it, or zero.
func (w *world) whyNeedless(i *instance, last, at time.Time, calls []*call) string {
	isDuring := func(upgrade [2]time.Time) bool { return at.After(upgrade[0]) && at.Before(upgrade[1]) }
	// A call without a result for the instance is a cause too. That includes the calls from before a new one joined.
	isCause := func(c *call) bool {
		v := c.resultOf(i)
		// A caller that is cut off reports its misses only after the partition.
		isUnreported := c.from != nil && !c.from.always(c.began, last.Add(settleTime), isCallable)
		isNews := c.ended.After(last.Add(-allowance)) || isUnreported
		return c.selects(i) && isNews && c.began.Before(at) && (v == nil || v.Executed != client.Yes)
	}
	switch {
	case slices.ContainsFunc(w.purgers.upgrades, isDuring):
		return "during an upgrade"
	case !last.IsZero() && !i.always(last.Add(-atOnce), last.Add(atOnce), works):
		return "" // the reply to the last recovery may have been lost
	case last.IsZero() && !i.always(at.Add(-recoveryGap), at, hasSidecar):
		return "" // a new instance gets one, because a caller cannot know what it has missed
	case at.Sub(last) < recoveryGap:
		return "too soon after the last time"
	case !slices.ContainsFunc(calls, isCause):
		return "although all of its results were yes"
	default:
		return ""
	}
}

func works(f facts) bool { return f.callable && f.runs }

func hasSidecar(f facts) bool { return f.hasSidecar }
