package recovery

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/instances"
)

func calls(options ...option) story { return func(s *solo) { s.end(s.call().having(options...)) } }

func abcasts(options ...option) story {
	return func(s *solo) { s.m.Sent(s.now, s.call().having(options...)) }
}

// refuses is the event of a purge that was not sent.
func refuses(unless string, options ...option) story {
	return func(s *solo) { s.m.Refused(s.now, "purge", unless, s.call().having(options...).Selector, s.table()) }
}

// unnoticed is the event of a join that the Machine has not heard of yet.
func unnoticed(name string) story { return func(s *solo) { s.put(s.newProcess(name)) } }

func toGroup(group string) option   { return func(c *Call) { c.Selector.Group = group } }
func ofMethod(method string) option { return func(c *Call) { c.Method = method } }

// toB addresses b and a node that is unknown.
func toB(c *Call) { c.Selector.IDs = []peer.ID{c.Table.Named("b").Member.Entry.ID, {}} }

// marks is a plot that reports whether its event marks an instance.
func marks(name string) func(*solo, story) bool {
	return func(s *solo, event story) bool {
		event(s)
		s.notify()
		return s.isMarked(name)
	}
}

// unconfigured is the event that all members drop the recovery of purge.
func unconfigured(s *solo) {
	for _, m := range s.roster.Members {
		s.set(m.Entry.Name, without(repeatingRoute))
	}
}

func TestANewcomerIsMarkedOnlyForCallsThatWereMeantForIt(t *testing.T) {
	joins := is("d")
	banRoute := with(api.ForwardGroup + "ban:")
	reload := seq(is("a", reloading), calls(ofMethod("reload")))
	vary(t, marks("d"), map[bool]stories{
		true: {
			"a call to its group":                 seq(calls(toGroup("x")), is("d", with("x"))),
			"calls with different selectors":      seq(calls(toGroup("x")), calls(toGroup("y")), joins),
			"another method was called since":     seq(calls(), reload, joins),
			"a refusal before any route is known": seq(unconfigured, refuses("ban"), reload, joins),
			"one refusal had no alternative":      seq(refuses("ban"), refuses(""), is("d", banRoute)),
			"only a silent member has that route": seq(refuses("ban"), is("c", down, banRoute), joins),
			"only a step sees it join":            seq(calls(), unnoticed("d"), func(s *solo) { s.shown() }),
			"it joins during the refusal":         seq(joins, refuses("")),
			"it has served only other methods":    seq(is("d", serving("x")), is("d", idle), calls(), is("d", caching)),
		},
		false: {
			"calls to another group":               seq(calls(toGroup("x")), calls(toGroup("x")), joins),
			"calls to a group and to named nodes":  seq(calls(toGroup("x")), calls(toB), joins),
			"the recovery was removed in between":  seq(calls(), unconfigured, reload, joins),
			"the refusal was for another route":    seq(refuses("ban"), is("d", banRoute)),
			"that route joins during the refusal":  seq(is("d", banRoute), refuses("ban")),
			"the refusal was for another group":    seq(joins, refuses("", toGroup("x"))),
			"it does not serve the refused method": seq(is("d", idle), refuses("")),
			"it is down at the refusal":            seq(is("d", down), refuses("")),
			"it was in the table of the call":      seq(unnoticed("d"), calls()),
			"it was in the table of the abcast":    seq(unnoticed("d"), abcasts()),
		},
	})
}

func TestANodeRemembersItsCalls(t *testing.T) {
	tell(t, stories{
		"one call for all workers makes the flush one for all": func(s *solo) {
			seq(calls(forAll), calls(), is("d"))(s)
			s.want("for all", s.mark("d").IsForAll, true)
		},
		"so does one abcast to a named node": func(s *solo) {
			seq(abcasts(toB, forAll), abcasts(toB), is("b", left), restarts("b"))(s)
			s.want("for all", s.mark("b").IsForAll, true)
			s.want("methods that concern newcomers", len(s.m.called), 0)
		},
		"refused methods do not displace one that was sent": func(s *solo) {
			seq(refuses(""), calls(), passes(time.Second))(s)
			for n := range namesMax + 1 {
				s.m.Refused(s.now, fmt.Sprint(n), "", &instances.Selector{}, s.table())
			}
			s.want("marked", marks("d")(s, is("d")), true)
		},
		"the oldest refused method makes room": func(s *solo) {
			seq(refuses(""), passes(time.Second))(s)
			for n := range namesMax {
				s.m.Refused(s.now, fmt.Sprint(n), "", &instances.Selector{}, s.table())
			}
			s.want("marked", marks("d")(s, is("d")), false)
		},
		"a refusal counts once for a member that has just joined": func(s *solo) {
			seq(unnoticed("d"), refuses(""), steps)(s)
			s.want("missed calls", s.mark("d").Calls(), 1)
		},
		"a step notices a newcomer": func(s *solo) {
			seq(calls(), unnoticed("d"), steps)(s)
			s.want("marked", s.isMarked("d"), true)
		},
		"a method without a recovery marks nothing": func(s *solo) {
			seq(unconfigured, refuses(""), is("d", without(repeatingRoute)))(s)
			s.want("marks", len(s.m.marks), 0)
		},
	})
}

func TestTheNextProcessInheritsOnlyCallsWhoseReceiversAreUnknown(t *testing.T) {
	save := func(hasMembers bool) story {
		return func(s *solo) {
			saved := s.m.Save(true, hasMembers)
			s.set("b", caching)
			s.reboot()
			s.notify()
			s.m.Restore(s.now, saved)
		}
	}
	unserved := seq(is("a", idle), is("b", idle), is("c", idle))
	vary(t, marks("b"), map[bool]stories{
		true: {
			"the node lacked the members":      seq(calls(), save(false)),
			"no member served a refused purge": seq(unserved, refuses(""), save(true)),
		},
		false: {
			"the purge was sent":           seq(calls(), unserved, save(true)),
			"a member has served it since": seq(unserved, refuses(""), is("c", caching), steps, save(true)),
		},
	})
}
