package recovery

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/instances"
)

// absence lets b end, and miss a purge two minutes later. The state has its mark. It returns the table for next calls.
func (s *solo) absence(end trait) *instances.Table {
	s.set("b", end)
	s.pass(2 * time.Minute)
	s.miss("b")
	s.step()
	s.stepAfter(time.Minute)
	s.writes = nil
	return s.table()
}

// endIn ends a purge for which an absent instance has no result.
func (s *solo) endIn(table *instances.Table, options ...option) {
	s.m.CallEnded(s.now, s.call().having(options...), table)
}

func TestCallsThatWereOnlyCountedAreNotLost(t *testing.T) {
	// A recovery on the other side of a partition can have run before these calls.
	for name, event := range map[string]story{
		"a step":                  steps,
		"a stop":                  stops,
		"the return of b":         restarts("b"),
		"a recovery elsewhere":    recovered("b"),
		"a call with a new table": func(s *solo) { s.endIn(s.table(), inZone("other")) },
		"many other selectors": func(s *solo) {
			table := s.m.audiences[0].table
			for n := range audiencesMax {
				s.endIn(table, inZone(fmt.Sprint(n)))
			}
			s.want("the audiences", len(s.m.audiences), 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSolo(t)
			table := s.absence(left)
			s.endIn(table)
			s.endIn(table)
			s.m.CallEnded(s.now, s.call(Result{Name: "b"}), table)
			s.want("the calls in the mark", s.mark("b").Calls(), 1)

			event(s)

			s.want("the mark is open", s.isMarked("b"), true)
			s.want("the state lacks nothing, or will get it", s.mark("b").isDirty, true)
			s.want("the mark has the three calls", s.mark("b").Calls() >= 3 && s.mark("b").Calls() <= 4, true)
		})
	}
}

func inZone(zone string) option { return func(c *Call) { c.Selector.Zone = zone } }

func TestACountedMissOfAnInstanceThatIsDownIsSharedAtOnce(t *testing.T) {
	for name, c := range map[string]struct {
		option option
		writes int
	}{"in its mark": {unkept, 1}, "with repeat, also in a hold": {samePage, 2}} {
		t.Run(name, func(t *testing.T) {
			s := newSolo(t)
			s.endIn(s.absence(down), c.option)
			s.want("the pace", s.m.Pace(), Fast)
			s.step()
			s.want("the writes", len(s.writes), c.writes)
		})
	}
}

func TestCountedMissesNeedNoFastStepsBetweenTwoWrites(t *testing.T) {
	s := newSolo(t)
	table := s.absence(down)
	s.endIn(table, unkept)
	s.step()
	s.stepAfter(tick)
	s.endIn(table, unkept)
	s.step()
	s.endIn(table, unkept)
	s.want("the pace", s.m.Pace(), Slow)
	s.want("the time until the write", s.untilWrite(), recountEvery)
	s.want("the calls in the state", s.mark("b").storedMark.Calls(), 4)
	s.pass(recountEvery)
	s.endIn(table, unkept)
	s.want("the pace after a pause", s.m.Pace(), Fast)
}

func TestWithRepeatEachCountedMissRenewsTheHold(t *testing.T) {
	s := newSolo(t)
	table := s.absence(down)
	s.endIn(table)
	s.step()
	s.endIn(table)
	s.want("the time until the write", s.untilWrite(), quietFor)
	s.want("the hold is open", s.debt("b").isHeld(), true)
}

func TestOnlyAMissThatAMarkAlreadyHasIsCounted(t *testing.T) {
	tell(t, stories{
		"a call for all applications is new": func(s *solo) {
			s.endIn(s.absence(left), forAll)
			s.want("the mark is for all", s.mark("b").IsForAll, true)
		},
		"the first miss of this caller is new": func(s *solo) {
			s.set("b", left)
			s.receive(flushOf("b", "c"))
			s.endIn(s.table(), unkept)
			s.want("its calls", s.mark("b").Callers["a"], 1)
		},
		"requests are kept again after the recovery": func(s *solo) {
			table := s.absence(down)
			s.m.FollowUps(s.now, s.call(), table)
			recovered("b")(s)
			s.endIn(table)
			s.want("the follow-up", s.followUp("b"), api.FollowUpRepetition)
		},
		"the instance has returned since the table was made": func(s *solo) {
			table := s.absence(left)
			c := s.call().having(unkept)
			s.restart("b")
			s.m.CallEnded(s.now, c, table)
			s.want("the calls in the mark", s.mark("b").Calls(), 2)
		},
		"the node stops": func(s *solo) {
			table := s.absence(left)
			stops(s)
			s.endIn(table)
			s.want("the saved calls", s.m.Save(true, true).Marks[0].Calls(), 2)
		},
	})
}

func TestACallIsMadeUpForOnlyIfEachLeftOutInstanceHasAFollowUp(t *testing.T) {
	s := newSolo(t)
	s.set("gateway", idle, left)
	s.absence(down)
	s.set("new", down)
	s.pass(protocol.RecentlyDown)
	table := s.table()
	for range 2 {
		for want, lists := range map[bool][][]string{
			true:  {{"b"}, {"b", "new"}},
			false: {{"gateway"}, {"b", "gateway"}, {"b", "new", "unknown"}, {"another"}},
		} {
			for _, names := range lists {
				s.want(fmt.Sprint(names), s.m.MakesUpFor(s.now, s.call(), table, names), want)
			}
		}
		s.endIn(table, unkept)
	}
	refused := s.call(Result{Name: "a", IsRefused: true}, Result{Name: "c", IsRefused: true})
	s.want("a refused call", s.m.MakesUpFor(s.now, refused, table, []string{"b"}), false)
}
