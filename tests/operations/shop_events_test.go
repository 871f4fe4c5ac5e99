package operations

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/tests/world"
)

func TestCachesStayRight(t *testing.T) {
	skipRandom(t)
	kinds := []string{world.Kubernetes, world.DNS, world.File, world.Seeds}
	for seed := *from; seed < *from+*seeds; seed++ {
		kind := kinds[seed%uint64(len(kinds))]
		hasKey := seed/uint64(len(kinds))%2 == 0
		t.Run(fmt.Sprint(kind, "-repeat-", hasKey, "-", seed), func(t *testing.T) {
			runShop(t, kind, seed, hasKey, func(s *shop) {
				for range 2 {
					s.live(incidents[s.random.IntN(len(incidents))])
				}
			})
		})
	}
}

// Few random runs would miss some incidents.
func TestCachesStayRightInEachIncident(t *testing.T) {
	quick.SkipHeavy(t)
	for _, hasKey := range []bool{false, true} {
		t.Run(fmt.Sprint("repeat-", hasKey), func(t *testing.T) {
			runShop(t, world.Kubernetes, *from, hasKey, func(s *shop) {
				for _, i := range incidents {
					s.live(i)
				}
			})
		})
	}
}

func runShop(t *testing.T, kind string, seed uint64, hasKey bool, live func(*shop)) {
	withSource(t, kind, func(t *testing.T, source *world.Source) {
		s := newShop(t, source, seed, hasKey)
		defer s.keepDoing(0, 2*time.Second, func(n int, _ *rand.Rand) { s.changePage(fmt.Sprint("/", n), n%2) })()
		s.Sleep(5 * time.Second)
		live(s)
	})
}

// An incident ends with all instances healthy.
type incident struct {
	name string
	do   func(*shop)
	// isGentle means that it needs no flush if the routes have repeat.
	isGentle bool
}

var incidents = []incident{
	{"a short outage of a cache", (*shop).missBriefly, true},
	{"a gateway that is cut off", func(s *shop) { s.cutOffGateway(0) }, true},
	{"a new price during an outage", func(s *shop) { s.changePriceDuringOutage(false) }, true},
	{"a purge just after the return, before the reload", (*shop).purgeBeforeReload, true},
	{"a new price that cannot be loaded at first", func(s *shop) { s.changePriceDuringOutage(true) }, false},
	{"trouble of a caller during an outage", (*shop).troubleCallerDuringOutage, false},
	{"a restart of all sidecars", func(s *shop) { s.restartAll(nil) }, false},
	{"a restart of all sidecars with a dead machine", func(s *shop) { s.restartAll(s.anyCache()) }, false},
	{"a caller that is lost behind a partition", (*shop).loseCallerBehindPartition, false},
	{"a caller that is lost during a call", (*shop).loseOpenCall, false},
	{"a caller that crashes while it is cut off", (*shop).crashWhileCutOff, false},
	{"a restart in which the gateways are back first", (*shop).startGatewaysFirst, false},
	{"a gateway that is cut off for a minute", func(s *shop) { s.cutOffGateway(time.Minute) }, true},
	{"a scale-up", (*shop).scaleUp, false},
	{"an upgrade or a rollback during an outage", (*shop).rollBackDuringOutage, false}, // last: it changes the key
}

// live runs an incident, and judges the caches when they have had the time to recover.
func (s *shop) live(i incident) {
	s.log(i.name)
	flushes := s.flushes()
	i.do(s)
	ended := time.Now()
	s.Sleep(settleTime + recoveryTime)
	for _, c := range s.caches {
		s.wantFresh(c, ended)
	}
	if s.hasKey && i.isGentle && s.flushes() > flushes {
		s.t.Errorf("%s has caused a flush", i.name)
	}
	if s.t.Failed() {
		s.t.FailNow()
	}
}

func (s *shop) log(what ...any) { s.t.Log(append([]any{time.Since(s.Began)}, what...)...) }

func (s *shop) anyCache() *cache      { return s.caches[s.random.IntN(len(s.caches))] }
func (s *shop) anyGateway() *instance { return s.gateways[s.random.IntN(len(s.gateways))] }

// during lets a cache miss calls for one of several reasons while something else happens.
func (s *shop) during(c *cache, meanwhile func()) {
	stall := func(is bool) func() { return func() { s.change(func() { c.isStalled = is }) } }
	outages := []struct {
		name       string
		begin, end func()
	}{
		{"is cut off", func() { s.Partition(c.instance) }, s.Heal},
		{"loses its sidecar", c.Kill, c.Start},
		{"stops its sidecar", c.Stop, c.Start},
		{"is frozen", c.Pause, c.Resume},
		{"stalls", stall(true), stall(false)},
		{"closes its port", c.app.Kill, func() { s.open(c) }},
	}
	o := outages[s.random.IntN(len(outages))]
	s.log(c.Name, o.name)
	o.begin()
	meanwhile()
	o.end()
	s.log(c.Name, "is back")
}

func (s *shop) missBriefly() {
	s.during(s.anyCache(), func() { s.sleepUpTo(20 * time.Second) })
}

func (s *shop) cutOffGateway(least time.Duration) {
	s.Partition(s.anyGateway())
	s.Sleep(least)
	s.sleepUpTo(longest)
	s.Heal()
}

// changePriceDuringOutage reloads the applications and then purges the product, as the guide does.
func (s *shop) changePriceDuringOutage(failsAtFirst bool) {
	c := s.anyCache()
	g := s.anyGateway()
	s.during(c, func() {
		s.Sleep(6 * time.Second) // it misses another purge first
		s.change(func() { s.price++ })
		s.send(g, "POST /all/reload")
		s.send(g, "PURGE "+productPage)
		s.change(func() { c.failsReloads = failsAtFirst })
	})
	s.Sleep(20 * time.Second)
	s.change(func() { c.failsReloads = false })
}

