package multicall

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// verdictCheck is a caller that receives random messages, in any order that can occur. It remembers what can have happened on
// each node, and compares each verdict with that.
type verdictCheck struct {
	*single
	rt       *rapid.T
	n        int
	call     protocol.Call          // the last CALL; zero: there was none
	linked   map[int]bool           // neighbors
	sent     map[int]uint8          // the round of the CALL that a node received over its own link
	reached  map[int]bool           // the node may have received the call
	asks     map[int][]protocol.Ask // direct requests that can still fail
	asked    map[int]protocol.CallID
	word     map[int]protocol.Result // the result of a node; "not executed" is final
	told     map[int]bool            // the caller has a receipt of the node
	gone     map[int]bool            // the node is down or has left
	targets  map[int]bool
	verdicts map[int]protocol.CallVerdict
	running  protocol.CallID // on this node
	over     bool            // canceled, or there were enough replies
	budget   time.Time
	done     bool
	in       protocol.StartCall
}

// TestEveryVerdictIsAllowed checks that each target has one verdict (M1) from the table in package caller, that a handler
// that is reported as not executed cannot have run (M3), and that a reply comes from its node (M5).
func TestEveryVerdictIsAllowed(t *testing.T) {
	seen := map[string]int{}
	rapid.Check(t, func(rt *rapid.T) {
		j := drawCall(t, rt)
		rt.Repeat(map[string]func(*rapid.T){
			"call_accepted": j.took, "echo": j.results, "echo more": j.results, "orphan_results": j.adopt, "answer": j.answer, "status": j.status,
			"fail": j.fail, "helpless": j.helpless, "break": j.breakLink, "link": j.newLink, "die": j.die, "own": j.own, "cancel": j.cancel,
			"wait": func(*rapid.T) { j.pass(time.Duration(rapid.IntRange(0, 800).Draw(rt, "ms")) * time.Millisecond) },
			"":     func(*rapid.T) { j.judge() },
		})
		j.pass(time.Minute)
		j.judge()
		if !j.done {
			rt.Fatal("M2: it never ends")
		}
		for i, v := range j.verdicts {
			if v.Executed == protocol.ExecutedNo && j.mayHaveRun(i) {
				rt.Fatalf("M3: n%d may have run after all, and its verdict was %v, not executed", i, v.Verdict)
			}
			seen[fmt.Sprint(v.Verdict, "/", v.Executed, "/", v.Stage)]++
		}
	})
	t.Log(seen)
}

// drawCall starts a call to all nodes, or to some. Some of them are down.
func drawCall(t *testing.T, rt *rapid.T) *verdictCheck {
	t.Helper()
	n := rapid.IntRange(2, 6).Draw(rt, "nodes")
	j := &verdictCheck{
		single: newSingle(t, n, func(c *Config) {
			c.Caller.IndividualMax = rapid.IntRange(0, 3).Draw(rt, "direct")
			c.Caller.Requests.Unconfirmed = rapid.IntRange(1, 4).Draw(rt, "asks")
			c.Caller.OpenMax = 2
		}), rt: rt, n: n, linked: map[int]bool{}, sent: map[int]uint8{}, reached: map[int]bool{}, asks: map[int][]protocol.Ask{},
		asked: map[int]protocol.CallID{}, word: map[int]protocol.Result{}, told: map[int]bool{}, gone: map[int]bool{},
		targets: map[int]bool{}, verdicts: map[int]protocol.CallVerdict{},
	}
	for i := 1; i < n; i++ {
		if rapid.IntRange(0, 3).Draw(rt, "gone") == 0 {
			j.gone[i] = true
			j.roster.Members[i] = &protocol.Member{
				Entry: j.roster.Members[i].Entry, Since: j.now, Why: "before",
				Status: rapid.SampledFrom([]protocol.Status{protocol.StatusDown, protocol.StatusLeft}).Draw(rt, "status"),
			}
		} else if rapid.Bool().Draw(rt, "linked") {
			j.linked[i] = true
			j.single.linked(i)
		}
	}
	j.in = protocol.StartCall{MinReplies: rapid.IntRange(0, 2).Draw(rt, "enough"), Budget: time.Duration(rapid.IntRange(1, 3000).Draw(rt, "budget")) * time.Millisecond}
	if rapid.Bool().Draw(rt, "some") {
		for i := range n {
			if rapid.Bool().Draw(rt, "this") {
				j.in.Select.IDs = append(j.in.Select.IDs, nodeID(i))
			}
		}
	}
	j.budget = j.now.Add(j.in.Budget)
	j.ask(j.in)
	return j
}

