package recovery

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

const keyOfC = protocol.OwnBucket + "/c/flush"

func TestCallersShareOneRecoveryWhichTheInstanceExecutes(t *testing.T) {
	w := newWorld(t, "a", "b", "c")
	w.upgrade("b", "c")
	w.stop("c")
	w.purgeAt("a", "a b")
	w.purgeAt("b", "a b")
	w.run(10 * time.Second)
	w.want("", "c:2 b>c:2")
	if n := len(w.state[keyOfC].Versions); n != 1 {
		t.Errorf("%d siblings remain", n)
	}
	w.set("c", protocol.StatusAlive)
	w.upgrade("c")
	w.run(time.Minute)
	w.want("c>c@11.5s", "")
	if !slices.Contains(w.reports, "a:Recovered") || !slices.Contains(w.reports, "b:Recovered") {
		t.Errorf("the reports are %v", w.reports)
	}
}

func TestAMarkOutlivesItsCallersAndOneMemberShowsIt(t *testing.T) {
	w := newWorld(t, "a", "b", "c", "d")
	w.upgrade("b", "d")
	w.set("c", protocol.StatusDown)
	w.purge("a b c:no d")
	w.run(time.Second)
	w.stop("a")
	w.run(time.Second)
	w.want("", "b>c:1")
	w.set("c", protocol.StatusAlive)
	w.run(time.Minute)
	w.want("b>c@3.5s", "")
}

// When all nodes stop, the last line of the log must not be a promise that the recovery is pending.
func TestAStoppingMemberDoesNotShowTheMarkOfALostCaller(t *testing.T) {
	w := newWorld(t, "a", "b", "c")
	w.upgrade("b")
	w.set("c", protocol.StatusDown)
	w.purge("a b c:no")
	w.run(time.Second)
	w.machines["b"].Stop(w.now)
	w.stop("a")
	w.run(time.Second)
	if slices.Contains(w.reports, "b:Noticed") {
		t.Errorf("the reports are %v", w.reports)
	}
}

func TestAMissThatIsWrittenWhileARecoveryEndsGetsAnotherOne(t *testing.T) {
	for after := time.Duration(0); after < 3*time.Second; after += tick {
		w := newWorld(t, "a", "c")
		w.upgrade("c")
		w.takes["c"] = time.Second
		w.purge("a c:no")
		for len(w.calls) == 0 {
			w.run(tick)
		}
		w.run(after)
		w.purge("a c:no")
		w.run(25 * time.Second)
		if len(w.calls) != 1 {
			t.Errorf("a miss %v after the start: the recoveries are %v", after, w.calls)
		}
		w.run(2 * time.Minute)
		if len(w.calls) != 2 {
			t.Errorf("a miss %v after the start: the recoveries are %v", after, w.calls)
		}
	}
}

func TestInstancesThatRecoverThemselvesKeepOnePace(t *testing.T) {
	w := newWorld(t, "a", "b", "c", "d")
	w.upgrade("b", "c", "d")
	w.takes["c"] = 5 * time.Second
	w.purge("a b:no c:no d:no")
	w.run(time.Minute)
	w.want("b>b@1.6s c>c@3.7s d>d@10.8s", "")
}

func TestACallerExecutesIfTheRulesDenyItToTheInstance(t *testing.T) {
	w := newWorld(t, "a", "c")
	w.upgrade("c")
	w.outcomes["c>c"] = Outcome{Problem: "denied", IsDenied: true}
	w.purge("a c:no")
	w.run(time.Minute)
	w.want("c>c@1.6s c@3.2s", "")
}

func TestARecoveryThatIsDeniedToAllShowsItsProblem(t *testing.T) {
	w := newWorld(t, "a", "c")
	w.upgrade("c")
	w.outcomes["c"] = Outcome{Problem: "denied", IsDenied: true}
	w.purge("a c:no")
	w.run(5 * time.Minute)
	if m := w.machines["a"].Pending(); len(m) != 1 || m[0].Problem != "denied" || len(w.calls) > 40 {
		t.Errorf("pending after %d calls: %+v", len(w.calls), m)
	}
	w.outcomes = map[string]Outcome{"c>c": w.outcomes["c"]}
	w.run(2 * time.Minute)
	w.calls = nil
	w.want("", "")
}

func TestAFullStateDelaysARecoveryAtMost(t *testing.T) {
	for full, want := range map[string]string{"a": "c@1.5s", "c": "c@1m11.6s"} {
		w := newWorld(t, "a", "c")
		w.upgrade("c")
		w.isFull[full] = true
		w.purge("a c:no")
		w.run(5 * time.Minute)
		w.want(want, "")
	}
}

func TestAPendingMarkIsRenewedBeforeItExpires(t *testing.T) {
	w := newWorld(t, "a", "c")
	w.set("c", protocol.StatusDown)
	w.purge("a c:no")
	w.run(time.Minute)
	w.now = w.now.Add(KeepFor - time.Hour)
	w.run(time.Second)
	if age := w.now.Sub(w.state[keyOfC].Versions[0].Written()); age > time.Minute {
		t.Errorf("the value is %v old", age)
	}
	w.machines["a"].Changed(w.now, &protocol.SharedEntry{Key: keyOfC})
	w.run(time.Second)
	if m := w.machines["a"]; len(m.marks) > 0 {
		t.Errorf("an expired mark remains: %+v", m.marks)
	}
}

