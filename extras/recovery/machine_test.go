package recovery

import (
	"strconv"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/instances"
)

var (
	success    = Outcome{}
	appError   = Outcome{Verdict: protocol.AppError.String(), Problem: "it has failed", MayHaveRun: true}
	closedPort = Outcome{Problem: "the port is closed"}
	denial     = Outcome{Problem: "it is denied", IsDenied: true}
)

func recovers(s *solo)           { s.untilRecovery() }
func ends(outcome Outcome) story { return func(s *solo) { s.done(outcome) } }

// otherService lets b serve nothing for long.
func otherService(s *solo) { seq(is("b", idle), passes(time.Hour))(s) }

// noExecutor leaves the recoveries of b to other nodes.
func noExecutor(s *solo) { s.set("b", without(ExecutorGroup)) }

func TestTheMarkOfAnInstanceThatIsGoneIsClosedOnlyIfKubernetesHasDeletedIt(t *testing.T) {
	pods := lists(podOf("a"), podOf("b"))
	vary(t, func(s *solo, event story) time.Duration {
		seq(event, steps)(s)
		return s.until(func() bool { return !s.mark("b").storedMark.isOpen() })
	}, map[time.Duration]stories{
		dropAfter: {"its pod is deleted": seq(pods, misses("b"), podDeleted)},
		never: {
			"its pod is only down":      seq(pods, misses("b"), is("b", down)),
			"it was no pod":             seq(misses("b"), forgotten("b"), lists(podOf("a"))),
			"this node sees no pods":    seq(pods, misses("b"), forgotten("b"), lists()),
			"another caller keeps it":   seq(is("A"), stored(flushOf("b", "A")), pods, misses("b"), podDeleted),
			"its recovery is under way": seq(noExecutor, pods, misses("b"), recovers, podDeleted),
		},
	})
}

func TestUnwrittenMissesEndWithAForgottenInstance(t *testing.T) {
	tell(t, stories{
		"the mark of another service vanishes": func(s *solo) {
			seq(otherService, misses("b"), steps, steps)(s)
			s.want("marked before", s.isMarked("b"), true)
			seq(forgotten("b"), steps)(s)
			s.want("marks and writes", len(s.m.marks)+len(s.m.order)+len(s.writes), 0)
		},
		"it stays if the state has it": func(s *solo) {
			seq(otherService, stored(flushOf("b", "c")), steps, forgotten("b"), steps)(s)
			s.want("marked", s.isMarked("b"), true)
		},
		"deferred misses are dropped": func(s *solo) {
			seq(defers, forgotten("b"))(s)
			s.want("the next write", s.untilWrite(), never)
			s.want("missed calls", s.mark("b").Calls(), 1)
		},
	})
}

func TestACallerOrTheInstanceMovesAMarkFromAnAddressToItsName(t *testing.T) {
	vary(t, func(s *solo, event story) bool {
		seq(event, steps)(s)
		return s.isMarked("a") || s.isMarked("b")
	}, map[bool]stories{
		true:  {"it is the caller": stored(flushOf("b:1", "a")), "it is the instance": stored(flushOf("a:1", "c"))},
		false: {"it is neither": stored(flushOf("b:1", "c"))},
	})
}

func TestACallerSharesThatAPodIsColdUnlessThatDelaysItsRecovery(t *testing.T) {
	vary(t, func(s *solo, event story) bool {
		seq(event, lists(coldPod("b")), passes(recountEvery), steps)(s)
		s.want("a further write", s.untilWrite(), never)
		return s.mark("b").storedMark.IsCold
	}, map[bool]stories{
		true: {"it writes anyway": misses("b"), "the pod is away": seq(misses("b"), steps, is("b", down))},
		false: {
			"the pod is reachable": seq(misses("b"), steps),
			"it is not a caller":   seq(stored(flushOf("b", "c")), is("b", down)),
		},
	})
}

