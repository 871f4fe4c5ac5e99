package node

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/discovery"
)

func TestEachSeedCountsOnce(t *testing.T) {
	seed := func(host, addr string, alive bool, use discovery.Use) discovery.Explained {
		return discovery.Explained{
			Host: host, Addrs: []string{addr}, Alive: alive, Use: use,
			Evidence: []discovery.Evidence{{Source: "static"}},
		}
	}
	self, other := discovery.UseSelf, discovery.UseContact
	for name, c := range map[string]struct {
		found        []discovery.Explained
		state        discovery.State
		seeds, alive int
	}{
		"without this node": {[]discovery.Explained{seed("", "10.0.0.2:1", true, other), seed("", "10.0.0.3:1", false, other)}, discovery.StateOK, 3, 2},
		"two IP versions": {[]discovery.Explained{
			seed("h", "127.0.0.1:1", false, self), seed("h", "[::1]:1", false, other),
			seed("h", "127.0.0.1:2", true, other), seed("h", "[::1]:2", false, other),
		}, discovery.StateOK, 2, 2},
		"one name for all":      {[]discovery.Explained{seed("h", "10.0.0.1:1", false, self), seed("h", "10.0.0.2:1", false, other)}, discovery.StateOK, 2, 1},
		"names without address": {[]discovery.Explained{seed("h", "10.0.0.1:1", false, self)}, discovery.StateFailing, 3, 1},
	} {
		sources := []discovery.Source{{Name: "static", SelfOptional: true, Entries: 3}}
		l := listingOf(sources, discovery.Snapshot{Sources: []discovery.Health{{State: c.state}}, Candidates: c.found})
		if l.Seeds != c.seeds || l.SeedsAlive != c.alive {
			t.Errorf("%s: %+v, want %d of %d", name, l, c.alive, c.seeds)
		}
	}
}

func TestASeedThatWasRemovedFromItsListDoesNotCount(t *testing.T) {
	now := time.Unix(1000, 0)
	seed := func(addr string, last time.Time) discovery.Explained {
		evidence := []discovery.Evidence{{Source: "file", Last: last}}
		return discovery.Explained{Addrs: []string{addr}, Evidence: evidence}
	}
	l := listingOf([]discovery.Source{{Name: "file", SelfOptional: true}}, discovery.Snapshot{
		Sources:    []discovery.Health{{LastSuccess: now}},
		Candidates: []discovery.Explained{seed("10.0.0.2:1", now), seed("10.0.0.3:1", now.Add(-time.Second))},
	})
	if l.Seeds != 2 {
		t.Errorf("%d seeds count, want this node and the one in the last answer", l.Seeds)
	}
}

func TestAnEmptyCompleteListAndASourceThatWasNeverFoundSayNothing(t *testing.T) {
	answered := time.Unix(1000, 0)
	notFound := discovery.Health{State: discovery.StateFailing, LastClass: discovery.NotFound}
	vanished := notFound
	vanished.LastSuccess, vanished.Listed = answered, 1
	for _, c := range []struct {
		health           discovery.Health
		isSeeds, isEmpty bool
	}{
		{discovery.Health{LastSuccess: answered}, false, true},
		{discovery.Health{LastSuccess: answered}, true, false},
		{discovery.Health{LastSuccess: answered, Listed: 1}, false, false},
		{notFound, false, true},
		{notFound, true, true},
		{vanished, false, false},
	} {
		found := discovery.Snapshot{Sources: []discovery.Health{c.health}}
		if l := listingOf([]discovery.Source{{SelfOptional: c.isSeeds}}, found); (len(l.Empty) > 0) != c.isEmpty {
			t.Errorf("%+v: the empty sources are %q", c, l.Empty)
		}
	}
}

func TestTargetsWithoutAnAddressCountOnlyWhileNoCompleteListHasOne(t *testing.T) {
	answered := time.Unix(1000, 0)
	found := discovery.Snapshot{
		Sources: []discovery.Health{
			{Source: "static", LastSuccess: answered, Listed: 2},
			{Source: "dns", LastSuccess: answered, Unresolved: 2, Addressless: []string{"a.test:1", "b.test:1"}},
		},
		Candidates: []discovery.Explained{{Listed: true, Use: discovery.UseSelf}, {Listed: true, Use: discovery.UseContact}},
	}
	for areSeeds, want := range map[bool]int{false: 2, true: 4} {
		sources := []discovery.Source{{Name: "static", SelfOptional: areSeeds}, {Name: "dns"}}
		if l := listingOf(sources, found); l.All != want {
			t.Errorf("with seeds: %t: %d nodes count, want %d", areSeeds, l.All, want)
		}
	}
}

func TestAFailedLookupLowersNoMajority(t *testing.T) {
	sources := []discovery.Source{{Name: "file"}}
	health := discovery.Health{
		Source: "file", State: discovery.StateFailing, LastSuccess: time.Unix(1000, 0), InForce: true, Unresolved: 2,
	}
	for _, resolved := range []discovery.Use{discovery.UseSelf, discovery.UseContact} {
		found := discovery.Snapshot{
			Sources: []discovery.Health{health}, Candidates: []discovery.Explained{{Listed: true, Use: resolved}},
		}
		if l := listingOf(sources, found); l.All != 3 {
			t.Errorf("%s: %d nodes count, want 3", resolved, l.All)
		}
		if _, known := countExpected(sources, func() discovery.Snapshot { return found })(); !known {
			t.Error("the listed nodes do not count")
		}
	}
}
