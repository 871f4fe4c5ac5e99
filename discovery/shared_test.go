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
			{"a failed connection to the member", func() { m.Dialed(addr("b"), "", errors.New("refused")) }},
			{"a connection after that", func() { m.Dialed(addr("b"), "node-a", nil) }},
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
		m.Dialed(addr("a"), "node-a", nil)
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

func TestARepeatedResultIsOnlyCounted(t *testing.T) {
	const nodes = 1000
	listOf := func(count int, ready Tri) (list Complete) {
		for i := range count {
			address := fmt.Sprint("127.0.0.1:", 1+i)
			list.Candidates = append(list.Candidates, Candidate{Key: address, Addrs: []string{address}, Ready: ready})
		}
		return list
	}
	same, delta := listOf(nodes, Yes), Delta{Withdrawn: []string{"127.0.0.1:1"}}
	for name, c := range map[string]struct {
		between   func(*script)
		next      Observation
		isApplied bool
	}{
		"the same list":          {func(*script) {}, listOf(nodes, Yes), false},
		"a shorter list":         {func(*script) {}, listOf(nodes-1, Yes), true},
		"another condition":      {func(*script) {}, listOf(nodes, No), true},
		"after a failure":        {func(s *script) { s.fail(errors.New("broken")) }, same, true},
		"after a delta":          {func(s *script) { s.observe(delta) }, same, true},
		"after a suspicious one": {func(s *script) { s.observe(Complete{}) }, same, true},
		"much later":             {func(*script) { wait(nodes * repeatForEach) }, same, true},
	} {
		bubble(t, func(t *testing.T) {
			source := newScript()
			m := run(t, nil, source.source("a"))
			source.observe(same)
			c.between(source)
			wait(5 * time.Second)
			inventory, before := m.Inventory(), m.Sources()[0]
			source.observe(c.next)
			if isApplied := m.Inventory() != inventory; isApplied != c.isApplied {
				t.Errorf("%s: applied is %v", name, isApplied)
			}
			after := m.Sources()[0]
			if after.Observations != before.Observations+1 || !after.LastSuccess.After(before.LastSuccess) {
				t.Errorf("%s: the source was %+v, and is %+v", name, before, after)
			}
		})
	}
}

func TestALongListIsNotBuiltAgainForEachFailedConnection(t *testing.T) {
	bubble(t, func(t *testing.T) {
		source := newScript()
		m := run(t, nil, source.source("a"))
		var list Complete
		for n := range 8 * failuresShare {
			list.Candidates = append(list.Candidates, hosts(n)...)
		}
		source.observe(list)
		built := map[*Inventory]bool{}
		for _, c := range list.Candidates {
			built[m.Inventory()] = true
			m.Dialed(c.Key, "", errors.New("refused"))
			if tried, err := m.LastDial(c.Key); !tried || err == nil {
				t.Fatalf("%s: tried: %t, error: %v", c.Key, tried, err)
			}
		}
		if len(built) != failuresShare {
			t.Errorf("%d inventories, want %d", len(built), failuresShare)
		}
	})
}

func TestASharedSnapshotRanksOnlyPossibleDuplicates(t *testing.T) {
	f := newFixture(t, sourceWith(RemoveTwoSignal))
	f.r.cfg.ContactsMax = 1
	f.complete(0, "a b c d e twin@a")
	f.up("a b c")
	f.r.dialed(f.now, addr("d"), "node-b", nil, 0)
	s := f.r.sharedSnapshot(f.now)
	var rivals []string
	for _, rec := range f.r.rivals(s.Candidates) {
		rivals = append(rivals, rec.key)
	}
	if got := fmt.Sprint(rivals); got != "[a b d twin]" {
		t.Errorf("it ranks %s", got)
	}
	if s.Listed() != 4 {
		t.Errorf("%d nodes, want 4 whatever the limit of contacts: %+v", s.Listed(), s.Candidates)
	}
}