func TestEachChangeOfAMarkIsReportedOnce(t *testing.T) {
	noticed := seq(misses("b"), steps)
	noticedAgain := seq(passes(writeEvery), noticed, steps)
	failure := seq(noticed, stored(failed(flushOf("b", "a"))))
	secondFailure := stored(failed(failed(flushOf("b", "a"))))
	vary(t, func(s *solo, event story) string {
		event(s)
		return s.reported()
	}, map[string]stories{
		"Noticed": {
			"the first miss":            misses("b"),
			"a miss after a recovery":   seq(noticed, recovered("b"), steps, misses("b")),
			"a miss after an expiry":    seq(noticed, stored(flushOf("b")), steps, misses("b")),
			"the mark of a lost caller": stored(flushOf("a", "x")),
		},
		"Recovered": {
			"another node has flushed it": seq(noticed, recovered("b")),
			"this node has, for a caller": seq(stored(flushOf("a", "c")), recovers, ends(success)),
		},
		"Dropped": {"the instance is forgotten": seq(noticed, forgotten("b"))},
		"Failed": {
			"the first failure":         failure,
			"a much later one":          seq(failure, steps, passes(failedEvery), secondFailure),
			"this node's, for a caller": seq(stored(flushOf("a", "c")), recovers, ends(appError)),
		},
		"": {
			"a move away from an address that was once flushed": func(s *solo) {
				seq(lists(address("d")), recovered("d:1"), misses("d:1"), steps, is("d", idle))(s)
			},
			"a second failure at once":    seq(failure, steps, secondFailure),
			"no further failure":          seq(failure, steps, passes(failedEvery)),
			"a failure of a starting pod": seq(lists(podIn("b", instances.Starting)), failure),
			"the mark of a living caller": stored(flushOf("a", "c")),
			"the recovery of such a mark": seq(stored(flushOf("b", "c")), steps, recovered("b")),
			"the first mark expires":      seq(noticed, steps, expires("b")),
			"a later one expires":         seq(noticed, recovered("b"), steps, noticedAgain, expires("b")),
		},
	})
}

func TestTheMachineKeepsAMarkForAsLongAsItNeedsIt(t *testing.T) {
	vary(t, func(s *solo, event story) int {
		seq(event, expires("a"))(s)
		s.m.Step(s.now, s.table())
		return len(s.m.marks)
	}, map[int]stories{
		1: {
			"its recovery runs":         seq(misses("a"), recovers),
			"its end is being written":  seq(misses("a"), recovers, ends(success), stateSlow, steps),
			"the state refuses its end": seq(misses("a"), recovers, ends(success), stateFull, steps),
		},
		0: {"it has expired": seq(misses("a"), steps)},
	})
}

func TestOperatorsSeeTheOpenMarks(t *testing.T) {
	tell(t, stories{
		"by age, and then by name": func(s *solo) {
			seq(misses("c"), passes(tick), misses("b"), misses("a"), steps)(s)
			order := ""
			for _, p := range s.m.Pending() {
				order += p.Instance
			}
			s.want("the order", order, "cab")
		},
		"that of a starting pod as a note": func(s *solo) {
			seq(lists(podIn("b", instances.Starting)), misses("b"), steps)(s)
			s.want("the report", s.reports, []Output{Noticed{Mark: s.mark("b").Mark, IsNote: true}})
		},
		"a recovered one is gone before the next step": func(s *solo) {
			seq(misses("b"), steps, recovered("b"))(s)
			s.want("pending items", len(s.m.Pending()), 0)
		},
		"at the limit, only new marks overflow, and one step reports them": func(s *solo) {
			seq(misses("b"), steps)(s)
			filler := &mark{}
			for n := range MarksMax {
				s.m.marks[strconv.Itoa(n)] = filler
			}
			s.miss("c")
			s.want("the pace", s.m.Pace(), Fast)
			s.miss("b")
			s.want("missed calls", s.mark("b").Calls(), 2)
			s.want("reports", s.reported(), "Overflow")
		},
		"a mark that moves to a name is noticed only under that name": func(s *solo) {
			s.receive(flushOf("a:1", "x"))
			s.want("reports", s.reported(), "Noticed")
			s.want("its instance", s.reports[0].(Noticed).Instance, "a")
		},
		"the reason of a later release is shown as it is": func(s *solo) {
			s.want("a known reason", whyLost.Text(), Reasons[whyLost])
			s.want("an unknown one", Reason("new").Text(), "new")
		},
	})
}
