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
	"github.com/starlingmesh/starling/rpc/api"
	"github.com/starlingmesh/starling/rpc/instances"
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
	isClosing  bool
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

	wasRefused   bool
	isSelected   bool
	wasAlone     bool // its node knew no other member at the start
	mostRounds   int  // that ran at once
	mostRequests int  // that were open at once
}

// running is a call of the overlay.
type running struct {
	story   *story
	round   *Round    // nil: the call has no plan
	open    []request // sorted by their ends
	needs   int       // replies, after which it abandons the other requests; 0 or less: all
	idleEnd time.Time // when it ends if no request is open

	isRefused bool
}

// request is the part of a call for one target.
type request struct {
	target  *protocol.Member
	endAt   time.Time
	verdict string // empty: the target responds
}

// due returns the time of the next result, or of the end.
func (r *running) due() time.Time {
	if len(r.open) == 0 {
		return r.idleEnd
	}
	return r.open[0].endAt
}

// abandon ends the requests that still need time.
func (r *running) abandon(now time.Time) {
	for n, open := range r.open {
		if open.endAt.After(now) {
			r.open[n] = request{open.target, now, protocol.Abandoned.String()}
		}
	}
}

func newDriver() *driver {
	return &driver{
		now: epoch, roundTime: 10 * time.Millisecond, forgotten: map[peer.ID]bool{},
		received: map[string][]uint64{}, machine: Machine{WaitingMax: 100},
	}
}

func (d *driver) situation() *Situation {
	return &Situation{
		Now: d.now, Table: d.instances(), Stops: &d.stops, IsStopping: d.isStopping, HasQueue: d.hasQueue,
		StopsSoon: d.processes[0].PlansReturn(), IsClosing: d.isClosing,
	}
}

func (d *driver) say(c *story, format string, args ...any) {
	fmt.Fprintf(&d.log, "%-7v #%d %s\n", d.now.Sub(epoch), c.Ref, fmt.Sprintf(format, args...))
}

func (d *driver) start(r Request) *story {
	c := &story{Request: r, results: map[string]int{}, asked: map[string]int{}}
	var start protocol.StartCall
	c.Select(d.situation(), &start)
	d.calls = append(d.calls, c)
	c.Ref = uint64(len(d.calls))
	c.Started = d.now
	c.wasAlone = len(d.processes) == 1
	if d.isClosing && d.processes[0].PlansReturn() && c.NeedsSuccessor(d.now) {
		d.finish(c, true)
		return c
	}
	if c.IsAbcast && d.machine.Concerns(&c.Call) {
		d.carryOut(d.machine.Admit(d.situation(), &c.Call, &start.Select))
	}
	if c.HasPlan() {
		d.carryOut(d.machine.Start(d.situation(), &c.Call))
		return c
	}
	start.Budget = c.wholeBudget()
	start.MinReplies = c.MinReplies
	targets := d.send(c, nil, &start)
	roster := d.roster()
	roster.Members = slices.DeleteFunc(roster.Members, func(m *protocol.Member) bool { return d.forgotten[m.Entry.ID] })
	d.machine.Started(d.now, &c.Call, roster, len(targets))
	d.say(c, "without a plan: %s%s", namesOf(targets), d.describeStart(c, &start))
	return c
}

func (c *story) wholeBudget() time.Duration { return c.Timeout - api.Margin(c.Timeout) }

// targetsOf selects as the overlay does.
func (d *driver) targetsOf(start *protocol.StartCall) []*protocol.Member {
	sel, roster := start.Select, d.roster()
	return slices.DeleteFunc(roster.Members, func(m *protocol.Member) bool {
		id := m.Entry.ID
		wasTarget := start.Known != nil && start.Known.Get(id) != nil && start.Known.Get(id).IsTarget(start.KnownAt)
		isTarget := sel.IDs != nil || m.IsTarget(d.now) || wasTarget
		return !sel.Match(m.Entry) || !isTarget || d.forgotten[id] || (sel.NotSelf && id == roster.Self)
	})
}

