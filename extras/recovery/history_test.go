package recovery

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func readmitted(name string) story {
	return func(s *solo) { s.set(name, func(m *protocol.Member) { m.Readmitted = s.now }) }
}

// preceded is the event that the node learns of an earlier process of a name, which left some time ago.
func preceded(name string, ago time.Duration, traits ...trait) story {
	return func(s *solo) {
		m := s.newProcess(name)
		m.Entry.Started = 1
		m.Status = protocol.StatusLeft
		m.Since = s.now.Add(-ago)
		s.put(m, traits...)
		s.notify()
	}
}

func TestAKnownInstanceIsMarkedForWhatItsAbsenceMayHaveCost(t *testing.T) {
	minute := passes(time.Minute)
	twoMinutes := passes(2 * time.Minute)
	returns := seq(is("b", left), restarts("b"))
	vary(t, marks("b"), map[bool]stories{
		true: {
			"its application is back late": seq(
				is("b", idle), abcasts(), passes(time.Hour), is("b", caching)),
			"an abcast while it drains":               seq(is("b", draining), abcasts(), minute, returns),
			"an abcast while it is unconfirmed":       seq(is("b", unconfirmed), abcasts(), minute, returns),
			"an abcast before an unnoticed crash":     seq(abcasts(), minute, restarts("b")),
			"it is readmitted after a call":           seq(calls(), readmitted("b")),
			"the sender stops after it was forgotten": seq(abcasts(), forgotten("b"), lists(podOf("b")), stops, steps),
			"it was down when the node first saw it": seq(
				is("b", down), (*solo).reboot, abcasts(), twoMinutes, restarts("b")),
		},
		false: {
			"its application is back soon":           seq(is("b", idle), abcasts(), minute, is("b", caching)),
			"it was readmitted before the call":      seq(readmitted("b"), calls(), is("b", with("x"))),
			"it is down, and the sender runs on":     seq(abcasts(), is("b", down), steps),
			"the node learns of an earlier process":  seq(abcasts(), preceded("b", 0), is("b")),
			"the sender stops after its pod is gone": seq(abcasts(), podDeleted, stops, steps),
		},
	})
}

func podDeleted(s *solo) {
	seq(lists(podOf("a"), podOf("b")), is("b", left), lists(podOf("a")))(s)
}

func TestAWithdrawnMethodCountsForTenMinutes(t *testing.T) {
	longAgo := passes(restart.ExpectedBack + time.Second)
	var many []string
	for n := range protocol.MaxHandlers {
		many = append(many, fmt.Sprint(1000+n))
	}
	vary(t, func(s *solo, event story) bool {
		event(s)
		s.end(s.call().having(unkept, toGroup("x")))
		return s.isMarked("d")
	}, map[bool]stories{
		true: {
			"its application came and went after another": seq(
				is("d", serving("other")), is("d", caching, with("x")), is("d", idle)),
			"its applications left one by one": seq(
				is("d", with("x")), is("d", serving("flush")), passes(time.Minute), is("d", idle), passes(time.Minute)),
			"that one had too many methods to merge": seq(
				is("d", serving(many...)), is("d", caching, with("x")), is("d", idle)),
		},
		false: {
			"it was withdrawn long ago": seq(is("d", with("x")), is("d", idle), longAgo),
			"the member has changed in between": seq(
				is("d", with("x")), is("d", idle), passes(time.Minute), is("d"), passes(restart.ExpectedBack)),
			"only another one was withdrawn lately": seq(
				is("d", with("x")), is("d", serving("flush")), longAgo, is("d", idle)),
			"too many have been withdrawn since": seq(
				is("d", with("x")), is("d", serving(many...)), is("d", serving("other")), is("d", idle)),
		},
	})
}

func TestOnlyTheNodesOwnRecentPredecessorLendsItsMethods(t *testing.T) {
	vary(t, func(s *solo, event story) bool {
		seq(is("a", idle), is("b", idle), (*solo).reboot, steps, event, calls(unkept))(s)
		return s.isMarked("a") || s.isMarked("b")
	}, map[bool]stories{
		true: {
			"it has just left":      preceded("a", time.Second),
			"a second one turns up": seq(preceded("a", 0), preceded("a", 0, idle)),
		},
		false: {
			"it left long ago":            preceded("a", restart.ExpectedBack+time.Second),
			"it is that of another node":  preceded("b", 0),
			"the node has called already": seq(calls(), preceded("a", 0)),
		},
	})
}

// Discovery soon forgets a deleted pod, which then looks like a machine outside of Kubernetes.
func TestAStoppedMemberIsMarkedOnlyIfItWasSeenOutsideOfKubernetes(t *testing.T) {
	unique := func(m *protocol.Member) { m.Unique = true }
	asPod := lists(podOf("a"), podOf("b"))
	unlisted := lists(podOf("a"))
	vary(t, func(s *solo, event story) bool {
		return marks("b")(s, seq(event, unlisted, calls(unkept)))
	}, map[bool]stories{
		true: {
			"it was not a pod":          is("b", left, unique),
			"its record was an address": seq(lists(address("b")), steps, is("b", left, unique)),
			"only an earlier process was": seq(
				asPod, steps, unlisted, forgotten("b"), restarts("b"), is("b", left, unique)),
			"the record may be that of a namesake": seq(asPod, steps, unlisted, is("b", left)),
			"it joined after the last step":        seq(forgotten("b"), steps, is("b", left, unique)),
		},
		false: {
			"it was a pod":                         podDeleted,
			"it has announced its termination":     is("b", left, terminating),
			"it changes after its record is gone":  seq(podDeleted, is("b", exited)),
			"the last step saw its record":         seq(asPod, steps, unlisted, is("b", left, unique)),
			"its record came after the last step":  seq(steps, asPod, is("b", left, unique)),
			"its sidecar came after the last step": seq(forgotten("b"), asPod, steps, is("b", left, unique)),
			"it stopped long before the node came": seq(is("b", left), passes(protocol.RecentlyDown), (*solo).reboot),
		},
	})
}

func TestTheHistoryFollowsTheMembers(t *testing.T) {
	tell(t, stories{
		"an older member list is ignored": func(s *solo) {
			old := s.roster
			s.set("d")
			s.m.MembersChanged(s.now, old, s.table)
			s.want("marked", marks("d")(s, seq(calls(), is("d"))), false)
			s.m.MembersChanged(s.now, old, s.table)
			s.want("marked after a call", marks("d")(s, nothing), false)
		},
		"the node's own readmission costs no flush": func(s *solo) {
			s.want("marked", marks("a")(s, seq(calls(), readmitted("a"))), false)
		},
		"a method that is served again has no absence": func(s *solo) {
			s.want("marked", marks("a")(s, seq(preceded("a", 0), abcasts(), is("a"))), false)
		},
		"forgotten names do not pile up": func(s *solo) {
			for n := range 10 {
				seq(is(fmt.Sprint(n)), forgotten(fmt.Sprint(n)))(s)
			}
			s.want("at most twice the members", len(s.m.history.byName) <= 6, true)
		},
		"changes cost no table or absence while they concern no recovery": func(s *solo) {
			seq(is("d"), unconfigured, is("d", left))(s)
			s.want("tables", s.tables, 0)
			s.want("absences", len(s.m.history.byName["d"].absences), 0)
		},
	})
}
