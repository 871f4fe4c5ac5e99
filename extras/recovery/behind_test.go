package recovery

import (
	"testing"
	"time"
)

func (c *cluster) overload() {
	for _, s := range c.sites {
		s.machine.SetBehind(true)
	}
}

func TestANodeThatIsBehindDelaysOnlyDoubtfulAdoptions(t *testing.T) {
	seemLost := func(c *cluster, a *site) {
		c.overload()
		c.purgeSlowly(a, time.Minute)
		c.run(2 * tick)
		a.side = 1
		c.detect()
	}
	runScripts(t, map[string]script{
		"a holder that is only late": func(c *cluster, a, b, _, _ *site) {
			seemLost(c, a)
			c.run(behindMax / 2)
			c.stop(b)
			c.heal()
			c.wantFlushes(0, 0, 0, 0)
		},
		"an overload that does not end": func(c *cluster, a, _, _, _ *site) {
			seemLost(c, a)
			c.run(behindMax + 15*time.Second)
			c.wantFlushes(0, 1, 1, 1)
		},
		"a holder that has exited": func(c *cluster, a, _, x, _ *site) {
			c.overload()
			c.owe(a, x)
			x.isSick = false
			c.crash(a)
			c.wait(5 * time.Second)
			c.wantFlushes(0, 0, 1, 0)
		},
		"a closed hold in an old state file": func(c *cluster, a, _, x, _ *site) {
			c.run(tick)
			c.owe(a, x)
			x.isSick = false
			c.run(5 * time.Second)
			c.kill(a)
			a.side = 1
			c.boot(a)
			a.machine.SetBehind(true)
			c.run(behindMax / 2)
			c.heal()
			c.wantFlushes(0, 0, 0, 0)
		},
	})
}

func TestInAnOverloadHoldsShrinkRarelyAndGrowAtOnce(t *testing.T) {
	c := newCluster(t, 20, 1)
	c.overload()
	sick := c.sites[:8]
	callers := c.sites[8:]
	for _, s := range callers {
		c.owe(s, sick...)
	}
	c.wantWrites(len(callers), func() {
		for _, s := range sick[1:] {
			s.isSick = false
			c.run(2 * quietFor)
		}
	})
	c.owe(callers[0], callers[1])
	c.crash(callers[0])
	c.heal()
	c.wantSettled()
}

func TestRepetitionsWaitLongOnlyAfterLongFailuresInAnOverload(t *testing.T) {
	for _, tt := range []struct {
		isOverloaded bool
		failsFor     time.Duration
		waits        bool
	}{{false, 20 * retryMin, false}, {true, 2 * retryMin, false}, {true, 20 * retryMin, true}} {
		c := newCluster(t, 20, 1)
		x := c.sites[0]
		callers := c.sites[1:]
		for _, s := range callers {
			c.owe(s, x)
			s.machine.SetBehind(tt.isOverloaded)
		}
		c.run(tt.failsFor - 2*retryMin)
		x.isSick = false
		x.side = 1 // too briefly to be down
		c.run(2 * retryMin)
		x.side = 0
		c.run(4 * retryMin)
		if isWaiting := callers[0].machine.KeptBytes() > 0; isWaiting != tt.waits {
			t.Errorf("%+v: the request still waits: %v", tt, isWaiting)
		}
		c.run(behindMax)
		if stats := callers[0].machine.Stats(); stats.Repeated != 1 {
			t.Errorf("%+v: the request was not repeated: %+v", tt, stats)
		}
	}
}

func TestInAnOverloadManyInstancesGetTheirNextRepetitionTogether(t *testing.T) {
	for _, tt := range []struct {
		instances              int
		isOverloaded, inRounds bool
	}{{12, true, true}, {12, false, false}, {2, true, false}} {
		c := newCluster(t, tt.instances+1, 1)
		caller := c.sites[0]
		for range repeatsMax + 1 {
			c.owe(caller, c.sites[1:]...)
		}
		m := caller.machine
		m.SetBehind(tt.isOverloaded)
		now := c.now.Truncate(roundEvery).Add(roundEvery)
		starts := map[time.Time]bool{}
		for _, d := range m.sortedDebts() {
			now = now.Add(roundEvery / 20)
			if _, hasNext := m.Repeated(now, d.next(), HasRun); hasNext {
				starts[now] = true
			} else {
				starts[d.retryAt] = true
			}
		}
		if (len(starts) == 1) != tt.inRounds {
			t.Errorf("%+v: the next repetitions start at %d different times", tt, len(starts))
		}
	}
}
