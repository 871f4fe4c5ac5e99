package discovery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/chance"
)

func noJitter(c *Config) { c.StartJitter = 0 }

// firstTimes returns when a Manager with a seed first reports contacts, and when its source is first queried again.
func firstTimes(t *testing.T, seed uint64, source string) (times [2]time.Duration) {
	t.Helper()
	bubble(t, func(t *testing.T) {
		began := time.Now()
		cfg := Default()
		cfg.StartJitter = time.Minute
		cfg.Contacts = func([]Contact) { times[0] = time.Since(began) }
		poll := NewPoll(time.Minute, 0, 0, func(context.Context) Round {
			times[1] = time.Since(began)
			return Round{Seen: Complete{Candidates: peers("a")}}
		})
		m, err := New([]Source{{Name: source, Strategy: poll}}, cfg, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(chance.With(t.Context(), chance.New(seed, "test")), 90*time.Second)
		defer cancel()
		if err := m.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	return times
}

func TestNodesAndSourcesBeginAtDifferentTimesThatTheSeedRepeats(t *testing.T) {
	first := firstTimes(t, 1, "dns")
	again := firstTimes(t, 1, "dns")
	otherSource := firstTimes(t, 1, "file")
	otherNode := firstTimes(t, 2, "dns")

	if first != again {
		t.Errorf("the same seed gives %v and %v", first, again)
	}
	if first[0] == otherNode[0] || max(first[0], otherNode[0]) > time.Minute {
		t.Errorf("two nodes report after %v and %v, want different times within the jitter", first[0], otherNode[0])
	}
	if first[1] == otherSource[1] {
		t.Errorf("two sources of a node are both queried after %v", first[1])
	}
}

func TestAChangeInAHugeClusterIsReportedWithinTwoSeconds(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newScript()
		r := run(t, noJitter, s.source("one"))
		for n := range 500 {
			r.Up(fmt.Sprint("node-", n), []string{addr(fmt.Sprint(n))})
		}
		wait(time.Second)

		s.observe(Partial{Candidates: peers("a")})
		wait(gapMax)

		if r.last() != "a" {
			t.Errorf("the contacts are %q, want a", r.last())
		}
	})
}

func TestAnExpiryRenewsTheInventoryAfterTheGapBetweenTwoSelections(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newScript()
		r := run(t, noJitter, s.source("one"))
		for n := range 100 { // with these, the gap is gapMax
			r.Up(fmt.Sprint("node-", n), []string{addr(fmt.Sprint(n))})
		}
		expiring := peers("a")
		expiring[0].Expires = time.Now().Add(time.Second)
		s.observe(Complete{Candidates: expiring})

		wait(1500 * time.Millisecond)
		if r.Inventory().Items[0].Withdrawn {
			t.Error("the expiry has caused a selection within the gap")
		}

		wait(time.Second)
		if !r.Inventory().Items[0].Withdrawn {
			t.Error("the inventory still lists the candidate")
		}
	})
}

func TestOnlyTheBeginningOfAnIsolationCausesAQueryAtOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newScript()
		r := run(t, noJitter, s.source("one"))
		want := func(after time.Duration, queries int32) {
			t.Helper()
			wait(after)
			if got := s.queries.Load(); got != queries {
				t.Errorf("got %d queries, want %d", got, queries)
			}
		}

		r.Isolated(false)
		want(time.Second, 0)
		r.Isolated(true)
		want(time.Second, 1)
		r.Isolated(true)
		want(time.Second, 1)
		want(11*time.Second, 2)
	})
}

func TestAManagerNeedsNoConsumerOfContacts(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newScript()
		r := run(t, func(c *Config) { c.Contacts = nil }, s.source("one"))

		s.observe(Partial{Candidates: peers("a")})
		wait(time.Second)

		if !r.Lists(addr("a")) {
			t.Error("the candidate is not listed")
		}
	})
}

func TestASourceThatStartsAndStopsNormallyIsNotLogged(t *testing.T) {
	bubble(t, func(t *testing.T) {
		early, late := newScript(), newScript()
		r := run(t, noJitter, early.source("early"), late.source("late"))

		early.observe(Partial{Candidates: peers("a")})
		wait(time.Second)
		late.observe(Partial{Candidates: peers("b")})
		wait(time.Second)
		r.stop()

		if r.logged("discovery source") > 0 {
			t.Errorf("the log has %q", &r.log)
		}
	})
}

