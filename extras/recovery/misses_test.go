package recovery

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/instances"
)

func rolling(c *Call) { c.IsRolling = true }
func cut(c *Call)     { c.IsCut = true }

// wantFollowUp ends a call, and checks what the Machine announces and does for b.
func (s *solo) wantFollowUp(c *Call, want string) {
	s.t.Helper()
	s.want("the announced follow-up", s.m.FollowUps(s.now, c, s.table())["b"], want)
	s.end(c)
	s.want("the follow-up", s.followUp("b"), want)
}

func TestTheResultsOfACallDecideWhatAnInstanceGets(t *testing.T) {
	const none, repetition, recovery = "", api.FollowUpRepetition, api.FollowUpRecovery
	// At first, b has failed and the others have succeeded.
	gets := func(want string, options ...option) story {
		return func(s *solo) { s.wantFollowUp(s.call(Result{Name: "b"}).having(options...), want) }
	}
	unavailable := func(c *Call) { c.Results[0] = Result{Name: "b", Executed: true, IsUnavailable: true} }
	noResult := func(c *Call) { c.Results = c.Results[1:] }
	byID := func(c *Call) { c.Selector.Processes = map[string]*protocol.Member{"b": c.Table.Named("b").Member} }
	noSidecar := seq(forgotten("b"), lists(podOf("b")))
	tell(t, stories{
		"it has failed":               gets(repetition),
		"it is down":                  seq(is("b", down), gets(repetition)),
		"it is reachable and marked":  seq(misses("b"), gets(repetition)),
		"it has left and is marked":   seq(misses("b"), is("b", left), gets(recovery)),
		"its pod is deleted":          seq(podDeleted, gets(none)),
		"it is unknown":               seq(forgotten("b"), gets(none)),
		"one of the others refuses":   gets(repetition, alsoWith(Result{Name: "c", IsRefused: true})),
		"its setting retired with it": seq(retiredSetting, gets(none)),

		"a 503":                     gets(repetition, unavailable),
		"a 503 everywhere":          gets(none, unavailable, nowhereElse),
		"a 503 that cannot be kept": gets(none, unavailable, unkept),
		"a 503 without repeat":      seq(is("b", unrepeating), gets(none, unavailable)),
		"a 503 without a sidecar":   seq(noSidecar, gets(none, unavailable)),

		"a rolling call":                  gets(recovery, rolling, unkept),
		"a rolling call that ran nowhere": gets(none, rolling, nowhereElse),
		"a rolling call that was cut":     gets(none, rolling, cut),
		"a rolling call that failed":      gets(none, rolling, alsoWith(Result{Name: "c", IsAgainst: true})),

		"its named process may return":   seq(is("b", down), gets(repetition, byID)),
		"that process has left":          seq(is("b", left), gets(none, byID)),
		"that process has exited":        seq(is("b", down, exited), gets(none, byID)),
		"that process is replaced":       seq(is("b", down, superseded), gets(none, byID)),
		"that process has had no repeat": seq(is("b", left, unrepeating), gets(recovery, byID)),

		"no result in a cut call to it":    gets(repetition, noResult, toB, cut),
		"no result in an ended call to it": gets(none, noResult, toB),
		"no result in a call to others":    gets(none, noResult, toGroup("x")),
		"no result, and it is unconfirmed": seq(is("b", unconfirmed), gets(none, noResult)),
		"no result, and it is idle":        seq(otherService, gets(none, noResult)),
		"no result from another service":   seq(otherService, is("b", serving("x"), down), gets(none, noResult)),
		"that service had disconnected": seq(
			otherService, is("b", serving("x")), is("b", idle, down), gets(none, noResult)),
		"only its old process would match": seq(preceded("b", 0, with("x")), gets(none, noResult, toGroup("x"))),
	})
}

// retiredSetting leaves the recovery of purge only in the entry of b, which left long ago.
func retiredSetting(s *solo) {
	seq(unconfigured, is("b", left, with(plainRoute)), passes(restart.ExpectedBack+time.Second))(s)
}

func TestAMarkDescribesItsMiss(t *testing.T) {
	tell(t, stories{
		"a member that ended without methods is marked on a guess, which the call does not announce": func(s *solo) {
			seq(otherService, is("b", down))(s)
			s.want("follow-ups", len(s.m.FollowUps(s.now, s.call(), s.table())), 0)
			s.want("marked", marks("b")(s, calls()), true)
		},
		"an address that joins during the call is marked under its name": func(s *solo) {
			s.discover(address("d"))
			c := s.call(Result{Name: "d:1"}).having(unkept, toGroup("x"))
			s.set("d")
			s.end(c)
			s.want("marked", s.isMarked("d"), true)
		},
		"so is a member that only a later round has reached": func(s *solo) {
			c := s.call(Result{Name: "d"}).having(unkept)
			s.set("d")
			s.end(c)
			s.want("marked", s.isMarked("d"), true)
		},
		"a named process that ends during the call gets no repetition": func(s *solo) {
			c := s.call(Result{Name: "b"})
			c.Selector.Processes = map[string]*protocol.Member{"b": s.member("b")}
			s.set("b", left)
			s.wantFollowUp(c, "")
		},
		"only a pod terminates": func(s *solo) {
			seq(is("b", terminating), misses("b"))(s)
			s.want("a pod", s.mark("b").IsPod, true)
		},
		"a node marks itself for a lost message, once it is a member": func(s *solo) {
			s.m.Missed(s.now, "purge", true, &instances.Table{})
			s.m.Missed(s.now, "purge", true, s.table())
			missedAt := s.now
			s.want("own mark", s.m.AwaitsOwn("flush"), true)
			s.untilRecovery()
			s.want("recoveries", s.recoveries, []Recover{{Key{"a", "flush"}, s.member("a"), true, missedAt}})
		},
		"debts share a request": func(s *solo) {
			s.owe("b")
			size := s.m.KeptBytes()
			s.end(s.call(Result{Name: "b"}, Result{Name: "c"}))
			s.want("bytes", s.m.KeptBytes(), 2*size+placeBytes)
		},
		"a slow call holds nothing without a repetition or a recovery": func(s *solo) {
			seq(awaits(unkept), unconfigured, is("b", with(RepeatGroupOf("purge"))), awaits())(s)
			s.want("debts and marks", len(s.m.debts)+len(s.m.marks), 0)
		},
		"a slow call holds an instance that has just withdrawn the method": func(s *solo) {
			s.put(s.member("b"), idle)
			awaits()(s)
			s.want("debts", len(s.m.debts), 1)
		},
	})
}
