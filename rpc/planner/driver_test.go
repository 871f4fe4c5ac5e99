package planner

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// driver does what package rpc and the overlay do, and writes down what happens.
type driver struct {
	cluster

	machine    Machine
	calls      []*story // the one with the Ref i is at i-1
	running    []*running
	roundTime  time.Duration
	isStale    bool // a query of the list is running
	isStopping bool
	hasQueue   bool
	refuses    bool                // the overlay
	forgotten  map[peer.ID]bool    // by the overlay
	received   map[string][]uint64 // the abcasts that were sent to each instance
	log        strings.Builder
}

// story is a call with all that has happened in it.
type story struct {
	Call

	results  map[string]int // by name, without extra ones
	asked    map[string]int
	replied  int
	failed   int
	awaited  []wait
	endedAt  time.Time
	hasAsked bool // for a current list

	wasRefused bool
}

// running is a call of the overlay.
type running struct {
	story   *story
	round   *Round // nil: the call has no plan
	targets []*protocol.Member
	endAt   time.Time

	isRefused bool
}

func newDriver() *driver {
	return &driver{
		cluster: cluster{now: epoch}, roundTime: 10 * time.Millisecond, forgotten: map[peer.ID]bool{},
		received: map[string][]uint64{}, machine: Machine{WaitingMax: 100},
	}
}

func (d *driver) situation() *Situation {
	return &Situation{
		Now: d.now, Table: d.instances(), Stops: &d.stops, Starts: &d.starts, IsStopping: d.isStopping, HasQueue: d.hasQueue,
		StopsSoon: d.processes[0].PlansReturn(),
	}
}

func (d *driver) say(c *story, format string, args ...any) {
	fmt.Fprintf(&d.log, "%-7v #%d %s\n", d.now.Sub(epoch), c.Ref, fmt.Sprintf(format, args...))
}

func (d *driver) start(r Request) *story {
	c := &story{Call: Call{Request: r}, results: map[string]int{}, asked: map[string]int{}}
	var start protocol.StartCall
	c.Select(d.situation(), &start)
	d.calls = append(d.calls, c)
	c.Ref = uint64(len(d.calls))
	c.Started = d.now
	if c.IsAbcast && d.machine.Concerns(&c.Call) {
		d.carryOut(d.machine.Admit(d.situation(), &c.Call, &start.Select))
	}
	if c.HasPlan() {
		d.carryOut(d.machine.Start(d.situation(), &c.Call))
		return c
	}
	targets := d.targetsOf(start.Select)
	d.machine.Started(d.now, &c.Call, len(targets))
	d.send(c, "without a plan:", &running{story: c, targets: targets, endAt: d.now.Add(d.roundTime)})
	return c
}

// targetsOf selects as the overlay does.
func (d *driver) targetsOf(sel protocol.Selector) []*protocol.Member {
	return slices.DeleteFunc(d.roster().Members, func(m *protocol.Member) bool {
		return !sel.Match(m.Entry) || (sel.IDs == nil && !m.IsTarget(d.now)) || d.forgotten[m.Entry.ID]
	})
}

func (d *driver) send(c *story, what string, r *running) {
	var names []string
	for _, m := range r.targets {
		names = append(names, m.Entry.Name)
		c.asked[m.Entry.Name]++
		if c.IsAbcast && m.TakesPart() {
			d.received[m.Entry.Name] = append(d.received[m.Entry.Name], c.Ref)
		}
	}
	slices.Sort(names)
	text := cmp.Or(strings.Join(names, " "), "no target")
	switch round := r.round; {
	case round == nil || !c.IsAbcast:
	case round.Expected.IDs == nil:
		text += "; a gap for all others"
	case round.Absent != nil:
		text += "; a gap for " + strings.Join(round.Absent, " ")
	}
	d.say(c, "%s %s", what, text)
	d.running = append(d.running, r)
}