// purgeBeforeReload lets a cache miss only the reload. The manual promises the new price only with repeat.
func (s *shop) purgeBeforeReload() {
	if !s.hasKey {
		return
	}
	c := s.anyCache()
	g := s.anyGateway()
	c.app.Kill()
	s.change(func() { s.price++ })
	s.send(g, "POST /all/reload")
	s.open(c)
	s.send(g, "PURGE "+productPage)
}

// loseOpenCall ends a gateway during its first call that misses a cache.
func (s *shop) loseOpenCall() {
	c := s.anyCache()
	s.change(func() { c.isStalled = true })
	s.Go(func() { s.changePage(fmt.Sprint("/open-", time.Now().UnixNano()), 0) })
	s.Sleep(writeTime + time.Millisecond)
	s.gateways[0].Kill()
	s.change(func() { c.isStalled = false })
	s.gateways[0].Start()
}

// crashWhileCutOff leaves the misses of a gateway only on its disk.
func (s *shop) crashWhileCutOff() {
	g := s.gateways[0]
	s.Partition(g)
	s.changePage(fmt.Sprint("/saved-", time.Now().UnixNano()), 0)
	s.Sleep(writeTime + time.Millisecond)
	g.Kill()
	s.Heal()
	g.Start()
}

// startGatewaysFirst restarts all sidecars. The purges of the first seconds find no route within their timeout.
func (s *shop) startGatewaysFirst() {
	s.stopAll(s.Machines)
	for _, g := range s.gateways {
		g.Start()
	}
	s.Sleep(10 * time.Second)
	for _, c := range s.caches {
		c.Start()
	}
}

// troubleCaller lets something happen to a gateway that has open calls and kept requests, and returns the end of that.
func (s *shop) troubleCaller(g *instance) (end func()) {
	cutOff := func() { s.Partition(g) }
	vanish := func() {
		cutOff()
		g.Kill()
		if err := os.RemoveAll(g.Node.Dir() + "/state"); err != nil {
			s.t.Fatal(err)
		}
	}
	troubles := []struct {
		name       string
		begin, end func()
	}{
		{"stops", g.Stop, g.Start},
		{"crashes", g.Kill, g.Start},
		{"is frozen", g.Pause, g.Resume},
		{"is cut off", cutOff, func() {}},
		{"vanishes with its disk", vanish, g.Start},
		{"crashes while it is cut off", func() {
			cutOff()
			s.sleepUpTo(10 * time.Second)
			g.Kill()
		}, g.Start},
	}
	t := troubles[s.random.IntN(len(troubles))]
	s.log(g.Name, t.name)
	t.begin()
	return func() {
		s.Heal()
		t.end()
	}
}

func (s *shop) troubleCallerDuringOutage() {
	var end func()
	s.during(s.anyCache(), func() {
		s.sleepUpTo(12 * time.Second)
		end = s.troubleCaller(s.anyGateway())
		s.sleepUpTo(10 * time.Second)
	})
	s.sleepUpTo(longest)
	end()
}

// loseCallerBehindPartition lets a cache take a caller for lost, which goes on to miss it and is lost only then.
func (s *shop) loseCallerBehindPartition() {
	c := s.anyCache()
	s.change(func() { c.isStalled = true })
	s.Sleep(8 * time.Second)
	s.Partition(c.instance, s.gateways[1])
	s.change(func() { c.isStalled = false })
	s.Sleep(settleTime)
	s.gateways[0].Kill()
	if err := os.RemoveAll(s.gateways[0].Node.Dir() + "/state"); err != nil {
		s.t.Fatal(err)
	}
	s.Sleep(time.Second)
	s.Heal()
	s.gateways[0].Start()
}

// restartAll stops all sidecars together, and starts them in any order. One machine can stay dead for a while.
func (s *shop) restartAll(dead *cache) {
	s.stopAll(s.Machines)
	nodes := slices.Clone(s.Machines)
	if dead != nil {
		s.Partition(dead.instance)
		nodes = except(nodes, dead.instance)
	}
	s.random.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	for _, n := range nodes {
		n.Start()
		s.sleepUpTo(6 * time.Second)
	}
	if dead != nil {
		s.Sleep(20 * time.Second)
		s.Heal()
		dead.Start()
	}
}

// rollBackDuringOutage removes the key or adds it, and restarts one sidecar after another. These nodes have one
// version, so only the tests of package compat have older sidecars.
func (s *shop) rollBackDuringOutage() {
	away := s.anyCache()
	away.Kill()
	s.sleepUpTo(10 * time.Second)
	g := s.anyGateway()
	end := s.troubleCaller(g)
	s.change(func() { s.hasKey = !s.hasKey })
	for _, n := range except(s.Machines, away.instance, g) {
		n.Stop()
		n.Start()
		s.sleepUpTo(4 * time.Second)
	}
	away.Start()
	s.sleepUpTo(settleTime)
	end()
}

// scaleUp adds pods that load their data, miss purges and then become ready. They must not wait for each other.
func (s *shop) scaleUp() {
	const pods = 5
	const readyFor = 5 * time.Second
	first := len(s.caches)
	if !s.onKubernetes() || first > pods {
		return
	}
	for range pods {
		c := s.addCache()
		s.list(c.instance, world.Unready)
		c.Start()
		s.load(c)
	}
	s.Sleep(5 * time.Second)
	ready := time.Now()
	for _, c := range s.caches[first:] {
		s.open(c)
		s.list(c.instance, world.Ready)
	}
	s.Sleep(readyFor)
	for _, c := range s.caches[first:] {
		s.wantFresh(c, ready)
	}
}
