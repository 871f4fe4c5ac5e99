package recovery

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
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

func TestARequestIsKeptOnceAndCountsWithItsSize(t *testing.T) {
	tell(t, stories{
		"other users and headers make other requests": func(s *solo) {
			s.owe("b", samePage)
			size := s.m.KeptBytes()
			s.owe("b", samePage, func(c *Call) { c.Request.User++ })
			s.owe("b", samePage, func(c *Call) { c.Request.Meta = []protocol.Tag{{Key: "host"}} })
			s.want("requests", s.debt("b").owed(), 3)
			s.want("bytes of one", size, keptOverhead+placeBytes+len("purge/same"))
			s.want("a header costs more than its text", s.m.KeptBytes() > 3*size+len("host"), true)
		},
		"the payload is a copy": func(s *solo) {
			c := s.call(Result{Name: "b"}).having(samePage)
			s.end(c)
			clear(c.Request.Payload)
			s.want("the wait", s.untilRepeat(), time.Duration(0))
			s.want("the payload", string(s.repeats[0].Request.Payload), "/same")
		},
		"a failed request absorbs equal ones, and keeps its age": func(s *solo) {
			first := s.now
			again := func(s *solo) { s.owe("b", samePage) }
			seq(again, steps, delivers(HasFailed), again)(s)
			s.want("requests", s.debt("b").owed(), 1)
			seq(passes(retryMin), steps, again, delivers(HasFailed))(s)
			s.want("requests after an overlap", s.debt("b").owed(), 1)
			s.want("the oldest", s.debt("b").oldest(), first)
			stops(s)
			s.want("bytes in the end", s.m.KeptBytes(), 0)
		},
		"the debt that is largest now makes room": func(s *solo) {
			for range 3 {
				seq(owed("b"), steps, delivers(HasRun))(s)
			}
			seq(owed("c"), owed("c"), owed("a"))(s)
			s.m.LimitKept(s.m.KeptBytes())
			s.owe("b")
			s.want("the reason of c", s.mark("c").Why, whyBytes)
			s.want("requests of the others", s.debt("a").owed()+s.debt("b").owed(), 2)
		},
		"much memory does not raise the limit": func(s *solo) {
			s.m.LimitKept(2 * KeptBytesMax)
			s.want("the limit", s.m.keptBytesMax, KeptBytesMax)
		},
	})
}
