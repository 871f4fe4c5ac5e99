package planner

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// This file puts the planner's decisions into the words of the scripts.

// remarks is the end of a line, with what is unusual about a decision.
type remarks string

func (r *remarks) addIf(applies bool, format string, args ...any) {
	if applies {
		*r += remarks("; " + fmt.Sprintf(format, args...))
	}
}

func namesOf(members []*protocol.Member) string {
	var names []string
	for _, m := range members {
		names = append(names, m.Entry.Name)
	}
	slices.Sort(names)
	return cmp.Or(strings.Join(names, " "), "no target")
}

// describeStart describes a call without a plan. "by ID" means that the planner has replaced the selector by a list.
// "unpinned" means that a target in the table gets no result if the overlay knows that it has left.
func (d *driver) describeStart(c *story, start *protocol.StartCall) (r remarks) {
	r.addIf(start.Select.IDs != nil && c.Selector.IDs == nil, "by ID")
	r.addIf(start.Known == nil && c.Table != nil, "unpinned")
	r.addIf(start.Known != nil && !start.KnownAt.Equal(d.now), "as of %v", start.KnownAt)
	if c.IsAbcast {
		expected, absent := c.Gaps(&start.Select)
		r.addIf(expected.IDs == nil && start.Select.IDs != nil, "a gap for all others")
		r.addIf(absent != nil, "a gap for %s", strings.Join(absent, " "))
	}
	return r
}

// describeRound describes a round. "as all" means that relays can get the selector and its exclusions instead of IDs.
func (d *driver) describeRound(c *story, round *Round) (r remarks) {
	start := &round.Start
	absent := slices.DeleteFunc(append(d.roster().Members, d.instances().Roll.Recalled...), func(m *protocol.Member) bool {
		return !slices.Contains(start.Absent, m.Entry.ID)
	})
	r.addIf(!c.isSelected, "before Selected")
	r.addIf(start.Among != nil && len(absent) == 0, "as all")
	r.addIf(len(absent) > 0, "as all but %s", namesOf(absent))
	r.addIf(c.IsAbcast && round.Expected.IDs == nil, "a gap for all others")
	r.addIf(round.Absent != nil, "a gap for %s", strings.Join(round.Absent, " "))
	r.addIf(start.Budget != c.wholeBudget(), "budget %v", start.Budget)
	r.addIf(start.MinReplies != 0, "needs %d", start.MinReplies)
	return r
}

func (d *driver) describeUnasked(v *protocol.CallVerdict) string {
	var r remarks
	r.addIf(v.Node.IsZero() && d.process(v.Name) != nil, "without an ID")
	r.addIf(v.Elapsed != d.now.Sub(d.calls[v.Ref-1].Started), "elapsed %v", v.Elapsed)
	return fmt.Sprintf("%v (%s)%s", v.Verdict, v.Reason, r)
}

func describeJudgment(j Judgment) string {
	state := cmp.Or(string(j.State), "no state")
	if j.IsExcused {
		return state + ", excused"
	}
	return state
}

// describeEnd describes the summary. "caught up" means that a call that began on a lone node has reached all others.
func (d *driver) describeEnd(c *story) (r remarks) {
	var leftOut []string
	if s := d.situation(); c.Table != nil {
		leftOut = c.Audit(s.Now, s.Table, time.Time{}).LeftOut.Names()
	}
	r.addIf(c.Targets != len(c.results), "targets: %d", c.Targets)
	r.addIf(leftOut != nil, "left out: %s", strings.Join(leftOut, " "))
	r.addIf(c.Incomplete != "", "incomplete: %s", c.Incomplete)
	r.addIf(c.wasAlone && len(d.processes) > 1 && c.HasCaughtUp(d.situation()), "caught up")
	for _, w := range c.Waits.List() {
		r.addIf(true, "waited %.2fs (%s)", w.GetSeconds(), strings.TrimSpace(w.GetReason()+" "+w.GetInstance()))
	}
	return r
}
