package discovery

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"

	_ "github.com/starlingmesh/starling/internal/testing/quick" // -short is the default
)

// faultySources is a registry whose sources return random results, while the overlay reports the truth.
type faultySources struct {
	*fixture
	known map[string]bool // addresses of live members that have been contacts
	alive map[string]bool // names of live members
}

var (
	testNames = []string{"p0", "p1", "p2", "p3", "p4", "p5", "p6", "p7", "p8", "p9"}
	// Sources can list any address, also that of the local node.
	testTargets = append(slices.Clone(testNames), "self")
	testFaults  = []string{"none", "empty", "half", "fail", "partial", "moved", "merged", "delta", "expiring", "unknown", "restart"}
)

// schedules is how many random schedules of source faults are tried. `make soak PART=schedules` tries 100,000, in two minutes.
var schedules = flag.Int("schedules", 3000, "random schedules of source faults to try")

// A live member that has been a contact stays a contact until it fails or leaves, whatever the sources return.
func TestFaultsOfSourcesLoseNoLiveMember(t *testing.T) {
	seen := map[string]int{}
	tried, kept := 0, 0
	checks := flag.Lookup("rapid.checks")
	was := checks.Value.String()
	defer func() { _ = flag.Set(checks.Name, was) }()
	if err := flag.Set(checks.Name, strconv.Itoa(*schedules)); err != nil {
		t.Fatal(err)
	}
	rapid.Check(t, func(rt *rapid.T) {
		c := &faultySources{
			fixture: newFixture(t, Source{Name: "one"}, Source{Name: "two"}, Source{Name: "three", Removal: RemoveNever}),
			known:   map[string]bool{}, alive: map[string]bool{},
		}
		for range rapid.IntRange(1, 40).Draw(rt, "steps") {
			c.step(rt, seen)
			c.check(rt)
			c.checkShared(rt)
			kept += len(c.known)
		}
		c.checkForgotten(rt)
		tried++
	})
	for _, f := range testFaults {
		if seen[f] == 0 {
			t.Errorf("fault %s never occurred", f)
		}
	}
	t.Logf("%d schedules, %d checks of live members; faults: %v", tried, kept, seen)
}

// checkShared wants the shared snapshot to compare each candidate that the ranking of all finds to be a duplicate.
func (c *faultySources) checkShared(rt *rapid.T) {
	isOutOfPlace := func(rec *record) bool { return c.r.sorted[c.r.place(rec.key)] != c.r.records[rec.key] }
	if len(c.r.sorted) != len(c.r.records) || slices.ContainsFunc(c.r.sorted, isOutOfPlace) {
		rt.Fatal("the sorted records differ from the map")
	}
	rivals := c.r.rivals(c.r.uncompared(c.now).Candidates)
	_, losers := c.r.choose(c.r.sorted, len(c.r.sorted), c.now)
	for _, d := range losers {
		if !slices.Contains(rivals, d.rec) {
			rt.Fatalf("%s is a duplicate, but the shared snapshot does not compare it", d.rec.key)
		}
	}
}

func (c *faultySources) step(rt *rapid.T, seen map[string]int) {
	name := rapid.SampledFrom(testNames).Draw(rt, "peer")
	switch rapid.IntRange(0, 9).Draw(rt, "event") {
	case 0, 1:
		c.up(name)
		c.alive[name] = true
	case 2:
		if rapid.Bool().Draw(rt, "leaves") {
			c.left(name)
		} else {
			c.down(name)
		}
		delete(c.alive, name)
		delete(c.known, addr(name))
	case 3:
		node := rapid.SampledFrom(testTargets).Draw(rt, "responder")
		var err error
		if rapid.Bool().Draw(rt, "refused") {
			err = errors.New("refused")
		}
		if node != "self" {
			node = "node-" + node
		}
		c.r.dialed(c.now, addr(name), node, err, 0)
	case 4, 5:
		c.pass(time.Duration(rapid.IntRange(1, 120).Draw(rt, "seconds")) * time.Second)
	default:
		src := rapid.IntRange(0, 2).Draw(rt, "source")
		fault := rapid.SampledFrom(testFaults).Draw(rt, "fault")
		seen[fault]++
		c.fault(rt, src, fault)
	}
}

func (c *faultySources) fault(rt *rapid.T, src int, fault string) {
	var some []Candidate
	for _, name := range testNames {
		if fault == "none" || rapid.Bool().Draw(rt, name) {
			some = append(some, peers(name)...)
		}
	}
	switch fault {
	case "none", "half":
		c.r.observe(c.now, src, Complete{Candidates: some})
	case "empty":
		c.repeat(src, "", time.Duration(rapid.IntRange(1, 60).Draw(rt, "for"))*time.Second)
	case "fail":
		c.fail(src)
	case "partial":
		c.r.observe(c.now, src, Partial{Candidates: some})
	case "moved": // a name has the address of another node
		for i := range some {
			some[i].Addrs = []string{addr(rapid.SampledFrom(testTargets).Draw(rt, "to"))}
		}
		c.r.observe(c.now, src, Complete{Candidates: some})
	case "merged": // a name has the addresses of several nodes
		for i := range some {
			some[i].Addrs = append(some[i].Addrs, addr(rapid.SampledFrom(testTargets).Draw(rt, "and")))
		}
		c.r.observe(c.now, src, Complete{Candidates: some})
	case "delta":
		c.r.observe(c.now, src, Delta{Withdrawn: slices.Clone(testNames[:rapid.IntRange(0, 10).Draw(rt, "n")]), Upserts: some[:len(some)/2]})
	case "expiring":
		for i := range some {
			some[i].Expires = c.now.Add(time.Second)
		}
		c.r.observe(c.now, src, Partial{Candidates: some})
	case "unknown":
		c.r.observe(c.now, src, Complete{Candidates: []Candidate{{Key: fmt.Sprint("s", c.now.Unix()), Addrs: []string{"10.99.0.1:1"}}}})
	case "restart": // the strategy restarts and finds no nodes, and then only some
		c.fail(src)
		c.r.observe(c.now, src, Complete{})
		c.r.observe(c.now, src, Complete{Candidates: some})
	default:
		panic(fault)
	}
	c.pass(0)
}

func (c *faultySources) check(rt *rapid.T) {
	found := map[string]bool{}
	for _, contact := range c.contacts() {
		for _, a := range contact.Addrs {
			if found[a] {
				rt.Fatalf("address %s is in two contacts", a)
			}
			found[a] = true
		}
	}
	for a := range c.known {
		if !found[a] {
			rt.Fatalf("live member at %s was lost", a)
		}
	}
	for name := range c.alive {
		if found[addr(name)] {
			c.known[addr(name)] = true
		}
	}
}

// checkForgotten checks that nodes which are not alive are forgotten when the sources return correct results. Without this check, a
// registry that never forgets would pass.
func (c *faultySources) checkForgotten(rt *rapid.T) {
	alive := ""
	for name := range c.alive {
		alive += " " + name
	}
	for range 30 {
		c.complete(0, alive+" other")
		c.complete(1, alive+" other")
		c.pass(10 * time.Second)
	}
	for key, rec := range c.r.records {
		neverRemoved := rec.by(2) != nil
		// A record also stays while a live member uses an address that the record had before.
		if !neverRemoved && !c.r.listed(rec) && !c.r.alive(rec, c.now) && len(rec.former) == 0 {
			rt.Fatalf("%s is not alive and withdrawn by all sources, and was not forgotten", key)
		}
	}
}
