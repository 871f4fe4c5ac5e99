package recovery

import (
	"testing"
	"time"
)

func TestOnlyBytesAndAgeLimitKeptRequests(t *testing.T) {
	purgePage := func(c *cluster, s *site) { s.machine.CallEnded(c.now, c.begin(s, "/page"), s.table) }
	runScripts(t, map[string]script{
		"a backlog that takes long": func(c *cluster, a, _, x, _ *site) {
			x.isSick = true
			for range 3000 {
				c.purge(a)
			}
			c.heal()
			c.wantFlushes(0, 0, 0, 0)
		},
		"the largest backlog gives way": func(c *cluster, a, _, x, y *site) {
			for range 10 {
				c.owe(a, x)
			}
			a.machine.LimitKept(a.machine.KeptBytes())
			x.isSick = false
			c.owe(a, y)
			c.heal()
			c.wantFlushes(0, 0, 1, 0)
		},
		"equal requests are kept once, unless one is on its way": func(c *cluster, a, _, x, _ *site) {
			x.isSick = true
			for range 100 {
				purgePage(c, a)
			}
			x.isSick = false
			c.step(a)
			x.isSick = true
			purgePage(c, a)
			c.heal()
			if got := a.machine.Stats().Repeated; got != 2 {
				c.t.Errorf("%d repetitions, want 2", got)
			}
		},
		"equal requests do not postpone the flush": func(c *cluster, a, _, x, _ *site) {
			x.isSick = true
			for range (DeliverWithin + time.Second) / tick {
				purgePage(c, a)
				c.run(tick)
			}
			c.heal()
			c.wantFlushes(0, 0, 1, 0)
		},
	})
}
