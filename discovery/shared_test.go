package discovery

import (
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"
)

func TestASharedSnapshotFollowsEachChange(t *testing.T) {
	bubble(t, func(t *testing.T) {
		source := newScript()
		m := run(t, nil, source.source("a"))
		listing := func(names ...string) func() {
			var list Complete
			for _, name := range names {
				list.Candidates = append(list.Candidates, Candidate{Key: name, Addrs: []string{addr(name)}})
			}
			return func() { source.observe(list) }
		}
		for _, step := range []struct {
			name string
			do   func()
		}{
			{"a list", listing("a", "b", "c", "d")},
			{"a member", func() { m.Up("node-a", []string{addr("a")}) }},
			{"another address", func() { m.Up("node-a", []string{addr("b")}) }},
			{"a failed connection", func() { m.Dialed(addr("c"), "", errors.New("refused")) }},
			{"a connection to itself", func() { m.Dialed(addr("d"), "self", nil) }},
			{"an own address", func() { m.Own(addr("c")) }},
			{"a failed member", func() { m.Down("node-a") }},
			{"its return", func() { m.Up("node-a", []string{addr("b")}) }},
			{"a member that leaves", func() { m.Left("node-a") }},
			{"isolation", func() { m.Isolated(true) }},
			{"a failed source", func() { source.fail(errors.New("broken")) }},
			{"a failed cache", func() { m.setCacheErr(errors.New("full")) }},
			{"an expired result of a connection", func() { wait(responderTTL) }},
		} {
			before := fmt.Sprint(m.Shared())
			step.do()
			got, want := fmt.Sprint(m.Shared()), fmt.Sprint(m.Snapshot())
			if got != want || got == before {
				t.Errorf("after %s:\n got %s\nwant %s", step.name, got, want)
			}
			if !reflect.DeepEqual(m.Sources(), m.Snapshot().Sources) {
				t.Errorf("after %s, the sources are %+v", step.name, m.Sources())
			}
		}
	})
}

// Each call and each probe of a sidecar reads these results, and new ones take time for each candidate.
func TestNothingIsDerivedAgainWithoutAChange(t *testing.T) {
	bubble(t, func(t *testing.T) {
		source := newScript()
		m := run(t, nil, source.source("a"))
		source.observe(Complete{Candidates: []Candidate{{Key: "self", Addrs: []string{addr("self")}}}})
		m.Up("node-a", []string{addr("a")})
		wait(10 * time.Second)
		snapshot, inventory := m.Shared(), m.Inventory()

		m.Up("node-a", []string{addr("a")})
		m.setCacheErr(nil)
		wait(sharedFor / 2)
		if !m.Shared().At.Equal(snapshot.At) || m.Inventory() != inventory {
			t.Error("the snapshot or the inventory is new")
		}
		wait(sharedFor / 2)
		if m.Shared().At.Equal(snapshot.At) {
			t.Error("the snapshot does not expire")
		}
	})
}
