package recovery

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// fails lets the node's recovery fail several times.
func fails(times int, outcome Outcome) story {
	return func(s *solo) {
		for range times {
			seq(recovers, ends(outcome))(s)
		}
	}
}

func TestARecoveryWaitsForQuietForItsRestAndForItsBackoff(t *testing.T) {
	recoveredIn := func(d time.Duration) story {
		return func(s *solo) { s.receive(Mark{Key: Key{"a", "flush"}, Recovered: s.now.Add(d)}) }
	}
	young := func(s *solo) { s.set("a", func(m *protocol.Member) { m.Entry.Started = uint64(s.now.UnixMilli()) }) }
	cold := lists(coldPod("a"))
	marked := misses("a")
	backsOff := seq(marked, fails(6, appError))
	absence := seq(is("a", idle), steps, is("a", caching))
	vary(t, func(s *solo, event story) time.Duration {
		event(s)
		return s.untilRecovery()
	}, map[time.Duration]stories{
		retryMin: {
			"its port stays closed":      seq(marked, fails(3, closedPort)),
			"a success ends the backoff": seq(backsOff, recovers, ends(success), marked, fails(1, appError)),
		},
		quietFor: {
			"an earlier pod was just flushed":   seq(recoveredIn(-10*time.Second), young, cold, marked),
			"the last flush has a wrong date":   seq(recoveredIn(time.Hour), marked),
			"it returns during a backoff":       seq(backsOff, absence),
			"it returns long after the miss":    seq(marked, steps, passes(quietMax), absence),
			"it misses a call as a flush fails": seq(marked, recovers, passes(quietMax), ends(closedPort), marked),
		},
		pauseMax: {
			"another instance was just flushed": seq(misses("b"), steps, recovered("b"), marked),
			"it is denied a second time":        seq(forgotten("b"), forgotten("c"), marked, fails(2, denial)),
		},
		quietMax: {
			"it misses a call during a backoff": seq(backsOff, marked),
			"another caller reports that":       seq(backsOff, stored(flushOf("a", "a", "c"))),
		},
		RepeatAfter - 10*time.Second: {
			"this cold pod was just flushed": seq(recoveredIn(-10*time.Second), cold, marked),
			"only its sidecar is new":        seq(recoveredIn(-10*time.Second), young, marked),
		},
		retryMax: {
			"it has failed often":        backsOff,
			"another node only rewrites": seq(backsOff, stored(flushOf("a", "a"))),
		},
	})
}

func TestOneNodeExecutesAMarkAndOneMoreTakesOver(t *testing.T) {
	denied := func(m Mark, names ...string) story {
		m.Denied = names
		return stored(m)
	}
	waits := func(d time.Duration) story { return seq(steps, passes(quietFor), steps, passes(d-quietFor)) }
	overdue := waits(takeOverAfter + recoveryTimeout + tick)
	vary(t, func(s *solo, event story) bool {
		seq(event, steps, passes(quietFor), steps)(s)
		return len(s.recoveries) > 0
	}, map[bool]stories{
		true: {
			"it is the first caller":           seq(noExecutor, stored(flushOf("b", "A", "a", "c"))),
			"no caller lives":                  seq(noExecutor, stored(flushOf("b", "x"))),
			"it has not announced itself yet":  seq(is("a", without(ExecutorGroup)), stored(flushOf("a", "c"))),
			"all nodes are denied":             denied(flushOf("b", "c"), "a", "b", "c"),
			"the state refuses the mark":       seq(stateFull, misses("b")),
			"it is the second one, in the end": seq(stored(flushOf("b", "b")), overdue),
			"an overdue mark has left the queue": seq(
				stored(flushOf("b", "c")), overdue, misses("a"), steps, passes(quietFor)),
		},
		false: {
			"another node is the caller":       seq(noExecutor, stored(flushOf("b", "c"))),
			"only a third node is denied":      denied(flushOf("b", "a"), "c"),
			"it is the second one, too early":  seq(misses("b"), waits(takeOverAfter+recoveryTimeout)),
			"it is the third one":              seq(stored(flushOf("b", "c")), overdue),
			"the instance was away in between": seq(misses("b"), overdue, is("b", down), steps, is("b", alive)),
			"it is second only after an absence": seq(
				stored(flushOf("b", "c")), overdue, passes(quietFor), steps, is("b", down), steps, is("b", alive), misses("b")),
		},
	})
}

func TestARecoveryGetsItsTurnAndUpdatesItsMark(t *testing.T) {
	tell(t, stories{
		"a failure has its verdict": func(s *solo) {
			seq(misses("a"), fails(1, appError))(s)
			s.want("the verdict", s.mark("a").Verdict, appError.Verdict)
		},
		"it does not count after another node's success": func(s *solo) {
			seq(misses("a"), recovers, recovered("a"), ends(appError))(s)
			s.want("failures", s.mark("a").Failures, 0)
		},
		"a denial counts only after a limited number of nodes": func(s *solo) {
			m := flushOf("a", "c")
			for n := range deniedMax - 1 {
				m.Denied = append(m.Denied, fmt.Sprint(n))
			}
			seq(stored(m), fails(1, denial))(s)
			s.want("failures", s.mark("a").Failures, 1)
			s.want("denied nodes", len(s.mark("a").Denied), 0)
		},
		"a miss during it dates from its start, and keeps its turn until the end": func(s *solo) {
			seq(noExecutor, misses("a"), misses("b"), recovers)(s)
			began := s.now
			seq(passes(tick), misses("a"), steps)(s)
			s.want("recoveries", len(s.recoveries), 1)
			seq(ends(success), steps)(s)
			s.want("since", s.mark("a").Since, began)
			s.want("the report", s.reports[2].(Recovered).Calls(), 1)
		},
		"a deferred miss does not make its caller the keeper": func(s *solo) {
			seq(is("b", left), stored(flushOf("b", "c"), flushOf("b", "c")), misses("b"))(s)
			s.want("the next write", s.untilWrite(), never)
		},
		"a cold pod can vanish after it": func(s *solo) {
			seq(lists(coldPod("b")), recovered("b"), misses("b"), steps, forgotten("b"), lists())(s)
			s.want("the next recovery", s.untilRecovery(), never)
		},
		"a caller keeps its mark before the state has it": func(s *solo) {
			seq(noExecutor, is("A"), stateSlow, misses("b"))(s)
			s.want("the wait", s.untilRecovery(), quietFor)
		},
		"a mark under an address takes no turn": func(s *solo) {
			seq(stored(flushOf("b:1", "c")), misses("a"))(s)
			s.want("the wait", s.untilRecovery(), quietFor)
		},
	})
}
