package discovery

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func hosts(numbers ...int) (list []Candidate) {
	for _, n := range numbers {
		addr := fmt.Sprintf("10.0.0.%d:7827", n)
		list = append(list, Candidate{Key: addr, Addrs: []string{addr}})
	}
	return list
}

// listedOf returns the last digit of each address. A withdrawn one has a minus, and one that may be listed a question
// mark.
func listedOf(r *registry) string {
	var words []string
	for _, item := range r.inventory(time.Now()).Items {
		word := item.Key[len("10.0.0."):strings.Index(item.Key, ":")]
		if item.Withdrawn {
			word += "-"
		} else if !item.Listed {
			word += "?"
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

func TestTheInventoryFollowsTheNewestWholeResponse(t *testing.T) {
	for want, o := range map[string]Observation{
		"1 2- 3": Partial{Candidates: hosts(1, 3), Sample: true, Unproven: true},
		"1 2? 3": Partial{Candidates: hosts(1, 3), Sample: true},
		"1 2 3?": Partial{Candidates: hosts(1, 3)},
		"1 2-":   Complete{Candidates: hosts(1)},
	} {
		r, now := newRegistry(Config{CandidatesMax: 10, Grace: time.Second}, []Source{{Name: "dns"}}), time.Now()
		r.observe(now, 0, Complete{Candidates: hosts(1, 2)})
		r.observe(now, 0, o)
		if got := listedOf(r); got != want {
			t.Errorf("after %+v: got %s, want %s", o, got, want)
		}
	}
}

func TestAMemberThatIsDownStaysWithdrawnWhenItsCandidateIsForgotten(t *testing.T) {
	r, now := newRegistry(Config{CandidatesMax: 10, Grace: time.Second}, []Source{{Name: "dns"}}), time.Now()
	r.observe(now, 0, Complete{Candidates: hosts(1, 2, 3)})
	r.up("lost", hosts(2)[0].Addrs)
	r.end(now, "lost", wentDown)
	r.observe(now, 0, Complete{Candidates: hosts(1)})
	r.tick(now.Add(time.Minute))
	if got := listedOf(r); got != "1 2-" {
		t.Errorf("got %s", got)
	}
	r.up("another", hosts(2)[0].Addrs)
	if got := listedOf(r); got != "1" {
		t.Errorf("with a new member at the address: got %s", got)
	}
}

func TestConfirmWaitsBrieflyForAnOutdatedList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queries := map[string]int{}
		source := func(name string) Source { return Source{Name: name, Refresh: func() { queries[name]++ }} }
		polled, watched, seeds := source("polled"), source("watched"), source("seeds")
		watched.Watches, seeds.SelfOptional = true, true
		m, err := New([]Source{polled, watched, seeds}, Config{CandidatesMax: 10}, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		want := func(when string, isSettled bool, asked int) {
			t.Helper()
			if got := m.Confirm(); got != isSettled || queries["polled"] != asked || len(queries) > 1 {
				t.Errorf("%s: got %t after the queries %v", when, got, queries)
			}
		}
		sink{m, 0}.Observe(Complete{Candidates: hosts(1)})
		want("with a new result", true, 0)
		time.Sleep(currentFor)
		want("with an old result", false, 1)
		want("during the query", false, 1)
		time.Sleep(confirmWait)
		want("with a slow source", true, 1)
		time.Sleep(currentFor)
		want("later", false, 2)
		sink{m, 0}.Observe(Complete{Candidates: hosts(1)})
		want("after the response", true, 2)
	})
}

func TestCallsBackOffFromACostlySourceThatConfirmsItsList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m *Manager
		listed := 2
		var queries [2]int
		source := func(i int, name string) Source {
			return Source{Name: name, Costly: name == "costly", Refresh: func() {
				queries[i]++
				sink{m, i}.Observe(Complete{Candidates: hosts(listed)})
			}}
		}
		sources := []Source{source(0, "costly"), source(1, "cheap")}
		m, err := New(sources, Config{CandidatesMax: 10}, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		want := func(when string, confirm func() bool, seconds, costly, cheap int) {
			t.Helper()
			queries = [2]int{}
			for range 10 * seconds {
				time.Sleep(100 * time.Millisecond)
				confirm()
			}
			if queries != [2]int{costly, cheap} {
				t.Errorf("%s: the sources had %v queries in %d s, want %d and %d", when, queries, seconds, costly, cheap)
			}
		}
		// The first result has a new address in any case, so another event must not come first.
		for _, event := range []struct {
			name  string
			cause func()
		}{
			{"the first result", m.Refresh},
			{"a member drains", m.RefreshInventory},
			{"a member is down", func() { m.Down("a"); m.Refresh() }},
			{"a new address", func() { listed++; m.Refresh() }},
		} {
			event.cause()
			want("after "+event.name, m.ConfirmMissing, 12, 4, 8) // after 1.5, 3, 6 and 12 s
			want("long after "+event.name, m.ConfirmMissing, 30, 3, 20)
		}
		want("for the decision to forget a member", m.Confirm, 3, 2, 2)
	})
}