// send starts a call of the overlay, and returns its targets.
func (d *driver) send(c *story, round *Round, start *protocol.StartCall) []*protocol.Member {
	r := &running{story: c, round: round, needs: start.MinReplies, idleEnd: d.now}
	targets := d.targetsOf(start)
	for _, m := range targets {
		c.asked[m.Entry.Name]++
		if c.IsAbcast && m.TakesPart() {
			d.received[m.Entry.Name] = append(d.received[m.Entry.Name], c.Ref)
		}
		work := cmp.Or(d.byID(m.Entry.ID).work, d.roundTime)
		open := request{target: m, endAt: d.now.Add(min(work, start.Budget))}
		if work > start.Budget {
			open.verdict = protocol.TimedOut.String()
		}
		r.open = append(r.open, open)
	}
	if len(targets) == 0 {
		r.idleEnd = d.now.Add(min(d.roundTime, start.Budget))
	}
	slices.SortStableFunc(r.open, func(a, b request) int { return a.endAt.Compare(b.endAt) })
	d.running = append(d.running, r)
	d.noteOverlap(c)
	return targets
}

func (d *driver) noteOverlap(c *story) {
	rounds, requests := 0, 0
	for _, r := range d.running {
		if r.story == c {
			rounds++
			requests += len(r.open)
		}
	}
	c.mostRounds = max(c.mostRounds, rounds)
	c.mostRequests = max(c.mostRequests, requests)
}

func (d *driver) carryOut(outputs []Output) {
	for _, out := range outputs {
		switch out := out.(type) {
		case Selected:
			d.calls[out.Ref-1].isSelected = true
		case ConfirmList:
			c := d.calls[out.Ref-1]
			if !c.hasAsked {
				d.say(c, "confirm the list")
			}
			c.hasAsked = true
			d.carryOut(d.machine.ListConfirmed(d.situation(), &c.Call, !d.isStale))
		case Unasked:
			v := out.Verdict
			r := Result{Name: v.Name, Verdict: d.describeUnasked(&v), IsExtra: v.Extra}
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
		d.running = append(d.running, &running{story: c, round: r, idleEnd: d.now, isRefused: true})
		return
	}
	targets := d.send(c, r, &r.Start)
	d.say(c, "round %s%s", namesOf(targets), d.describeRound(c, r))
	d.carryOut(d.machine.RoundStarted(d.situation(), &c.Call, r, targets))
}

func (d *driver) endRequest(r *running) {
	open := r.open[0]
	r.open = r.open[1:]
	p := d.byID(open.target.Entry.ID)
	result := p.respond(p == d.processes[0] && !d.isClosing)
	if open.verdict != "" {
		result = Result{Node: result.Node, Name: result.Name, Verdict: open.verdict}
	}
	d.judge(r.story, result)
	if p.hasWorkers && r.story.IsForAll {
		d.judge(r.story, result)
	}
	if result.HasSucceeded {
		r.needs--
		if r.needs == 0 {
			r.abandon(d.now)
		}
	}
}

func (d *driver) endRound(r *running) {
	c := r.story
	if r.isRefused {
		d.carryOut(d.machine.RoundRefused(d.situation(), &c.Call, r.round, "no room"))
		return
	}
	if r.round != nil {
		d.carryOut(d.machine.RoundDone(d.situation(), &c.Call))
		return
	}
	for _, v := range c.Missing(d.now) {
		d.judge(c, Result{Node: v.Node, Name: v.Name, Verdict: v.Verdict.String()})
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
		if c.Table != nil && j != (Judgment{State: instances.Serving}) {
			d.say(c, "%s: replied; %s", r.Name, describeJudgment(j))
		}
	case j.IsExcused:
		d.say(c, "%s: %s; %s", r.Name, r.Verdict, describeJudgment(j))
	default:
		d.say(c, "%s: %s; %s, counts", r.Name, r.Verdict, describeJudgment(j))
		c.failed++
	}
	c.results[r.Name]++
}

func (d *driver) finish(c *story, isRefused bool) {
	c.endedAt = d.now
	c.wasRefused = isRefused
	if isRefused {
		d.say(c, "end: refused")
		return
	}
	d.say(c, "end: %d replied, %d failed%s", c.replied, c.failed, d.describeEnd(c))
}

func (d *driver) cancel(c *story) {
	for _, r := range d.running {
		if r.story == c {
			r.abandon(d.now)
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
			next = deadline.Earliest(next, r.due())
		}
		if next.IsZero() || next.After(end) {
			d.now = end
			return
		}
		d.now = deadline.Later(d.now, next)
		if n := slices.IndexFunc(d.running, func(r *running) bool { return !r.due().After(d.now) }); n >= 0 {
			r := d.running[n]
			if len(r.open) > 0 {
				d.endRequest(r)
				continue
			}
			d.running = slices.Delete(d.running, n, n+1)
			d.endRound(r)
			continue
		}
		d.carryOut(d.machine.Wake(d.situation(), d.machine.Due(d.now)))
	}
}