func TestASourceIsDescribedWithTheRightsAndCountersOfItsStrategy(t *testing.T) {
	bubble(t, func(t *testing.T) {
		source := newScript().source("one")
		source.Describe = func() Description { return Description{Rights: []string{"list pods"}} }
		source.Counters = func() map[string]uint64 { return map[string]uint64{"watches": 3} }

		got := run(t, nil, source).Sources()

		if len(got) != 1 || len(got[0].Rights) != 1 || got[0].Counters["watches"] != 3 {
			t.Errorf("got %+v, want one source with its right and its counter", got)
		}
	})
}

// In a long list, failed connections are collected, and a connection that only confirms a member changes nothing.
func TestAConnectionThatTellsSomethingAboutAMemberRenewsTheInventoryAtOnce(t *testing.T) {
	a, refused := addr("a"), errors.New("refused")
	up := func(r *running) { r.Up("x", []string{a}) }
	reach := func(node string) func(*running) { return func(r *running) { r.Dialed(a, node, nil) } }
	type steps []func(*running)
	for name, c := range map[string]struct {
		before steps
		node   string
		err    error
		isNews bool
	}{
		"a failure without a member":   {nil, "", refused, false},
		"a failure at a member":        {steps{up}, "x", refused, true},
		"a failure after a response":   {steps{reach("x")}, "", refused, true},
		"the expected member":          {steps{up}, "x", nil, false},
		"the expected member again":    {steps{up, reach("x")}, "x", nil, false},
		"a node that is no member":     {steps{reach("x")}, "x", nil, true},
		"the member after another one": {steps{up, reach("y")}, "x", nil, true},
		"the member after this node":   {steps{reach("self"), up}, "x", nil, true},
	} {
		bubble(t, func(t *testing.T) {
			s := newScript()
			r := run(t, nil, s.source("one"))
			s.observe(Complete{Candidates: peers("a b c d e f g h i j k l m n o p")})
			for _, step := range c.before {
				step(r)
			}
			before := r.Inventory()

			r.Dialed(a, c.node, c.err)

			if isNews := r.Inventory() != before; isNews != c.isNews {
				t.Errorf("%s: renewed is %t", name, isNews)
			}
		})
	}
}

func TestASnapshotSharesNoDataWithTheManager(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.r.observe(f.now, 0, Complete{
		Candidates: peers("a"), Skipped: []Skipped{{What: "b"}}, Hosts: []HostEntry{{Name: "c", Addressless: true}},
	})
	want := fmt.Sprint(f.r.snapshot(f.now))

	s := f.r.snapshot(f.now)
	clear(s.Candidates[0].Addrs)
	clear(s.Sources[0].Skipped)
	clear(s.Sources[0].Addressless)

	if got := fmt.Sprint(f.r.snapshot(f.now)); got != want {
		t.Errorf("the next snapshot is %s, want %s", got, want)
	}
}

func TestTheLocalAddressIsRecognizedInAnySpelling(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newScript()
		r := run(t, func(c *Config) { c.SelfAddrs = []string{"[::ffff:10.0.0.1]:7827"} }, s.source("one"))

		s.observe(Complete{Candidates: hosts(1)})

		if got := r.Snapshot().Candidates[0].Use; got != UseSelf {
			t.Errorf("its use is %s, want self", got)
		}
	})
}

// All nodes can be in trouble at once, and must not act at the same moments then.
func TestTheQueriesOfAnIsolatedNodeAndItsDelaysAfterFailuresVary(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newScript()
		r := run(t, noJitter, s.source("one"))
		s.observe(Complete{Candidates: peers("a b")})

		r.Dialed(addr("a"), "", errors.New("refused"))
		r.Dialed(addr("b"), "", errors.New("refused"))
		if items := r.Inventory().Items; items[0].DialAt.Equal(items[1].DialAt) {
			t.Errorf("both contacts are dialed again at %v", items[0].DialAt)
		}

		r.Isolated(true)
		wait(0)
		r.Manager.mu.Lock()
		defer r.Manager.mu.Unlock()
		if time.Until(r.refreshAt) == isolatedRefresh {
			t.Errorf("the next query begins after exactly %v", isolatedRefresh)
		}
	})
}
