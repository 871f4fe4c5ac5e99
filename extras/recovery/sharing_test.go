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
		t.Errorf("%d siblings remain, which earlier releases report", n)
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
	w.set("c", protocol.StatusAlive) // with an earlier release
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