// judge checks the outputs.
func (j *verdictCheck) judge() {
	out := j.out
	j.out = nil
	for _, o := range out {
		switch o := o.(type) {
		case protocol.CallStarted:
			for _, m := range o.Targets {
				j.targets[indexOf(m.Entry.ID)] = true
			}
		case protocol.Send:
			switch m := o.Msg.(type) {
			case protocol.Call:
				j.spread(o.Link, m)
			case protocol.Help: // the helper may reach the target
				j.reached[indexOf(m.Target.ID)], j.asked[indexOf(m.Target.ID)] = true, m.Ask.Call.ID
			}
		case protocol.SendTo:
			if m, ok := o.Msg.(protocol.Ask); ok {
				i := indexOf(o.Peer.ID)
				j.asks[i], j.asked[i] = append(j.asks[i], m), m.Call.ID
			}
		case protocol.Dispatch:
			j.reached[0], j.running = true, o.ID
		case protocol.CancelDispatch:
			if _, ok := j.word[0]; !ok {
				j.word[0] = protocol.Result{Outcome: protocol.TimedOut, Executed: protocol.ExecutedMaybe, Stage: protocol.StageStarted}
				j.result(o.ID, j.word[0])
			}
		case protocol.CallVerdict:
			j.verdict(o)
		case protocol.CallDone:
			if j.done || len(j.verdicts) != len(j.targets) {
				j.rt.Fatalf("M1: it ends (%v) with %d verdicts on %d", j.done, len(j.verdicts), len(j.targets))
			}
			j.done = true
		default:
		}
	}
	if len(j.out) > 0 {
		j.judge()
	}
}

// spread records which nodes a CALL can reach: in one hop the node at the other end, otherwise all that are not excluded.
func (j *verdictCheck) spread(on protocol.LinkID, m protocol.Call) {
	j.call = m
	j.sent[int(on)] = m.Round
	for i := 1; i < j.n; i++ {
		if (m.Round > 0 || int(on) == i) && !slices.Contains(m.Excluded, nodeID(i)) {
			j.reached[i] = true
		}
	}
}

// mayHaveRun reports whether a node can have run the call: it can have received it, and has not rejected it.
func (j *verdictCheck) mayHaveRun(i int) bool {
	return j.has(i) && j.word[i].Executed != protocol.ExecutedNo
}

func (j *verdictCheck) verdict(v protocol.CallVerdict) {
	i := indexOf(v.Node)
	_, twice := j.verdicts[i]
	switch {
	case v.Extra && j.targets[i]:
		j.rt.Fatalf("M1: n%d is a target, and counts as extra", i)
	case v.Extra:
		return
	case twice || j.done || !j.targets[i]:
		j.rt.Fatalf("M1: a verdict (%v) on n%d, twice (%v), after the end (%v), or on no target", v.Verdict, i, twice, j.done)
	}
	j.verdicts[i] = v
	if v.Verdict == protocol.Replied {
		replies := 0
		for _, v := range j.verdicts {
			if v.Verdict == protocol.Replied {
				replies++
			}
		}
		j.over = j.over || j.in.MinReplies > 0 && replies >= j.in.MinReplies
	}
	if wrong := j.wrong(i, v); wrong != "" {
		j.rt.Fatalf("n%d: %s: %v/%v/%v after %d attempts (%s)", i, wrong, v.Verdict, v.Executed, v.Stage, v.Attempts, v.Reason)
	}
}

// indexOf returns the number of a node.
func indexOf(id peer.ID) int { return int(id[1])<<8 | int(id[2]) }
