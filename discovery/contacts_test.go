package discovery

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

func TestTheLocalNodeIsNotAContact(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.complete(0, "self a nat")
	f.wantUse("self", UseSelf)
	f.want("a nat")
}

func TestAnotherAddressOfTheLocalNodeIsNotAContact(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.complete(0, "loopback a")
	f.want("a loopback")
	f.r.own(addr("loopback"))
	f.wantUse("loopback", UseSelf)
	f.want("a")
}

func TestAnAddressThatLedBackStaysAContact(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.complete(0, "self a vip")
	f.r.dialed(f.now, addr("vip"), "self", nil, 0)
	f.wantUse("vip", UseLedBack)
	f.want("a vip") // the last one
	if n := f.r.snapshot(f.now).Listed(); n != 1 {
		t.Errorf("%d other members expected, want 1: the address can be this node's own, translated by a router", n)
	}
	f.up("b")
	f.r.dialed(f.now, addr("vip"), "node-b", nil, 0)
	f.wantUse("vip", UseContact)
	f.r.dialed(f.now, addr("vip"), "self", nil, 0) // the load balancer selects this node again
	f.want("a vip")
}

func TestANodeWithTwoKeysIsOneContact(t *testing.T) {
	f := newFixture(t, Source{Name: "one"}, Source{Name: "two"})
	f.complete(0, "uid")
	f.complete(1, "other")
	f.want("other uid")
	f.r.dialed(f.now, addr("uid"), "n", nil, 0)
	f.r.dialed(f.now, addr("other"), "n", nil, 0)
	cs := f.contacts()
	if len(cs) != 1 || len(cs[0].Addrs) != 2 || cs[0].Node != "n" {
		t.Errorf("contacts are %+v, want one with both addresses", cs)
	}
}

func TestAVirtualIPIsAContactAndIdentifiesNoNode(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.complete(0, "vip a b")
	f.up("a b")
	f.r.dialed(f.now, addr("vip"), "node-a", nil, 0)
	f.r.dialed(f.now, addr("vip"), "node-b", nil, 0)
	f.want("a b vip")
	f.r.dialed(f.now, addr("vip"), "node-a", nil, 0)
	f.want("a b vip")
}

func TestTheLastConnectionIdentifiesTheNode(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.complete(0, "a")
	f.up("a")
	f.down("a")
	f.r.dialed(f.now, addr("a"), "node-new", nil, 0)
	if c := f.contacts()[0]; c.Node != "node-new" {
		t.Errorf("the contact has the node %q, want node-new", c.Node)
	}
}

func TestTheDelayAfterFailedConnectionsDoublesFromOneSecondToAMinute(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.complete(0, "a b")
	for _, want := range []time.Duration{1, 2, 4, 8, 16, 32, 60, 60} {
		f.r.dialed(f.now, addr("a"), "", errors.New("refused"), 0)
		cs := f.contacts()
		if cs[1].Key != "a" || cs[1].NotBefore.Sub(f.now) != want*time.Second {
			t.Errorf("contacts are %+v, want a last and not before %v s", cs, want)
		}
		f.wantUse("a", UseLater)
		f.pass(want * time.Second)
	}
	f.wantUse("a", UseContact)
	f.r.dialed(f.now, addr("a"), "node-a", nil, 0)
	f.r.dialed(f.now, addr("a"), "", errors.New("refused"), 0)
	if cs := f.contacts(); cs[1].NotBefore.Sub(f.now) != time.Second {
		t.Errorf("the delay is not reset by a success: %+v", cs)
	}
}

func TestNodesPreferDifferentContacts(t *testing.T) {
	first := map[string]int{}
	for i := range 300 {
		f := newFixture(t, sourceWith(""))
		f.r.cfg.Self = fmt.Sprint("self-", i)
		f.complete(0, "a b c")
		first[f.contacts()[0].Key]++
	}
	for key, n := range first {
		if n < 60 || n > 140 {
			t.Errorf("%s is first for %d of 300, want about 100", key, n)
		}
	}
}

