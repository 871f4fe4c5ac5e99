package operations

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/rpc/client"
)

var (
	seeds = flag.Uint64("seeds", 10, "the number of runs; the kinds of sources take turns")
	from  = flag.Uint64("from", 1, "the first seed")
)

// runs returns the number of random runs of a test in which some kinds take turns. The quick form has each kind once.
func runs(kinds int) uint64 {
	if testing.Short() {
		return uint64(kinds)
	}
	return *seeds
}

func TestOutcomesAreTrueInOrdinaryOperation(t *testing.T) {
	quick.SkipHeavy(t)
	kinds := []string{kindKubernetes, kindDNS, kindFile, kindStatic, kindGossip}
	for seed := *from; seed < *from+runs(len(kinds)); seed++ {
		kind := kinds[seed%uint64(len(kinds))]
		t.Run(fmt.Sprint(kind, "-", seed), func(t *testing.T) {
			run(t, kind, seed, func(w *world) {
				for range 4 {
					w.operate(operations[w.random.IntN(len(operations))])
				}
			})
		})
	}
}

// Few random runs would miss some operations.
func TestOutcomesAreTrueInEachOperation(t *testing.T) {
	quick.SkipHeavy(t)
	for _, kind := range []string{kindKubernetes, kindDNS, kindStatic, kindGossip} {
		t.Run(kind, func(t *testing.T) {
			run(t, kind, *from, func(w *world) {
				for _, o := range operations {
					w.operate(o)
				}
				if w.source.isComplete() {
					w.operate(operation{"a long outage of the sidecar", (*world).loseSidecarForLong})
				}
			})
		})
	}
}

// run makes calls during some operations, and checks them.
func run(t *testing.T, kind string, seed uint64, operate func(*world)) {
	t.Parallel()
	s := newSource(t, kind)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, s, seed)
		var calls []*call
		var calling sync.WaitGroup
		stop := make(chan struct{})
		calling.Go(func() { calls = w.callUntil(stop, rand.New(rand.NewPCG(seed, 2))) })
		calling.Go(func() { w.purgeUntil(stop, rand.New(rand.NewPCG(seed, 3))) })
		operate(w)
		close(stop)
		calling.Wait()
		w.Sleep(time.Until(w.lastChange().Add(recoveryTime)))
		w.check(calls)
	})
}

// A call is a multicall with its results.
type call struct {
	*client.Results

	body, require string
	workload      string // empty: all instances
	isRolling     bool
	began, ended  time.Time
	from          *instance // nil for world.caller
}

// timeout is that of all calls. It is longer than all delays that the rules allow.
const timeout = 3 * time.Second

func (w *world) callUntil(stop <-chan struct{}, random *rand.Rand) (calls []*call) {
	for {
		// After a long pause, the sidecar has had no reason to query its source.
		pauses := []time.Duration{100 * time.Millisecond, time.Second, time.Second, 8 * time.Second}
		select {
		case <-stop:
			return calls
		case <-time.After(time.Duration(random.Int64N(int64(pauses[random.IntN(len(pauses))])))):
		}
		c := &call{
			body: fmt.Sprint(len(calls)), require: []string{"members", "serving"}[random.IntN(2)],
			isRolling: random.IntN(5) == 0, began: time.Now(),
		}
		opts := []client.CallOption{client.Require(c.require), client.Timeout(timeout)}
		if c.isRolling {
			opts = append(opts, client.Batch(1))
		}
		if random.IntN(2) == 0 {
			opts = append(opts, client.Serving(method)) // like the gateway
		}
		if w.onKubernetes() && random.IntN(3) == 0 {
			c.workload = "cart" // that of the caller, so it always has an instance
			opts = append(opts, client.InWorkload(c.workload))
		}
		var err error
		c.Results, err = w.caller.Client().Multicall(w.t.Context(), method, client.Text(c.body), opts...)
		if err != nil {
			w.t.Error(err)
			return calls
		}
		c.ended = time.Now()
		calls = append(calls, c)
	}
}

// An operation is something that happens to a healthy instance on an ordinary day. Afterwards, all instances are
// healthy or removed.
type operation struct {
	name string
	do   func(*world, *instance)
}

var operations = []operation{
	{"a deployment", (*world).replaceAll},
	{"a replaced instance", (*world).replace},
	{"a scale-out", func(w *world, _ *instance) { w.deploy() }},
	{"a scale-in", (*world).remove},
	{"maintenance", (*world).maintain},
	{"a restart of the sidecar", (*world).restartSidecar},
	{"a crash of the sidecar", (*world).crashSidecar},
	{"a restart of the application", (*world).restartApp},
	{"a pause", (*world).pause},
	{"a partition", (*world).cutOff},
	{"a lost machine", (*world).lose},
	{"an instance without a sidecar", (*world).deployBare},
	{"a wrong certificate", (*world).breakRoute},
	{"a source that is away", (*world).loseSource},
	{"an upgrade of the sidecars", (*world).upgrade},
	{"restarts behind a partition", (*world).restartBehindPartition},
	{"a deployment during an outage", (*world).replaceDuringOutage},
}

