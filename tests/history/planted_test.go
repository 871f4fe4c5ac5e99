package history

import (
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
)

// correct returns a small history without violations. Its events have names, so that a test can spoil them.
func correct() (order []string, events map[string]*Event) {
	events = map[string]*Event{}
	add := func(name string, second int, node string, e Event) {
		e.Node, e.Begin = node, time.Duration(second)*time.Second
		e.End, e.Outcome = max(e.End, e.Begin), OK
		order, events[name] = append(order, name), &e
	}
	results := func() []client.NodeVerdict {
		return []client.NodeVerdict{
			{Name: "a", NodeID: "1", Verdict: client.Replied, Executed: client.Yes, Payload: client.Text(reply("call", "a"))},
			{Name: "b", NodeID: "2", Verdict: client.NoHandler, Executed: client.No},
			{Name: "c", NodeID: "3", Verdict: client.NotAttempted, Executed: client.No, Reason: "the rolling call has stopped"},
		}
	}
	for _, node := range []string{"a", "b", "c"} {
		add("start "+node, 0, node, Event{Kind: Started})
	}
	add("run", 10, "a", Event{Kind: Ran, Key: "call"})
	add("call", 10, "a", Event{Kind: Called, Key: "call", Results: results(), Batch: 1, Failures: 1})

	add("subscribe", 1, "b", Event{Kind: Subscribed})
	for n, name := range []string{"first", "second", "third"} {
		add("publish "+name, 10, "a", Event{Kind: Published, N: n + 1})
	}
	add("first", 10, "b", Event{Kind: Received, Key: "a", N: 1})
	add("gap", 11, "b", Event{Kind: Gap, Key: "a"})
	add("third", 11, "b", Event{Kind: Received, Key: "a", N: 3})

	add("put", 10, "a", Event{Kind: Put, Subject: itemsBucket, Key: "kept", Value: "1", HasMirror: true, Mirrored: "1"})
	add("put other", 10, "a", Event{Kind: Put, Subject: itemsBucket, Key: "gone", Value: "2"})
	add("delete", 12, "b", Event{Kind: Deleted, Subject: itemsBucket, Key: "gone"})
	add("old setting", 10, "a", Event{Kind: Put, Subject: settingsBucket, Key: "k", Value: "old"})
	add("new setting", 11, "b", Event{Kind: Put, Subject: settingsBucket, Key: "k", Value: "new"})
	add("add", 10, "a", Event{Kind: Added, Subject: countsBucket, Key: "k", N: 1})
	add("add more", 11, "b", Event{Kind: Added, Subject: countsBucket, Key: "k", N: 2})
	add("see", 10, "c", Event{Kind: Saw, Subject: itemsBucket, Key: "gone", Value: "2"})
	add("see deletion", 12, "c", Event{Kind: Saw, Subject: itemsBucket, Key: "gone"})
	add("see it again", 13, "c", Event{Kind: Saw, Subject: itemsBucket, Key: "gone"})
	add("see 1", 10, "c", Event{Kind: Saw, Subject: countsBucket, Key: "k", Value: "1"})
	add("see 2", 11, "c", Event{Kind: Saw, Subject: countsBucket, Key: "k", Value: "2"})
	add("items", 90, "a", Event{Kind: Final, Subject: itemsBucket, Entries: map[string]string{"kept": "1"}})
	add("other items", 90, "b", Event{Kind: Final, Subject: itemsBucket, Entries: map[string]string{"kept": "1"}})
	add("settings", 90, "a", Event{Kind: Final, Subject: settingsBucket, Entries: map[string]string{"k": "new"}})
	add("counts", 90, "a", Event{Kind: Final, Subject: countsBucket, Entries: map[string]string{"k": "2"}})
	add("online", 90, "a", Event{Kind: Final, Subject: onlineBucket, Entries: map[string]string{"a": "", "b": "", "c": ""}})

	for _, job := range []string{"done", "missed"} {
		add("order "+job, 86, "a", Event{Kind: Ordered, Key: job, Value: formCast, To: []string{"b"}})
	}
	add("work", 87, "b", Event{Kind: Worked, Key: "done", N: 1})

	add("flood", 88, "a", Event{Kind: Flooded, N: 3, Counts: []int{3, 3}})
	add("survey", 88, "a", Event{Kind: Surveyed, N: 2, Counts: []int{1}, Results: results()[:2]})

	add("partition", 40, "", Event{Kind: Disturbed, End: 70 * time.Second})
	add("term", 1, "a", Event{Kind: Led, Subject: anyRole, End: 20 * time.Second})
	add("next term", 20, "b", Event{Kind: Led, Subject: anyRole, End: 90 * time.Second})
	add("minority", 1, "a", Event{Kind: Led, Subject: majorityRole, End: 50 * time.Second})
	add("majority", 45, "b", Event{Kind: Led, Subject: majorityRole, End: 90 * time.Second})
	add("slow", 2, "a", Event{Kind: Led, Subject: slowRole, End: 20 * time.Second})
	add("slow loser", 20, "b", Event{Kind: Led, Subject: slowRole, End: 50 * time.Second, Note: noteLost})
	add("slow successor", 48, "a", Event{Kind: Led, Subject: slowRole, End: 75 * time.Second})
	add("slow return", 75, "b", Event{Kind: Led, Subject: slowRole, End: 90 * time.Second})
	return order, events
}

