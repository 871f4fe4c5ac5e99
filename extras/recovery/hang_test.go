package recovery

import (
	"testing"
	"time"
)

func timesOut(name string, options ...option) story {
	return func(s *solo) { s.end(s.call(Result{Name: name, HasTimedOut: true}).having(options...)) }
}

// alsoWith adds the result of another worker.
func alsoWith(r Result) option { return func(c *Call) { c.Results = append(c.Results, r) } }

// nowhereElse leaves only the first result.
func nowhereElse(c *Call) { c.Results = c.Results[:1] }

func responds(results ...Result) story { return func(s *solo) { s.end(s.call(results...)) } }

func TestAnInstanceHangsFromItsSecondTimeoutUntilItResponds(t *testing.T) {
	hangs := seq(timesOut("b"), steps)
	vary(t, func(s *solo, event story) bool {
		seq(timesOut("b", samePage), steps, event)(s)
		return s.m.Hanging("purge")["b"]
	}, map[bool]stories{
		true: {
			"another request times out":     hangs,
			"another worker fails":          timesOut("b", alsoWith(Result{Name: "b"})),
			"the first one times out again": seq(hangs, timesOut("b", samePage)),
			"a repetition times out":        seq(hangs, delivers(IsUnanswered)),
			"its requests are undelivered":  seq(hangs, passes(DeliverWithin+time.Second), steps),
			"its requests are too large":    seq(hangs, func(s *solo) { s.m.LimitKept(0) }, owed("b")),
		},
		false: {
			"only the same request times out": timesOut("b", samePage),
			"the request succeeds nowhere":    timesOut("b", nowhereElse),
			"it cannot be repeated":           timesOut("b", unkept),
			"it fails without a timeout":      owed("b"),
			"one worker runs a call": seq(
				hangs, responds(Result{Name: "b", Executed: true}, Result{Name: "b"})),
			"some workers reply":      seq(hangs, responds(Result{Name: "b", HasPartlyReplied: true})),
			"a repetition succeeds":   seq(hangs, delivers(HasRun)),
			"a repetition is refused": seq(hangs, delivers(HasFailed)),
			"it was down in between":  seq(hangs, is("b", down), steps, is("b", alive), steps),
			"it is suspect":           seq(is("b", suspect), steps, timesOut("b"), timesOut("b")),
			"its route has no repeat": seq(is("b", unrepeating), steps, timesOut("b"), timesOut("b")),
			"the node stops":          seq(hangs, stops),
		},
	})
}

func TestSeveralInstancesCanHang(t *testing.T) {
	s := newSolo(t)
	both := responds(Result{Name: "b", HasTimedOut: true}, Result{Name: "c", HasTimedOut: true})
	seq(both, both, steps)(s)
	s.want("hanging", s.m.Hanging("purge"), map[string]bool{"b": true, "c": true})
}