func TestAnOutageAndAnotherServiceCauseFewWrites(t *testing.T) {
	w := newWorld(t, "a", "c")
	w.join("other", "flush")
	w.set("c", protocol.StatusDown)
	stamps := map[uint64]bool{}
	for range 600 {
		w.purge("a c:no other:no")
		w.run(tick)
		stamps[w.stamp] = true
	}
	if len(stamps) > 15 || len(w.state) != 1 {
		t.Errorf("%d writes of %d keys in a minute", len(stamps), len(w.state))
	}
}

func TestANodeHidesTheMarkOfAnInstanceThatItDoesNotKnowYet(t *testing.T) {
	w := newWorld(t, "a", "c")
	w.set("c", protocol.StatusDown)
	w.purge("a c:no")
	saved := w.machines["a"].Save(false, true)
	w.forget("c")
	w.upgrade("a")
	w.machines["a"].Restore(w.now, saved)
	w.run(time.Hour)
	w.want("", "")
	w.join("c")
	w.run(time.Minute)
	w.want("c@1h0m1.5s", "")
}

// Nodes of later releases read these values from the state and from the file of a node that has stopped.
func TestTheJSONOfAMarkStaysReadable(t *testing.T) {
	const text = `{"instance":"c","recovery":"flush","address":"c:1","pod":true,"callers":{"a":2},"methods":["purge"],` +
		`"all":true,"since":"2001-09-09T01:46:40Z","failures":1,"verdict":"v","problem":"p","denied":["c"],` +
		`"recovered":"2001-09-09T01:46:40Z"}`
	at := time.Unix(1e9, 0).UTC()
	want := Mark{
		Key: Key{"c", "flush"}, Address: "c:1", IsPod: true, Callers: map[string]int{"a": 2}, Methods: []string{"purge"},
		IsForAll: true, Since: at, Failures: 1, Verdict: "v", Problem: "p", Denied: []string{"c"}, Recovered: at,
	}
	var got Mark
	if err := json.Unmarshal([]byte(text), &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
	if key := (Key{strings.Repeat("n", protocol.MaxName), "flush"}).inState(); len(key) > protocol.MaxName {
		t.Errorf("the key has %d bytes", len(key))
	}
}

func TestTwoEndsOfAMarkAreMergedThoughItsInstanceNeverSawItOpen(t *testing.T) {
	runScripts(t, map[string]script{"full states": func(c *cluster, a, b, x, _ *site) {
		c.isUnkept = true
		for _, s := range []*site{a, b} {
			s.isFull = true
			x.isSick = true
			c.purge(s)
		}
		x.isSick = false
		c.run(3 * time.Second) // each caller executes its own mark
	}})
}

func TestAMarkIsWrittenAsSoonAsItsChangeIsWorthIt(t *testing.T) {
	written := seq(misses("b"), steps)
	twice := func(name string) story { return stored(flushOf(name, "a"), flushOf(name, "c")) }
	vary(t, func(s *solo, event story) time.Duration {
		event(s)
		return s.untilWrite()
	}, map[time.Duration]stories{
		0: {
			"the node stops":              seq(written, misses("b"), stops),
			"a recovery has succeeded":    seq(misses("a"), recovers, misses("a"), steps, ends(success)),
			"its own mark has two values": twice("a"),
			"it moves to a removed instance": seq(
				is("b", left), stored(flushOf("b", "a")), stored(flushOf("b:1", "a"))),
			"a deferred one is half a day old":         seq(defers, passes(KeepFor/2+time.Second)),
			"the end of a removed instance's recovery": seq(misses("a"), recovers, is("a", idle), steps, ends(success)),
		},
		writeEvery: {
			"a further miss":                seq(written, misses("b")),
			"the state has lost its caller": seq(is("b", down), written, stored(flushOf("b", "c")), misses("b")),
			"a miss during a write": seq(
				stateSlow, written, misses("b"), func(s *solo) { s.endWrite(s.writes[0]) }),
			"it has moved from an address": seq(lists(address("d")), misses("d:1"), steps, is("d", idle), steps),
		},
		recountEvery: {
			"a further miss in an outage": seq(is("b", down), written, misses("b")),
			"the state has refused it":    seq(stateFull, written),
		},
		never: {
			"its last write has not ended":      seq(stateSlow, written, misses("b")),
			"the state refuses it in a stop":    seq(stateFull, written, stops),
			"it has two values during recovery": seq(misses("a"), recovers, twice("a")),
			"another node merges the two":       twice("b"),
			"a hidden one is half a day old":    seq(written, forgotten("b"), passes(KeepFor/2)),
		},
	})
}

func TestAWriteSaysHowTheStateKeepsIt(t *testing.T) {
	type handling struct {
		keep  time.Duration
		isNew bool
	}
	vary(t, func(s *solo, event story) handling {
		event(s)
		s.want("it is written", s.untilWrite() != never, true)
		s.want("the operation", s.writes[0].Input.Op, protocol.SharedMerge)
		return handling{s.writes[0].Input.Keep, s.writes[0].IsNew}
	}, map[handling]stories{
		{KeepFor, true}:        {"the first miss": misses("b"), "a new hold": owed("b")},
		{KeepFor, false}:       {"a further miss": seq(misses("b"), steps, misses("b"))},
		{keepClosedFor, false}: {"a recovery": seq(stored(flushOf("a", "c")), recovers, ends(success))},
	})
}

func TestAMarkFollowsItsEntry(t *testing.T) {
	key := flushOf("b").inState()
	tell(t, stories{
		"invalid and misplaced values are ignored": func(s *solo) {
			s.store(s.m.self, key, `{"instance":"b","recovery":"flush","pod":7}`, `{"instance":"c","recovery":"flush"}`)
			s.want("marks", len(s.m.marks), 0)
		},
		"a known value can expire, and needs no step to be forgotten": func(s *solo) {
			s.receive(flushOf("b", "c"))
			expired := protocol.SharedVersion{Stamp: s.mark("b").stored.Versions[0].Stamp, Deleted: true}
			s.m.Changed(s.now, &protocol.SharedEntry{Key: key, Versions: []protocol.SharedVersion{expired}})
			s.want("marks", len(s.m.marks), 0)
		},
		"a value that comes again is no new miss": func(s *solo) {
			seq(stored(flushOf("a", "c")), recovers)(s)
			s.m.Changed(s.now, s.mark("a").stored)
			s.want("values in memory", len(s.mark("a").values), 1)
			s.done(success)
			s.want("marked", s.isMarked("a"), false)
		},
		"the same stamp of another writer is one": func(s *solo) {
			seq(stored(flushOf("a", "c")), recovers)(s)
			s.mark("a").stored.Versions[0].Writer[0]++
			s.m.Changed(s.now, s.mark("a").stored)
			s.done(success)
			s.want("marked", s.isMarked("a"), true)
		},
		"only an open value dates a mark, and never into the future": func(s *solo) {
			first := s.now
			s.serial += stampOf(time.Unix(60, 0)) // the writers' clocks are a minute ahead
			seq(stored(flushOf("b", "c")), passes(time.Second), recovered("b"))(s)
			s.want("opened at", s.mark("b").openedAt, first)
		},
		"a miss that is being written survives another value": func(s *solo) {
			seq(stateSlow, misses("b"), steps, stored(flushOf("b", "c")))(s)
			s.want("missed calls", s.mark("b").Calls(), 2)
		},
		"a write can end before its entry arrives": func(s *solo) {
			seq(stateSlow, misses("b"), steps)(s)
			s.m.Written(key, false)
			s.stepAfter(writeEvery)
			s.want("marked", s.isMarked("b"), true)
		},
		"a first write replaces no value that the node has not read": func(s *solo) {
			seq(misses("b"), steps)(s)
			s.want("replaced values", s.writes[0].Input.Seen, []protocol.SharedReplaced{})
		},
		"an unwritten end does not delay the end of a hold": func(s *solo) {
			seq(misses("a"), recovers, ends(success))(s)
			s.want("unshared", s.m.isUnshared(flushOf("a").Key), false)
		},
		"a recovery elsewhere leaves only the unwritten misses": func(s *solo) {
			seq(misses("b"), misses("b"), steps, misses("b"), recovered("b"))(s)
			s.want("missed calls", s.mark("b").Calls(), 1)
		},
		"a stop does not write the stored mark of another service again": func(s *solo) {
			seq(misses("b"), steps, otherService, misses("b"), stops, steps)(s)
			s.want("missed calls in the state", s.mark("b").storedMark.Calls(), 1)
		},
	})
}

func TestANodeThatHasHandedOverSavesOnlyWhatOthersMayLack(t *testing.T) {
	handsOver := func(s *solo) { s.m.HandOver() }
	vary(t, func(s *solo, event story) int {
		event(s)
		return len(s.m.Save(true, true).Marks)
	}, map[int]stories{
		1: {
			"a mark is unwritten":                misses("b"),
			"it is being written":                seq(misses("b"), stateSlow, steps),
			"it was written after the hand-over": seq(handsOver, misses("b"), steps),
			"an open hold is being written":      seq(defers, stops, stateSlow, steps),
			"its next value is refused":          seq(defers, stops, steps, misses("b"), stateFull, steps),
		},
		0: {
			"the mark was written before":  seq(misses("b"), steps, handsOver),
			"only its end is unwritten":    seq(misses("a"), recovers, ends(success)),
			"the open hold is written":     seq(defers, stops, steps),
			"another debt has no hold yet": awaits(),
			"another node has a hold":      func(s *solo) { s.receiveHold("c", "b") },
		},
	})
}

func TestANodeThatStopsAloneSavesEachOpenMarkOnce(t *testing.T) {
	s := newSolo(t)
	seq(defers, stops, stateSlow, steps)(s)
	s.want("saved marks", len(s.m.Save(false, true).Marks), 1)
}
