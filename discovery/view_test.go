package discovery

import (
	"strings"
	"testing"
	"time"
)

func TestWhatAnAddressCountsForAfterAResultLacksIt(t *testing.T) {
	complete := Complete{Candidates: hosts(1)}
	unproven := Partial{Candidates: hosts(1), Sample: true, Unproven: true}
	proven := Partial{Candidates: hosts(1), Sample: true}
	for name, c := range map[string]struct {
		results           []Observation
		removal           Removal
		isAwaited, counts bool
	}{
		"a complete result":      {results: []Observation{complete}},
		"with removal never":     {results: []Observation{complete}, removal: RemoveNever, counts: true},
		"an empty result":        {results: []Observation{Complete{}}, isAwaited: true, counts: true},
		"a partial result":       {results: []Observation{Partial{Candidates: hosts(1)}}, isAwaited: true, counts: true},
		"a possible sample":      {results: []Observation{unproven}},
		"a later proof":          {results: []Observation{unproven, proven}, counts: true},
		"the end of the samples": {results: []Observation{proven, unproven}, counts: true},
	} {
		now := time.Now()
		r := newRegistry(Default(), []Source{{Name: "dns", Removal: c.removal}})
		r.observe(now, 0, Complete{Candidates: hosts(1, 2)})
		for _, o := range c.results {
			r.observe(now, 0, o)
		}
		s := r.snapshot(now)
		got := s.Candidates[1]
		counts := s.Listed() == 2
		if got.Use != UseContact || got.IsAwaited() != c.isAwaited || counts != c.counts || r.withdrawn(got.Addrs) == counts {
			t.Errorf("%s: %d are listed, and the address is %+v", name, s.Listed(), got)
		}
	}
}

func TestAnAddressThatReturnsWithANewMemberProvesNoSamples(t *testing.T) {
	for member, want := range map[string]int{"old": 2, "new": 1, "new, with sampling: always": 2} {
		now := time.Now()
		r := newRegistry(Default(), []Source{{Name: "dns"}})
		r.up("old", hosts(1)[0].Addrs)
		r.observe(now, 0, Complete{Candidates: hosts(1)})
		r.observe(now, 0, Partial{Candidates: hosts(2), Sample: true, Unproven: true})
		r.end(now, "old", wentDown)
		r.observe(now, 0, Partial{Candidates: hosts(1), Sample: true})
		r.up(member, hosts(1)[0].Addrs)
		r.observe(now, 0, Partial{Candidates: hosts(1), Sample: true, Declared: strings.HasSuffix(member, "always")})
		if got := r.snapshot(now).Listed(); got != want {
			t.Errorf("with the %s member, %d addresses count", member, got)
		}
	}
}

func TestASampleEndsTheSuspicionAboutAnEmptyResult(t *testing.T) {
	now := time.Now()
	r := newRegistry(Default(), []Source{{Name: "dns"}})
	r.observe(now, 0, Complete{Candidates: hosts(1)})
	r.observe(now, 0, Complete{})
	r.observe(now, 0, Partial{Candidates: hosts(1), Sample: true})
	if state := r.health(now)[0].State; state != StateOK {
		t.Errorf("the source is %s", state)
	}
}

func TestANodeWithAnAddressOfEachIPVersionCountsOnce(t *testing.T) {
	// A digit stands for an IPv4 address, and a letter for an IPv6 address. This node has the address 1.
	addrsOf := func(digits string) (addrs []string) {
		for _, d := range digits {
			if d <= '9' {
				addrs = append(addrs, "10.0.0."+string(d)+":7827")
			} else {
				addrs = append(addrs, "[fd00::"+string(d)+"]:7827")
			}
		}
		return addrs
	}
	for _, c := range []struct {
		host, listed, members string
		others                int
	}{
		{"cart", "123abc", "", 2},
		{"cart", "123abc", "2 3", 2},
		{"cart", "123abc", "2b", 2},
		{"cart", "12abc", "2", 2},
		{"cart", "abc", "", 3},
		{"cart", "12ab", "2 a", 3}, // each has one version
		{"", "12ab", "2", 3},       // nothing shows that the addresses belong together
	} {
		cfg := Default()
		cfg.Self = "self"
		r := newRegistry(cfg, []Source{{Name: "dns"}})
		r.up(cfg.Self, addrsOf("1"))
		var found Complete
		for _, addr := range addrsOf(c.listed) {
			found.Candidates = append(found.Candidates, Candidate{Key: addr, Addrs: []string{addr}, Host: c.host})
		}
		r.observe(time.Now(), 0, found)
		for member := range strings.FieldsSeq(c.members) {
			r.up(member, addrsOf(member))
		}
		if got := r.snapshot(time.Now()).Listed(); got != c.others {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestASecondAddressStaysThatOfTheMemberThatWasReachedThere(t *testing.T) {
	now := time.Now()
	r := newRegistry(Default(), []Source{{Name: "dns"}})
	r.observe(now, 0, Complete{Candidates: hosts(1, 2)})
	r.up("a", hosts(1)[0].Addrs)
	r.dialed(now, hosts(2)[0].Key, "a", nil, 0)
	later := now.Add(2 * responderTTL)
	r.tick(later)
	if got := r.snapshot(later).Listed(); got != 1 {
		t.Errorf("%d nodes are listed", got)
	}
}
