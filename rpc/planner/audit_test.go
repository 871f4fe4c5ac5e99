package planner

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

func (w *cluster) audit(c *Call) Audit { return c.Audit(w.now, w.instances(), time.Time{}) }

func TestACallIsIncompleteIfANodeThatRepliedKnowsMoreThanTheCaller(t *testing.T) {
	const unknown, named = "knows an instance", "did not know c"
	newest := func(age uint32) func(uint32) protocol.Known {
		return func(prefix uint32) protocol.Known { return protocol.Known{Newest: prefix, NewestAge: age} }
	}
	absent := func(prefix uint32) protocol.Known { return protocol.Known{Absent: prefix} }
	for name, c := range map[string]struct {
		known       func(prefix uint32) protocol.Known
		later, zone string // an event of c during the call, and the selector
		hasReplied  bool
		want        string
	}{
		"the caller has stalled":        {known: newest(5000), want: unknown},
		"for over an hour":              {known: newest(0), want: unknown},
		"it has heard of c since":       {known: newest(5000), later: "seen", want: named},
		"c is in another zone":          {known: newest(5000), later: "seen", zone: "east"},
		"c has joined during the call":  {known: newest(1100)},
		"the overlay has called c":      {known: newest(5000), hasReplied: true},
		"c is on the roll of that node": {known: absent, want: unknown},
		"that node knows no other":      {known: func(uint32) protocol.Known { return protocol.Known{} }},
	} {
		w := &cluster{now: epoch}
		w.happen("members", "a")
		w.happen("unseen", "c")
		id := w.process("c").member.Entry.ID
		call := &Call{Table: w.instances()}
		call.Selector.Zone = c.zone

		call.Hear(peer.ID{9}, c.known(id.Prefix()), time.Second)
		if c.hasReplied {
			call.Count(&Result{Node: id, Name: "c", HasSucceeded: true}, Judgment{})
		}
		if c.later != "" {
			w.happen(c.later, "c")
		}

		if got := w.audit(call).Doubt; (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestACallIsIncompleteIfTheInstanceThatItHasExcusedIsAtAnAddressThatItAwaits(t *testing.T) {
	for _, isExcused := range []bool{true, false} {
		w := &cluster{now: epoch}
		w.happen("members", "a")
		w.happen("members", "b")
		w.happen("list", "x")
		call := &Call{Table: w.instances()}
		old := w.process("b").member

		call.Count(&Result{Node: old.Entry.ID, Name: "b"}, Judgment{IsExcused: isExcused})
		w.now = w.now.Add(time.Second)
		w.happen("move", "b@x")

		if got := w.audit(call).LeftOut.Instances; slices.Contains(got, "b") != isExcused {
			t.Errorf("excused: %t; got %q", isExcused, got)
		}
	}
}

func TestAListThatExcusesAnInstanceAlsoBringsThoseThatRanBeforeTheCall(t *testing.T) {
	for name, c := range map[string]struct {
		before, during       string // events of c
		isExcused, isDoubted bool
	}{
		"c has run for an hour":     {during: "members list", isExcused: true, isDoubted: true},
		"nothing is excused":        {during: "members list", isDoubted: true},
		"c has started in the call": {during: "return list", isExcused: true},
		"the first list had c":      {before: "list", during: "members", isExcused: true},
		"no list has c":             {during: "members", isExcused: true, isDoubted: true},
	} {
		w := &cluster{now: epoch}
		w.happen("members", "a")
		for event := range strings.FieldsSeq(c.before) {
			w.happen(event, "c")
		}
		call := &Call{Table: w.instances(), Started: w.now}

		w.now = w.now.Add(time.Second)
		for event := range strings.FieldsSeq(c.during) {
			w.happen(event, "c")
		}
		call.Count(&Result{Node: peer.ID{8}, Name: "b"}, Judgment{IsExcused: c.isExcused})

		if got := w.audit(call).Doubt; (got != "") != c.isDoubted {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestANewMemberThatAReplyNamesCannotHideAnOlderOne(t *testing.T) {
	for name, c := range map[string]struct {
		event, newest string // how c has started, and the member that a reply names
		isDoubted     bool
	}{
		"c has run for an hour":      {event: "members", newest: "d", isDoubted: true},
		"c is just joining":          {event: "appear", newest: "d"},
		"the caller knew the newest": {event: "members", newest: "a", isDoubted: true},
	} {
		w := &cluster{now: epoch}
		w.happen("members", "a")
		call := &Call{Table: w.instances(), Started: w.now}

		w.happen(c.event, "c")
		w.now = w.now.Add(time.Second)
		w.happen("return", "d")
		known := protocol.Known{Newest: w.process(c.newest).member.Entry.ID.Prefix(), NewestAge: 500}
		call.Hear(peer.ID{9}, known, time.Second)

		if got := w.audit(call).Doubt; strings.Contains(got, "did not know c") != c.isDoubted {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestTheSuccessorOfAnInstanceThatACallHasAwaitedIsLeftOutUnlessItHasAResult(t *testing.T) {
	for hasResult, want := range map[bool]string{false: "b2", true: ""} {
		w := &cluster{now: epoch}
		w.happen("members", "a")
		w.happen("members", "b")
		call := &Call{Table: w.instances(), Started: w.now}
		call.Count(&Result{Name: "a", HasSucceeded: true}, Judgment{})

		w.happen("restart", "b")
		w.now = w.now.Add(time.Second)
		w.happen("take-over", "b")
		if hasResult {
			call.Count(&Result{Node: w.process("b2").member.Entry.ID, Name: "b2", HasSucceeded: true}, Judgment{})
		}

		if got := strings.Join(w.audit(call).LeftOut.Instances, " "); got != want {
			t.Errorf("with a result: %t; got %q, want %q", hasResult, got, want)
		}
	}
}

func TestACallerThatHasStalledTrustsNoEndUntilAnotherNodeReplies(t *testing.T) {
	for name, c := range map[string]struct {
		since                 time.Duration
		hasWitness, isExcused bool
		isDoubted             bool
	}{
		"alone with an end": {isExcused: true, isDoubted: true},
		"a while later":     {isExcused: true, since: 2 * time.Second},
		"with a witness":    {isExcused: true, hasWitness: true},
		"without an end":    {},
	} {
		w := &cluster{now: epoch}
		w.happen("members", "a")
		call := &Call{Table: w.instances(), Started: epoch.Add(c.since)}
		known := protocol.Known{Newest: call.Table.Roster.Self.Prefix()}
		call.Hear(call.Table.Roster.Self, known, 0)
		if c.hasWitness {
			call.Hear(peer.ID{9}, known, 0)
		}
		call.Count(&Result{Node: peer.ID{8}, Name: "b"}, Judgment{IsExcused: c.isExcused})

		if got := call.Audit(w.now, call.Table, epoch).Doubt; (got != "") != c.isDoubted {
			t.Errorf("%s: got %q", name, got)
		}
	}
}
