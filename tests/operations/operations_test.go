package operations

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/tests/world"
)

var (
	seeds = flag.Uint64("seeds", 10, "the number of runs; the kinds of sources take turns")
	from  = flag.Uint64("from", 1, "the first seed")
)

// skipRandom leaves random events to the full run. The short one has each event once, in the test that follows.
func skipRandom(t *testing.T) {
	if testing.Short() {
		t.Skip("random events need -short=false or -seeds")
	}
}

func TestOutcomesAreTrueInOrdinaryOperation(t *testing.T) {
	skipRandom(t)
	kinds := []string{world.Kubernetes, world.DNS, world.File, world.Seeds, world.Gossip}
	for seed := *from; seed < *from+*seeds; seed++ {
		kind := kinds[seed%uint64(len(kinds))]
		t.Run(fmt.Sprint(kind, "-", seed), func(t *testing.T) {
			run(t, kind, seed, func(w *site) {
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
	for _, kind := range []string{world.Kubernetes, world.DNS, world.Seeds, world.Gossip} {
		t.Run(kind, func(t *testing.T) {
			run(t, kind, *from, func(w *site) {
				for _, o := range operations {
					w.operate(o)
				}
				if w.Source.ListsAll() {
					w.operate(operation{"a long outage of the sidecar", (*site).loseSidecarForLong})
				}
			})
		})
	}
}

// run makes calls during some operations, and checks them.
func run(t *testing.T, kind string, seed uint64, operate func(*site)) {
	withSource(t, kind, func(t *testing.T, s *world.Source) {
		w := newSite(t, s, seed)
		var calls []*call
		var calling sync.WaitGroup
		stop := make(chan struct{})
		calling.Go(func() { calls = w.callUntil(stop, rand.New(rand.NewPCG(seed, 2))) })
		stopPurging := w.keepDoing(0, 2*time.Second, w.purge)
		operate(w)
		close(stop)
		stopPurging()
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
	from          *instance // nil for site.caller
}

// timeout is that of all calls. It is longer than all delays that the rules allow.
const timeout = 3 * time.Second

func (w *site) callUntil(stop <-chan struct{}, random *rand.Rand) (calls []*call) {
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
		c.Results, err = w.caller.Node.Client().Multicall(w.t.Context(), method, client.Text(c.body), opts...)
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
	do   func(*site, *instance)
}

var operations = []operation{
	{"a deployment", (*site).replaceAll},
	{"a replaced instance", (*site).replace},
	{"a scale-out", func(w *site, _ *instance) { w.deploy() }},
	{"a scale-in", (*site).remove},
	{"maintenance", (*site).maintain},
	{"a restart of the sidecar", (*site).restartSidecar},
	{"a crash of the sidecar", (*site).crashSidecar},
	{"a restart of the application", (*site).restartApp},
	{"a pause", (*site).pause},
	{"a partition", (*site).cutOff},
	{"a lost machine", (*site).lose},
	{"an instance without a sidecar", (*site).deployBare},
	{"a wrong certificate", (*site).breakRoute},
	{"a source that is away", (*site).loseSource},
	{"an upgrade of the sidecars", (*site).upgrade},
	{"restarts behind a partition", (*site).restartBehindPartition},
	{"a deployment during an outage", (*site).replaceDuringOutage},
}

// longest is the longest time for which an instance is broken. The member list reports it only for a minute.
const longest = 100 * time.Second

func (w *site) operate(o operation) {
	if len(w.running) < 2 {
		w.deploy()
	}
	victim := w.running[w.random.IntN(len(w.running))]
	w.t.Logf("%v: %s, at %s", time.Since(w.Began), o.name, victim.Name)
	o.do(w, victim)
	w.sleepUpTo(20 * time.Second)
}

func (w *site) replaceAll(*instance) {
	for _, old := range slices.Clone(w.running) {
		w.replace(old)
	}
}

// replace stops the old instance before or after it starts the new one.
func (w *site) replace(old *instance) {
	if w.random.IntN(2) == 0 {
		w.deploy()
		w.remove(old)
	} else {
		w.remove(old)
		w.deploy()
	}
}

// maintain switches a machine off, and leaves it on the list.
func (w *site) maintain(i *instance) {
	w.stopApp(i)
	w.stopSidecar(i)
	w.Partition(i)
	w.stayBroken(i, probeLag, longest)
	w.Heal()
	i.Start()
	w.startApp(i)
	w.admit(i)
}

func (w *site) restartSidecar(i *instance) {
	w.stopSidecar(i)
	w.stayBroken(i, probeLag, longest/4)
	i.Start()
	w.admit(i)
}

func (w *site) crashSidecar(i *instance) {
	i.Kill()
	w.stayBroken(i, probeLag, longest)
	i.Start()
	w.admit(i)
}

// loseSidecarForLong lasts until the member list has dropped the instance. Few random outages do.
func (w *site) loseSidecarForLong(i *instance) {
	i.Kill()
	w.Sleep(longest)
	if w.onKubernetes() {
		w.withdraw(i, world.Unready)
		w.Sleep(30 * time.Second)
	}
	i.Start()
	w.admit(i)
}

func (w *site) restartApp(i *instance) {
	w.stopApp(i)
	w.stayBroken(i, probeLag, longest/4)
	w.startApp(i)
	w.admit(i)
}

func (w *site) pause(i *instance) {
	i.Pause()
	w.stayBroken(i, probeLag, longest)
	i.Resume()
	w.admit(i)
}

func (w *site) cutOff(i *instance) {
	w.Partition(i)
	w.stayBroken(i, lostLag, longest)
	w.Heal()
	w.admit(i)
}

// lose switches a machine off without a warning. The platform replaces its instance.
func (w *site) lose(i *instance) {
	w.running = except(w.running, i)
	i.Set(func(f *facts) { f.IsOn = false })
	i.Kill()
	w.stopApp(i)
	w.Sleep(lostLag)
	if !w.Source.ListsAll() {
		w.Sleep(longest) // only the member list knows the instance, and time does not end it
		w.forget(w.caller, i)
	}
	w.list(i, world.Unlisted)
	w.deploy()
	w.sleepUpTo(longest)
}

func (w *site) deployBare(*instance) {
	i := w.create()
	w.startApp(i)
	w.admit(i)
	w.Sleep(ttl)
	w.sleepUpTo(longest)
	w.remove(i)
}

func (w *site) breakRoute(i *instance) {
	const reloadLag = 3 * time.Second
	i.Set(func(f *facts) { f.HasBrokenRoute = true })
	w.reroute(i, wrongURL)
	w.Sleep(2 * reloadLag)
	w.sleepUpTo(longest / 4)
	w.reroute(i, goodURL)
	w.Sleep(reloadLag)
	i.Set(func(f *facts) { f.HasBrokenRoute = false })
}

func (w *site) reroute(i *instance, url string) {
	w.routes[i] = url
	i.Node.Reconfigure()
}

// loseSource makes the source fail while an instance has trouble that does not change the list.
func (w *site) loseSource(i *instance) {
	w.Sleep(ttl * 5 / 4) // the sidecars have the newest list
	w.Change(func() { w.IsAway = true })
	troubles := []func(*instance){w.restartSidecar, w.crashSidecar, w.restartApp, w.cutOff}
	troubles[w.random.IntN(len(troubles))](i)
	w.Change(func() { w.IsAway = false })
	w.Sleep(ttl * 5 / 4) // they have repeated their queries
}