func (d *driver) carryOut(outputs []Output) {
	for _, out := range outputs {
		switch out := out.(type) {
		case Selected:
		case ConfirmList:
			c := d.calls[out.Ref-1]
			if !c.hasAsked {
				d.say(c, "confirm the list")
			}
			c.hasAsked = true
			d.carryOut(d.machine.ListConfirmed(d.situation(), &c.Call, !d.isStale))
		case Unasked:
			v := out.Verdict
			r := Result{Name: v.Name, Verdict: fmt.Sprintf("%v (%s)", v.Verdict, v.Reason), IsExtra: v.Extra}
			d.result(d.calls[v.Ref-1], &r, out.Judgment)
		case *Round:
			d.startRound(d.calls[out.Ref-1], out)
		case Finished:
			d.finish(d.calls[out.Ref-1], out.IsRefused)
		}
	}
	for _, c := range d.calls {
		if c.HasPlan() && c.endedAt.IsZero() {
			d.sayWaits(c)
		}
	}
}

func (d *driver) sayWaits(c *story) {
	for _, w := range c.plan.waits {
		if !slices.Contains(c.awaited, w) {
			d.say(c, "wait for %s: %s", w.instance, w.reason)
		}
	}
	c.awaited = c.plan.waits
}

func (d *driver) startRound(c *story, r *Round) {
	if d.refuses {
		d.running = append(d.running, &running{story: c, round: r, endAt: d.now, isRefused: true})
		return
	}
	targets := d.targetsOf(r.Start.Select)
	d.send(c, "round", &running{story: c, round: r, targets: targets, endAt: d.now.Add(min(d.roundTime, r.Start.Budget))})
	d.carryOut(d.machine.RoundStarted(d.situation(), &c.Call, r, targets))
}

func (d *driver) endRound(r *running) {
	c := r.story
	if r.isRefused {
		d.carryOut(d.machine.RoundRefused(d.situation(), &c.Call, r.round, "no room"))
		return
	}
	for _, m := range r.targets {
		d.judge(c, d.byID(m.Entry.ID).respond())
	}
	if r.round != nil {
		d.carryOut(d.machine.RoundDone(d.situation(), &c.Call))
		return
	}
	for _, v := range c.Missing(d.now) {
		d.judge(c, Result{Node: v.Node, Name: v.Name, Verdict: v.Verdict.String(), Reason: v.Reason})
	}
	d.finish(c, false)
}

func (d *driver) judge(c *story, r Result) {
	var j Judgment
	if c.Table != nil {
		j = c.Judge(d.situation(), &r)
		c.Count(&r, j)
	}
	d.result(c, &r, j)
}

func (d *driver) result(c *story, r *Result, j Judgment) {
	switch {
	case r.IsExtra:
		d.say(c, "%s: %s; extra", r.Name, r.Verdict)
		return
	case r.HasSucceeded:
		c.replied++
	case j.IsExcused:
		d.say(c, "%s: %s; %s, excused", r.Name, r.Verdict, j.State)
	default:
		d.say(c, "%s: %s; %s, counts", r.Name, r.Verdict, j.State)
		c.failed++
	}
	c.results[r.Name]++
}

func (d *driver) finish(c *story, isRefused bool) {
	c.endedAt = d.now
	c.wasRefused = isRefused
	text := fmt.Sprintf("%d replied, %d failed", c.replied, c.failed)
	if names := c.LeftOut().Names; names != nil {
		text += "; left out: " + strings.Join(names, " ")
	}
	if c.Incomplete != "" {
		text += "; incomplete: " + c.Incomplete
	}
	if isRefused {
		text = "refused"
	}
	d.say(c, "end: %s", text)
}

func (d *driver) cancel(c *story) {
	for _, r := range d.running {
		if r.story == c {
			r.endAt = d.now
		}
	}
	if c.HasPlan() {
		d.machine.Cancel(d.now, &c.Call)
	}
}

// pass lets some time pass, and ends the rounds and the waits that are due in it.
func (d *driver) pass(duration time.Duration) {
	end := d.now.Add(duration)
	for {
		next := d.machine.Deadline()
		for _, r := range d.running {
			next = deadline.Earliest(next, r.endAt)
		}
		if next.IsZero() || next.After(end) {
			d.now = end
			return
		}
		d.now = deadline.Later(d.now, next)
		if n := slices.IndexFunc(d.running, func(r *running) bool { return !r.endAt.After(d.now) }); n >= 0 {
			r := d.running[n]
			d.running = slices.Delete(d.running, n, n+1)
			d.endRound(r)
			continue
		}
		d.carryOut(d.machine.Wake(d.situation(), d.machine.Due(d.now)))
	}
}
