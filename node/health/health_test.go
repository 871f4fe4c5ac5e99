package health

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func contact(o Outcome) Contact {
	return Contact{Addr: "10.0.0.2:7827", Outcome: o, Means: fmt.Sprint("outcome ", o), Fix: "fix"}
}

func several(n int, o Outcome) (list []Contact) {
	for i := range n {
		c := contact(o)
		c.Addr = fmt.Sprintf("10.0.0.%d:7827", i+2)
		list = append(list, c)
	}
	return list
}

func TestRulesForJoinedAndReady(t *testing.T) {
	serving := contact(Absent)
	serving.Ready = true
	for _, c := range []struct {
		name          string
		state         State
		joined, ready bool // ready within AloneAfter
		later         bool // ready after it
		why           string
	}{
		{"a single replica without sources", State{}, true, true, true, ""},
		{"a single replica whose source lists only itself", State{Sources: []Source{{Name: "dns"}}}, true, true, true, ""},
		{"a source that has not responded", State{Sources: []Source{{Name: "dns", Trouble: "no response yet"}}}, false, false, true, "source dns: no response yet"},
		{"two nodes", State{Links: 1, Members: 2, Contacts: several(1, Reached)}, true, true, true, ""},
		{"the first node of an ordered start", State{Contacts: several(2, Absent)}, false, false, true, "10.0.0.2:7827, 10.0.0.3:7827: outcome"},
		{"the first moment", State{Contacts: several(2, Untried)}, false, false, true, "outcome"},
		{"a firewall between this node and one that serves", State{Contacts: []Contact{serving}}, false, false, false, "10.0.0.2:7827"},
		{"connections that are accepted, but carry no data", State{Contacts: several(1, Reached)}, false, false, true, "outcome"},
		{"a virtual IP that leads back", State{Contacts: several(1, LedBack)}, false, false, true, "outcome"},
		{"another service on the port", State{Contacts: several(1, Foreign)}, false, false, false, "outcome"},
		{"a wrong key", State{Contacts: several(3, Rejected)}, false, false, false, "outcome"},
		{"a wrong key, and an address where nothing is", State{Contacts: append(several(1, Absent), several(1, Rejected)...)}, false, false, false, "outcome 5"},
		{"two new nodes with a wrong key have only each other", State{Links: 1, Members: 2, Contacts: several(5, Rejected)}, false, false, false, "5 nodes reject this node"},
		{"another cluster of the same size in the list", State{Links: 2, Members: 3, Contacts: several(3, Rejected)}, true, true, true, ""},
		{"one foreign cluster in the list of a large one", State{Links: 4, Members: 9, Contacts: several(2, Rejected)}, true, true, true, ""},
		{"old addresses that other services have now", State{Links: 1, Members: 2, Contacts: several(5, Foreign)}, true, true, true, ""},
		{"too few members", State{Links: 1, Members: 2, Expect: 3}, false, false, false, "2 of 3 members"},
		{"alone, and more are expected", State{Expect: 3, Contacts: several(2, Absent)}, false, false, false, "1 of 3 members"},
		{"members that have just changed", State{Links: 1, Members: 2, StableFor: 2 * time.Minute}, true, false, false, ""},
		{"a partition", State{WasReady: true, Members: 5, Contacts: several(4, Absent)}, false, true, true, "no connection to any of the 4 other members"},
		{"a new node on the small side of a partition", State{Links: 1, Members: 2, Contacts: several(5, Absent)}, true, true, true, ""},
		{"the others restart", State{WasReady: true, Expect: 3}, false, true, true, "1 of 3 members"},
		{"no entries yet", State{Syncing: true, Links: 1, Members: 2}, true, false, true, ""},
		{"draining", State{WasReady: true, Draining: true, Links: 1, Members: 2}, true, false, false, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := c.state
			s.Members, s.Expect = max(1, s.Members), max(1, s.Expect)
			s.Up, s.Idle = AloneAfter-time.Second, AloneAfter-time.Second
			v := Evaluate(s)
			s.Up, s.Idle = AloneAfter, AloneAfter
			later := Evaluate(s)
			if v.Joined != c.joined || v.Ready != c.ready || later.Ready != c.later || later.Joined != c.joined {
				t.Errorf("joined %t, ready %t, later ready %t; want %t, %t, %t", v.Joined, v.Ready, later.Ready, c.joined, c.ready, c.later)
			}
			if v.Joined != (len(v.Problems) == 0) || v.Ready != (v.Waiting == "") {
				t.Errorf("a status without its reason: %+v", v)
			}
			if c.why != "" && !strings.Contains(v.Problems[0].Saw, c.why) {
				t.Errorf("got %q, want %q", v.Problems[0].Saw, c.why)
			}
		})
	}
}
