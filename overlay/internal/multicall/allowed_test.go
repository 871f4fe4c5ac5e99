package multicall

import (
	"slices"

	"pgregory.net/rapid"

	"github.com/starlingmesh/starling/overlay/internal/multicall/once"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// allowed has the values of executed that each verdict may have.
var allowed = map[protocol.Verdict][]protocol.Executed{
	protocol.Replied: {protocol.ExecutedYes, protocol.ExecutedMaybe}, protocol.AppError: {protocol.ExecutedYes},
	protocol.ResultLost: {protocol.ExecutedYes, protocol.ExecutedMaybe},
	protocol.NoHandler:  {protocol.ExecutedNo}, protocol.Overloaded: {protocol.ExecutedNo},
	protocol.Rejected:    {protocol.ExecutedNo},
	protocol.HandlerGone: {protocol.ExecutedMaybe}, protocol.TimedOut: {protocol.ExecutedNo, protocol.ExecutedMaybe}, protocol.Lost: {protocol.ExecutedMaybe},
	protocol.Down: {protocol.ExecutedNo, protocol.ExecutedMaybe}, protocol.Left: {protocol.ExecutedNo, protocol.ExecutedMaybe},
	protocol.Unreachable: {protocol.ExecutedNo, protocol.ExecutedMaybe}, protocol.NotAttempted: {protocol.ExecutedNo},
	protocol.Abandoned: {protocol.ExecutedNo, protocol.ExecutedMaybe},
}

// wrong returns what is wrong with a verdict, or "".
func (j *verdictCheck) wrong(i int, v protocol.CallVerdict) string {
	w, spoke := j.word[i]
	own := spoke && v.Verdict == w.Outcome && v.Executed == w.Executed
	switch {
	case !slices.Contains(allowed[v.Verdict], v.Executed):
		return "M3: the table has no such executed"
	case v.Executed == protocol.ExecutedNo && j.mayHaveRun(i):
		return "M3: it may have run"
	case v.Executed == protocol.ExecutedYes && (!spoke || w.Executed != protocol.ExecutedYes):
		return "M3: it did not say that it ran"
	case v.Executed == protocol.ExecutedYes && v.Stage != protocol.StageFinished:
		return "it ran, and its stage is not finished"
	case v.Executed == protocol.ExecutedNo && !own && v.Stage != protocol.StageNotSent:
		return "nothing was sent, and its stage says otherwise"
	case v.Executed != protocol.ExecutedNo && v.Stage == protocol.StageNotSent:
		return "it may have run, and its stage is not sent"
	}
	switch v.Verdict {
	case protocol.Replied, protocol.AppError:
		if !own || string(v.Result.Payload) != string(w.Payload) {
			return "M5: that is not what it said"
		}
	case protocol.NoHandler, protocol.Overloaded, protocol.Rejected, protocol.HandlerGone:
		if !own {
			return "M5: it never said so"
		}
	case protocol.ResultLost:
		if !own && int(w.Size) <= len(w.Payload) && len(w.Payload) < large {
			return "it was not too large to come by itself"
		}
	case protocol.TimedOut:
		if !own && (!j.told[i] || j.now.Before(j.budget)) {
			return "no receipt of it was told, or its time is not over"
		}
	case protocol.Lost:
		if !j.told[i] || v.Stage < protocol.StageReceived {
			return "no receipt of it was told, or its stage forgets that"
		}
	case protocol.Down, protocol.Left:
		if !j.gone[i] {
			return "nobody told that it is gone"
		}
	case protocol.Abandoned:
		if !j.over {
			return "the caller neither canceled nor has enough"
		}
	case protocol.NotAttempted:
		if v.Attempts > 0 {
			return "it was attempted"
		}
	default:
	}
	return ""
}

// large is the size of a reply that relays do not forward.
const large = 9000

// joined returns the reply of a node of which one worker has not run the call.
func joined(payload string) protocol.Result {
	r := reply(payload)
	r.Executed = protocol.ExecutedMaybe
	return r
}

// resultOf returns the result of a node, which is chosen once.
func (j *verdictCheck) speaks(i int) protocol.Result {
	w, spoke := j.word[i]
	if !spoke {
		w = rapid.SampledFrom([]protocol.Result{
			reply("x"), reply(string(make([]byte, large))), joined(string(make([]byte, large))),
			{Outcome: protocol.AppError, Executed: protocol.ExecutedYes, Stage: protocol.StageFinished, Code: "e"},
			{Outcome: protocol.ResultLost, Executed: protocol.ExecutedYes, Stage: protocol.StageFinished},
			{Outcome: protocol.NoHandler, Executed: protocol.ExecutedNo, Stage: protocol.StageReceived},
			{Outcome: protocol.Rejected, Executed: protocol.ExecutedNo, Stage: protocol.StageFinished},
			{Outcome: protocol.HandlerGone, Executed: protocol.ExecutedMaybe, Stage: protocol.StageStarted},
			{Outcome: protocol.TimedOut, Executed: protocol.ExecutedMaybe, Stage: protocol.StageStarted},
			{Outcome: protocol.TimedOut, Executed: protocol.ExecutedNo, Stage: protocol.StageReceived},
			j.calls.receiver.Overloaded().Result, protocol.NodeResult{Node: j.calls.self, Result: once.Forgotten()}.Result,
		}).Draw(j.rt, "word")
		j.word[i] = w
	}
	return w
}

// some returns a random other node for which ok is true.
func (j *verdictCheck) some(ok func(int) bool) int {
	var fit []int
	for i := 1; i < j.n; i++ {
		if ok(i) {
			fit = append(fit, i)
		}
	}
	if len(fit) == 0 {
		j.rt.Skip("nobody")
	}
	return rapid.SampledFrom(fit).Draw(j.rt, "node")
}

func (j *verdictCheck) has(i int) bool { return j.reached[i] || len(j.asks[i]) > 0 }

// overLink reports whether a node has received CALL over a link that still exists.
func (j *verdictCheck) overLink(i int) bool {
	_, ok := j.sent[i]
	return ok && j.linked[i] && j.reached[i]
}

func (j *verdictCheck) took(*rapid.T) {
	i := j.some(j.overLink)
	if rapid.Bool().Draw(j.rt, "seen") {
		j.from(i, protocol.CallDuplicate{ID: j.call.ID, Round: j.sent[i]})
		return
	}
	j.told[i] = true
	j.from(i, protocol.CallAccepted{ID: j.call.ID, Round: j.sent[i]})
}

// report returns a possible ECHO or PART of a node.
func (j *verdictCheck) news(round uint8, from int) protocol.Echo {
	m := protocol.Echo{ID: j.call.ID, Round: round, Final: rapid.Bool().Draw(j.rt, "final"), Spread: rapid.Bool().Draw(j.rt, "spread")}
	j.told[from] = true
	for i := 1; i < j.n; i++ {
		if i != from && round == 0 || !j.reached[i] {
			continue
		}
		switch rapid.IntRange(0, 4).Draw(j.rt, "news") {
		case 0:
			j.told[i] = true
			m.Receipts = append(m.Receipts, protocol.Receipt{Node: nodeID(i), Parent: nodeID(from), Round: round})
		case 1:
			j.told[i] = true
			r := j.speaks(i)
			if len(r.Payload) >= large && round > 0 {
				r.Payload = nil
			}
			m.Results = append(m.Results, protocol.NodeResult{Node: nodeID(i), Incarnation: 1, Result: r})
		case 2:
			t := protocol.PeerReport{Witness: nodeID(from), Node: nodeID(i), Kind: protocol.ReportKind(rapid.IntRange(1, 3).Draw(j.rt, "kind")), Received: rapid.Bool().Draw(j.rt, "received")}
			j.told[i] = j.told[i] || t.Received
			m.PeerReports = append(m.PeerReports, t)
		}
	}
	return m
}

func (j *verdictCheck) results(*rapid.T) {
	i := j.some(j.overLink)
	j.from(i, j.news(j.sent[i], i))
}

func (j *verdictCheck) adopt(*rapid.T) {
	i := j.some(func(i int) bool { return j.reached[i] && !j.call.ID.Caller.IsZero() && j.call.Round > 0 })
	j.on(j.pooled(i), i, protocol.OrphanResults{Echo: j.news(j.call.Round, i)})
}

// answer sends an ANSWER: a confirmation, or the result.
func (j *verdictCheck) answer(*rapid.T) {
	i := j.some(func(i int) bool { return !j.asked[i].Caller.IsZero() && j.has(i) })
	m := protocol.Answer{ID: j.asked[i], Node: nodeID(i)}
	j.told[i], j.reached[i] = true, true
	if rapid.Bool().Draw(j.rt, "word") {
		m.Result = &protocol.NodeResult{Node: nodeID(i), Incarnation: 1, Result: j.speaks(i)}
	}
	j.on(j.pooled(i), i, m)
}

// status sends a STATUS_ANSWER, which the caller need not have requested.
func (j *verdictCheck) status(*rapid.T) {
	i := j.some(func(i int) bool { return j.reached[i] && !j.call.ID.Caller.IsZero() })
	m := protocol.StatusAnswer{ID: j.call.ID, Node: nodeID(i), Stage: protocol.StageReceived}
	j.told[i] = true
	switch w, spoke := j.word[i]; {
	case spoke:
		m.Stage, m.Result = protocol.StageFinished, &protocol.NodeResult{Node: nodeID(i), Incarnation: 1, Result: w}
	case rapid.Bool().Draw(j.rt, "started"):
		m.Stage = protocol.StageStarted
	}
	j.on(j.pooled(i), i, m)
}

// fail: a direct request could not be sent, or its connection broke. Then the target may have received it.
func (j *verdictCheck) fail(*rapid.T) {
	i := j.some(func(i int) bool { return len(j.asks[i]) > 0 && !j.told[i] })
	m := j.asks[i][0]
	j.asks[i] = j.asks[i][1:]
	if rapid.Bool().Draw(j.rt, "sent") {
		j.reached[i] = true
		j.down(j.pooled(i), i)
		return
	}
	j.do(func(out *protocol.Out) { j.calls.SendFailed(j.now, nodeID(i), m, protocol.DialRefused, out) })
}

func (j *verdictCheck) helpless(*rapid.T) {
	i := j.some(func(i int) bool { return !j.asked[i].Caller.IsZero() && j.reached[i] })
	by := j.some(func(b int) bool { return j.linked[b] && b != i })
	j.from(by, protocol.Helpless{ID: j.asked[i], Target: nodeID(i), Why: protocol.DialRefused})
}

func (j *verdictCheck) breakLink(*rapid.T) {
	i := j.some(func(i int) bool { return j.linked[i] })
	j.linked[i] = false
	delete(j.sent, i)
	j.down(protocol.LinkID(i), i)
}

func (j *verdictCheck) newLink(*rapid.T) {
	i := j.some(func(i int) bool { _, ever := j.linked[i]; return !ever && !j.gone[i] }) // each link has a new ID
	j.linked[i] = true
	j.single.linked(i)
}

func (j *verdictCheck) die(*rapid.T) {
	i := j.some(func(i int) bool { return !j.gone[i] })
	j.gone[i] = true
	status := rapid.SampledFrom([]protocol.Status{protocol.StatusDown, protocol.StatusLeft}).Draw(j.rt, "status")
	m := &protocol.Member{Entry: j.roster.Members[i].Entry, Status: status, Since: j.now, Why: "certified"}
	j.roster.Members[i] = m
	kind := map[protocol.Status]protocol.ChangeKind{protocol.StatusDown: protocol.ChangeDown, protocol.StatusLeft: protocol.ChangeLeft}[status]
	j.do(func(out *protocol.Out) {
		j.calls.MemberChanged(j.now, protocol.MemberChange{Kind: kind, Member: m}, out)
	})
}

// own finishes the handler on the caller's node.
func (j *verdictCheck) own(*rapid.T) {
	if _, spoke := j.word[0]; spoke || !j.reached[0] {
		j.rt.Skip("it does not run")
	}
	r := reply("own")
	if rapid.Bool().Draw(j.rt, "refuses") {
		r = protocol.Result{Outcome: protocol.NoHandler, Executed: protocol.ExecutedNo, Stage: protocol.StageReceived}
	}
	j.word[0] = r
	j.result(j.running, r)
}

func (j *verdictCheck) cancel(*rapid.T) {
	if rapid.IntRange(0, 3).Draw(j.rt, "really") > 0 {
		j.rt.Skip("not now")
	}
	j.over = true
	j.do(func(out *protocol.Out) { j.calls.Cancel(j.now, j.ref, out) })
}