func TestEachRuleFindsAPlantedMistake(t *testing.T) {
	type events = map[string]*Event
	for rule, plant := range map[string]func(e events){
		"":                                     func(events) {},
		"a call ran twice on a node":           func(e events) { *e["see"] = *e["run"] },
		"a refused call ran":                   func(e events) { e["call"].Outcome = Refused },
		"a result has no name":                 func(e events) { e["call"].Results[1].Name = "" },
		"a node has two results":               func(e events) { e["call"].Results[2].Name = "b" },
		"a call ran although its result is no": func(e events) { e["run"].Node = "b" },
		"a call did not run although its result is yes":                  func(e events) { e["run"].Key = "other" },
		"a result has the reply of another call or node":                 func(e events) { e["call"].Results[0].Payload = client.Text("other") },
		"a node has no result, and the call is not marked as incomplete": func(e events) { e["call"].Results = e["call"].Results[:2] },
		"a batch began after the stop":                                   func(e events) { e["call"].Results[2].Verdict = client.NoHandler },
		"a rolling call stopped too early":                               func(e events) { e["call"].Failures = 2 },

		"a message arrived twice":                           func(e events) { e["third"].N = 1 },
		"messages arrived out of order":                     func(e events) { e["first"].N, e["third"].N = 3, 1 },
		"a refused message arrived":                         func(e events) { e["publish first"].Outcome = Refused },
		"a message arrived at a node that was not selected": func(e events) { e["publish first"].To = []string{"c"} },
		"a later message arrived before the gap":            func(e events) { *e["gap"], *e["third"] = *e["third"], *e["gap"] },
		"a message was missed without a gap":                func(e events) { e["gap"].Key, e["third"].Key = "c", "c" },

		"copies differ at the end":                                    func(e events) { e["other items"].Entries = nil },
		"the owned entries are not those of the running applications": func(e events) { delete(e["online"].Entries, "b") },
		"an acknowledged addition was lost":                           func(e events) { e["counts"].Entries["k"] = "1" },
		"a counter is too high":                                       func(e events) { e["add"].Outcome = Refused },
		"an entry has a value that was not accepted":                  func(e events) { e["put"].Outcome = Refused },
		"a deleted entry exists":                                      func(e events) { e["items"].Entries["gone"] = "2" },
		"an acknowledged write was lost": func(e events) { // in an orderly stop
			*e["see"], e["items"].Entries = Event{Kind: Stopped, Node: "a", Begin: e["put"].End, End: e["put"].End}, nil
		},
		"an older value has won":                    func(e events) { e["settings"].Entries["k"] = "old" },
		"a mirror lacks a write of its application": func(e events) { e["put"].Mirrored = "" },
		"a mirror lost an entry":                    func(e events) { e["delete"].Outcome = Refused },
		"a deleted entry returned to a mirror":      func(e events) { e["see it again"].Value = "2" },
		"a counter decreased in a mirror":           func(e events) { e["see 1"].Value, e["see 2"].Value = "2", "1" },

		"a job ran twice":                             func(e events) { *e["see"] = *e["work"] },
		"a worker that stopped dropped a job":         func(e events) { e["work"].Outcome = Unknown },
		"accepted casts disappeared without a report": func(e events) { e["work"].N = 0 },

		"a worker has lost an abcast":                     func(e events) { e["flood"].Counts[1] = 2 },
		"an abcast to many workers has failed":            func(e events) { e["flood"].Counts = nil },
		"a worker has no result":                          func(e events) { e["survey"].N = 3 },
		"a worker did not run although its result is yes": func(e events) { e["survey"].Counts[0] = 0 },

		"two leaders overlap without a fault":            func(e events) { e["slow"].End += time.Second },
		"a leader took the role back from its successor": func(e events) { e["slow return"].Begin -= 2 * time.Second },

		"two leaders overlap":              func(e events) { e["term"].End += time.Millisecond },
		"two leaders overlap for too long": func(e events) { e["minority"].End = 65 * time.Second },
		"a role has no leader at the end":  func(e events) { e["majority"].End = 80 * time.Second },
	} {
		order, named := correct()
		plant(named)
		var h History
		for _, name := range order {
			h.Events = append(h.Events, *named[name])
		}
		found := h.Check()
		if rule == "" && len(found) > 0 || rule != "" && !slices.ContainsFunc(found, func(v Violation) bool { return v.Rule == rule }) {
			t.Errorf("want the violation %q, got:\n%s", rule, h.Explain(found))
		}
	}
}

func TestOnlyANewCallerMayHaveItsTurnLast(t *testing.T) {
	for started, want := range map[time.Duration]int{0: 1, 9 * time.Second: 0} {
		c := checker{faults: []Event{{Kind: Started, Node: "a", Begin: started, End: started}}}
		c.checkBatches(Event{
			Node: "a", Begin: 10 * time.Second, End: 11 * time.Second, Batch: 1, Failures: 1,
			Results: []client.NodeVerdict{
				{Name: "a", Verdict: client.NotAttempted, Executed: client.No, Reason: "the rolling call has stopped"},
				{Name: "b", Verdict: client.Replied, Executed: client.Yes},
				{Name: "c", Verdict: client.NoHandler, Executed: client.No},
			},
		})
		if len(c.violations) != want {
			t.Errorf("a caller that started at %v: %d violations, want %d", started, len(c.violations), want)
		}
	}
}

func TestARemovedInstanceMayHaveItsTurnLast(t *testing.T) {
	for kind, want := range map[Kind]int{Killed: 1, Removed: 0} {
		c := checker{faults: []Event{{Kind: kind, Node: "b"}}}
		c.checkBatches(Event{
			Node: "a", Begin: 10 * time.Second, End: 11 * time.Second, Batch: 1, Failures: 1,
			Results: []client.NodeVerdict{
				{Name: "a", Verdict: client.Replied, Executed: client.Yes},
				{Name: "b", Verdict: client.Down, Executed: client.No},
				{Name: "c", Verdict: client.Replied, Executed: client.Yes},
			},
		})
		if len(c.violations) != want {
			t.Errorf("an instance that was %s long ago: %d violations, want %d", kind, len(c.violations), want)
		}
	}
}