// longest is the longest time for which an instance is broken. The member list reports it only for a minute.
const longest = 100 * time.Second

func (w *world) operate(o operation) {
	if len(w.running) < 2 {
		w.deploy()
	}
	victim := w.running[w.random.IntN(len(w.running))]
	w.t.Logf("%v: %s, at %s", time.Since(w.began), o.name, victim.Name)
	o.do(w, victim)
	w.sleepUpTo(20 * time.Second)
}

func (w *world) replaceAll(*instance) {
	for _, old := range slices.Clone(w.running) {
		w.replace(old)
	}
}

// replace stops the old instance before or after it starts the new one.
func (w *world) replace(old *instance) {
	if w.random.IntN(2) == 0 {
		w.deploy()
		w.remove(old)
	} else {
		w.remove(old)
		w.deploy()
	}
}

// maintain switches a machine off, and leaves it on the list.
func (w *world) maintain(i *instance) {
	w.stopApp(i)
	w.stopSidecar(i)
	w.Partition(i.Node)
	w.stayBroken(i, probeLag, longest)
	w.Heal()
	w.startSidecar(i)
	w.startApp(i)
	w.admit(i)
}

func (w *world) restartSidecar(i *instance) {
	w.stopSidecar(i)
	w.stayBroken(i, probeLag, longest/4)
	w.startSidecar(i)
	w.admit(i)
}

func (w *world) crashSidecar(i *instance) {
	w.kill(i)
	w.set(i, func(f *facts) { f.callable = false })
	w.stayBroken(i, probeLag, longest)
	w.startSidecar(i)
	w.admit(i)
}

// loseSidecarForLong lasts until the member list has dropped the instance. Few random outages do.
func (w *world) loseSidecarForLong(i *instance) {
	w.kill(i)
	w.set(i, func(f *facts) { f.callable = false })
	w.Sleep(longest)
	if w.onKubernetes() {
		w.set(i, func(f *facts) { f.ready, f.serves = false, false })
		w.Sleep(30 * time.Second)
	}
	w.startSidecar(i)
	w.admit(i)
}

func (w *world) restartApp(i *instance) {
	w.stopApp(i)
	w.stayBroken(i, probeLag, longest/4)
	w.startApp(i)
	w.admit(i)
}

func (w *world) pause(i *instance) {
	i.Pause()
	w.set(i, func(f *facts) { f.callable = false })
	w.stayBroken(i, probeLag, longest)
	i.Resume()
	w.set(i, func(f *facts) { f.callable = true })
	w.admit(i)
}

func (w *world) cutOff(i *instance) {
	defer w.purgers.wasCutOff(i, time.Now())
	w.Partition(i.Node)
	w.set(i, func(f *facts) { f.callable = false })
	w.stayBroken(i, lostLag, longest)
	w.Heal()
	w.set(i, func(f *facts) { f.callable = true })
	w.admit(i)
}

// lose switches a machine off without a warning. The platform replaces its instance.
func (w *world) lose(i *instance) {
	w.running = slices.DeleteFunc(w.running, func(other *instance) bool { return other == i })
	w.Partition(i.Node)
	w.kill(i)
	w.stopApp(i)
	w.set(i, func(f *facts) { f.callable = false })
	w.Sleep(lostLag)
	if !w.source.isComplete() {
		w.Sleep(longest) // only the member list knows the instance, and time does not end it
		w.forget(w.caller, i)
	}
	w.set(i, func(f *facts) { f.listed, f.ready = false, false })
	w.deploy()
	w.sleepUpTo(longest)
}

func (w *world) deployBare(*instance) {
	i := w.create()
	w.startApp(i)
	w.admit(i)
	w.Sleep(ttl)
	w.sleepUpTo(longest)
	w.remove(i)
}

func (w *world) breakRoute(i *instance) {
	const reloadLag = 3 * time.Second
	w.set(i, func(f *facts) { f.callable = false })
	i.routeURL = wrongURL
	i.Reconfigure()
	w.Sleep(2 * reloadLag)
	w.sleepUpTo(longest / 4)
	i.routeURL = goodURL
	i.Reconfigure()
	w.Sleep(reloadLag)
	w.set(i, func(f *facts) { f.callable = true })
}

// loseSource makes the source fail while an instance has trouble that does not change the list.
func (w *world) loseSource(i *instance) {
	w.Sleep(ttl * 5 / 4) // the sidecars have the newest list
	w.isAway = true
	w.source.publish(w.instances, w.isAway)
	troubles := []func(*instance){w.restartSidecar, w.crashSidecar, w.restartApp, w.cutOff}
	troubles[w.random.IntN(len(troubles))](i)
	w.isAway = false
	w.source.publish(w.instances, w.isAway)
	w.Sleep(ttl * 5 / 4) // they have repeated their queries
}