func TestContactsAreSpreadOverSourcesAndZones(t *testing.T) {
	f := newFixture(t, Source{Name: "one"}, Source{Name: "two"})
	var many []Candidate
	for i := range 50 {
		c := peers(fmt.Sprint("p", i))[0]
		c.Labels = map[string]string{LabelZone: fmt.Sprint("z", min(i/10, 1))}
		many = append(many, c)
	}
	f.r.observe(f.now, 0, Complete{Candidates: many})
	f.complete(1, "lone")
	seen := map[string]bool{}
	for _, c := range f.contacts()[:3] {
		seen[c.Zone] = true
	}
	if len(seen) != 3 {
		t.Errorf("the first three are in the zones %v, want both zones and the other source", seen)
	}
	f.r.dialed(f.now, f.contacts()[0].Addrs[0], "x", nil, 0)
	tried := f.contacts()[len(f.contacts())-1]
	if tried.Node != "x" {
		t.Errorf("last is %+v, want the one that was connected last", tried)
	}
}

func TestANodeThatLeftIsNotAContactForAMinute(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.complete(0, "a b")
	f.up("a b")
	f.left("a")
	f.repeat(0, "a b", 50*time.Second) // the source is slow
	f.want("b")
	f.pass(15 * time.Second)
	f.want("a b")

	f.left("b")
	f.complete(0, "a")
	f.pass(time.Second)
	f.complete(0, "a b") // removed and listed again, so the node is back
	f.want("a b")
	f.left("a")
	f.up("a")
	f.want("a b")
}

// Kubernetes lists the pod of a completed Job, with serving: false, until another pod of the Service changes.
func TestACompletedPodIsNotExpected(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.complete(0, "a job")
	f.up("a job")
	f.left("job")
	listed := peers("a job")
	listed[1].Serving = No
	f.r.observe(f.now, 0, Complete{Candidates: listed})
	f.pass(time.Hour)
	f.want("a")
	if n := f.r.snapshot(f.now).Listed(); n != 1 {
		t.Errorf("%d other members are expected, want 1", n)
	}
	// A pod that never joined is expected, although it does not serve.
	listed = append(listed, peers("new")...)
	listed[2].Serving = No
	f.r.observe(f.now, 0, Complete{Candidates: listed})
	if n := f.r.snapshot(f.now).Listed(); n != 2 {
		t.Errorf("%d other members are expected, want 2", n)
	}
}

func TestANodeThatLeftDoesNotExcludeALiveOneWithTheSameKey(t *testing.T) {
	f := newFixture(t, Source{Name: "one"}, Source{Name: "two"})
	f.complete(0, "a")
	f.up("a")
	f.complete(0, "a@b")
	f.up("b")
	f.left("b")
	f.complete(1, "a")
	f.want("a")
}

func TestATerminatingNodeIsNotAContact(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	cands := peers("a b")
	cands[0].Ready, cands[0].Terminating = Yes, Yes // as with publishNotReadyAddresses
	f.r.observe(f.now, 0, Complete{Candidates: cands})
	f.want("b")
	f.wantUse("a", UseTerminating)
}

func TestTheEvidenceContainsEachSourceWithItsTimes(t *testing.T) {
	f := newFixture(t, Source{Name: "one"}, Source{Name: "two"})
	f.complete(0, "a b")
	began := f.now
	f.pass(time.Minute)
	f.complete(1, "a")
	f.complete(0, "b")
	found := f.r.snapshot(f.now).Find(addr("a"))
	if len(found) != 1 || len(found[0].Evidence) != 2 {
		t.Fatalf("found %+v, want a with evidence of two sources", found)
	}
	one, two := found[0].Evidence[0], found[0].Evidence[1]
	if one.Source != "one" || !one.Since.Equal(began) || one.Withdrawn.IsZero() ||
		two.Source != "two" || !two.Since.Equal(f.now) || !two.Withdrawn.IsZero() {
		t.Errorf("evidence is %+v", found[0].Evidence)
	}
	if n := f.r.snapshot(f.now).Listed(); n != 2 {
		t.Errorf("%d listed, want 2", n)
	}
}

func TestAConnectionThatFailsKeepsItsErrorEvenIfItHasReachedThisNode(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.complete(0, "a")
	reset := Classed(Unavailable, "connection reset")

	f.r.dialed(f.now, addr("a"), "self", reset, 0)

	if got := f.r.snapshot(f.now).Candidates[0].DialErr; !errors.Is(got, reset) {
		t.Errorf("got %v, want %v", got, reset)
	}
}

func TestCandidatesWithoutANodeAreNoRivals(t *testing.T) {
	f := newFixture(t, sourceWith(""))
	f.complete(0, "a b")

	if got := f.r.rivals(f.r.uncompared(f.now).Candidates); len(got) > 0 {
		t.Errorf("a shared snapshot would rank %d candidates, want none", len(got))
	}
}
