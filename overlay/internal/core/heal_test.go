package core

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// healers are nodes of one component. Each beacon reaches all of them at once.
type healers struct {
	now     time.Time
	heals   []*heal
	beacons int
	roster  *protocol.Roster
}

func newHealers(seed uint64, n int) *healers {
	c := &healers{now: time.Unix(1000, 0), roster: &protocol.Roster{Revision: 1}}
	for i := range n {
		c.heals = append(c.heals, newHeal(peer.ID{byte(i + 1)}, rand.New(rand.NewPCG(seed, uint64(i))), c.now))
	}
	return c
}

// run simulates the given time.
func (c *healers) run(d time.Duration) {
	for until := c.now.Add(d); c.now.Before(until); c.now = c.now.Add(20 * time.Millisecond) {
		for _, h := range c.heals {
			if !deadline.Due(c.now, h.Deadline()) {
				continue
			}
			if h.Wake(c.now, c.roster, &protocol.Out{}).Beacon {
				c.beacons++
				for _, other := range c.heals {
					other.Beacon(c.now, h.self)
				}
			}
		}
	}
}

func TestOnlyTheLowestIDSendsBeacons(t *testing.T) {
	for seed := range quick.Seeds(20) {
		c := newHealers(seed, 100)
		c.run(11 * time.Second)
		if c.beacons > 20 {
			t.Errorf("%d beacons at the start, want at most 20", c.beacons)
		}
		c.run(60 * time.Second)
		before := c.beacons
		c.run(50 * time.Second)
		if n := c.beacons - before; n < 9 || n > 11 {
			t.Errorf("%d beacons in 50 s, want 10", n)
		}
		c.heals = c.heals[1:] // the lowest ID is down
		c.run(21 * time.Second)
		before = c.beacons
		c.run(40 * time.Second)
		for _, h := range c.heals {
			if h.Component() != c.heals[0].self {
				t.Fatalf("seed %d: on %v the component is %v", seed, h.self.Short(), h.Component().Short())
			}
		}
		if n := c.beacons - before; n > 30 {
			t.Errorf("%d beacons in 40 s after the lowest ID went down, want at most 30", n)
		}
	}
}

func TestABeaconIsValidFor15s(t *testing.T) {
	c := newHealers(1, 2)
	h := c.heals[1]
	if !h.Component().IsZero() {
		t.Fatal("the component is known at the start")
	}
	h.Beacon(c.now, peer.ID{1})
	if h.Component() != (peer.ID{1}) {
		t.Fatal("the component is unknown after a beacon")
	}
	if at := h.Deadline(); at.After(c.now.Add(beaconFor)) {
		t.Fatalf("the deadline is %v", at)
	}
	h.Wake(c.now.Add(beaconFor), c.roster, &protocol.Out{})
	if h.Component() == (peer.ID{1}) {
		t.Fatal("the component is still known after 15 s without a beacon")
	}
}

func member(n int, status protocol.Status) *protocol.Member {
	return &protocol.Member{Status: status, Entry: &protocol.Entry{
		ID: peer.ID{byte(n >> 8), byte(n), 1}, Name: fmt.Sprint("m", n), Addrs: []string{fmt.Sprintf("m%d:1", n)}, Started: 5, Incarnation: 5,
	}}
}

// countProbes runs a node whose probes all fail, and counts them by address.
func countProbes(h *heal, roster *protocol.Roster, d time.Duration, why protocol.DialWhy) map[string]int {
	got := map[string]int{}
	now := h.start
	for until := now.Add(d); now.Before(until); now = h.Deadline() {
		var out protocol.Out
		h.Wake(now, roster, &out)
		for _, o := range out.List {
			if dial, ok := o.(protocol.Dial); ok {
				got[dial.Addrs[0]]++
				h.DialFailed(protocol.DialFailed{Tag: dial.Tag, Why: why})
			}
		}
	}
	return got
}

func TestContactsAndMembersThatAreDownAreProbed(t *testing.T) {
	old, newer := member(4, protocol.StatusDown), member(5, protocol.StatusDown)
	old.Superseded = true
	reused := member(6, protocol.StatusDown)
	reused.Entry.Addrs = []string{"m1:1"}
	roster := &protocol.Roster{Revision: 1, Members: []*protocol.Member{
		member(1, protocol.StatusAlive), member(2, protocol.StatusDown), member(3, protocol.StatusLeft), old, newer, reused,
	}}
	h := newHeal(peer.ID{0, 1, 1}, rand.New(rand.NewPCG(1, 1)), time.Unix(1000, 0))
	h.Contacts([]protocol.Contact{{Addrs: []string{"m1:1"}}, {Addrs: []string{"x:1"}}, {Addrs: []string{"m2:1"}}})
	got := countProbes(h, roster, 10*time.Minute, protocol.DialRefused)
	for addr, want := range map[string][2]int{
		"x:1":  {50, 72}, // every 10 s on average
		"m2:1": {50, 72}, // down, and a contact
		"m5:1": {14, 28}, // 10, 20, 30, 30 s …
		"m1:1": {0, 0},   // the address of a living member
		"m3:1": {0, 0},   // left
		"m4:1": {0, 0},   // superseded
	} {
		if n := got[addr]; n < want[0] || n > want[1] {
			t.Errorf("%s was dialed %d times, want %v", addr, n, want)
		}
	}
}

func TestAForgottenMemberIsProbedForAnHourAfterItWentDown(t *testing.T) {
	h := newHeal(peer.ID{0, 1, 1}, rand.New(rand.NewPCG(1, 1)), time.Unix(1e6, 0))
	forgotten, old, restarted := member(2, protocol.StatusDown), member(3, protocol.StatusDown), member(4, protocol.StatusDown)
	forgotten.Since, old.Since, restarted.Since = h.start, h.start.Add(-forgottenFor), h.start
	countProbes(h, &protocol.Roster{Revision: 1, Members: []*protocol.Member{forgotten, old, restarted}}, time.Minute, protocol.DialRefused)

	superseded := *restarted
	superseded.Superseded = true
	roster := &protocol.Roster{Revision: 2, Members: []*protocol.Member{&superseded}}
	if got := countProbes(h, roster, forgottenFor+time.Second, protocol.DialRefused); len(got) != 1 || got["m2:1"] < 100 {
		t.Errorf("within the hour: %v", got)
	}
	if got := countProbes(h, roster, 2*forgottenFor, protocol.DialRefused); len(got) != 0 || len(h.lost) != 0 {
		t.Errorf("after the hour: %v", got)
	}
}

func TestAnAddressThatLeadsToTheNodeItselfIsProbedAgain(t *testing.T) {
	h := newHeal(peer.ID{0, 1, 1}, rand.New(rand.NewPCG(1, 1)), time.Unix(1000, 0))
	h.Contacts([]protocol.Contact{{Addrs: []string{"vip:1"}}})
	alone := &protocol.Roster{Revision: 1, Members: []*protocol.Member{member(1, protocol.StatusAlive)}}
	// A load balancer has selected this node each time.
	if n := countProbes(h, alone, time.Hour, protocol.DialSelf)["vip:1"]; n < 30 {
		t.Errorf("the address was probed %d times in an hour, want about once per minute", n)
	}
}

func TestAClusterProbesEachContactAboutOncePerInterval(t *testing.T) {
	var members []*protocol.Member
	for i := range 50 {
		members = append(members, member(i, protocol.StatusAlive))
	}
	roster := &protocol.Roster{Revision: 1, Members: members}
	total := 0
	for i := range 50 {
		h := newHeal(members[i].Entry.ID, rand.New(rand.NewPCG(7, uint64(i))), time.Unix(1000, 0))
		h.Contacts([]protocol.Contact{{Addrs: []string{"x:1"}}})
		total += countProbes(h, roster, 1000*time.Second, protocol.DialRefused)["x:1"]
	}
	if total < 70 || total > 130 {
		t.Errorf("%d probes in 100 intervals", total)
	}
}

// reach lets a probe reach a node of the given component.
func reach(t *testing.T, h *heal, component peer.ID) (healWants, protocol.Out) {
	t.Helper()
	h.Contacts([]protocol.Contact{{Addrs: []string{"x:1"}}})
	var out protocol.Out
	for now := h.start; len(out.List) == 0; now = h.Deadline() {
		h.Beacon(now, h.self)
		h.Wake(now, &protocol.Roster{Revision: 1}, &out)
		if now.Sub(h.start) > time.Minute {
			t.Fatal("no contact was probed within a minute")
		}
	}
	d := out.List[0].(protocol.Dial)
	out.List = nil
	h.LinkUp(h.start, protocol.LinkUp{Link: 9, Tag: d.Tag}, &out)
	if p := out.List[0].(protocol.Send).Msg.(protocol.Ping); p.Component != h.self || p.Size != uint32(h.size) {
		t.Fatalf("sent %+v", p)
	}
	out.List = nil
	return h.Pong(9, protocol.PeerInfo{ID: peer.ID{99}}, component, &out), out
}

func TestANodeOfAnotherComponentGetsABridge(t *testing.T) {
	for component, want := range map[peer.ID]bool{{2}: true, {1}: false, {}: false} {
		h := newHeal(peer.ID{1}, rand.New(rand.NewPCG(1, 1)), time.Unix(1000, 0))
		wants, out := reach(t, h, component)
		if got := wants.Bridge.ID == (peer.ID{99}); got != want {
			t.Errorf("for component %v a bridge is opened: %v", component.Short(), got)
		}
		if hang := out.List[0].(protocol.Hangup); hang.Link != 9 || len(h.probes) != 0 {
			t.Errorf("the link of the probe is not closed: %+v", out.List)
		}
	}
}

func TestALargeComponentOpensAFewBridges(t *testing.T) {
	bridges := 0
	for i := range uint64(1000) {
		h := newHeal(peer.ID{1}, rand.New(rand.NewPCG(i, 1)), time.Unix(1000, 0))
		h.size = 500
		h.Beacon(h.start, h.self)
		if !h.Pong(9, protocol.PeerInfo{ID: peer.ID{99}}, peer.ID{2}, &protocol.Out{}).Bridge.ID.IsZero() {
			bridges++
		}
	}
	if bridges < 6 || bridges > 28 { // 16 of 1,000
		t.Errorf("%d bridges after a thousand probes, want about 16", bridges)
	}
}

func TestAProbeWithoutAPongIsClosed(t *testing.T) {
	h := newHeal(peer.ID{1}, rand.New(rand.NewPCG(1, 1)), time.Unix(1000, 0))
	h.targets = []target{{key: "x:1", addrs: []string{"x:1"}}}
	var out protocol.Out
	h.dial(&h.targets[0], &out)
	h.LinkUp(h.start, protocol.LinkUp{Link: 3, Tag: out.List[0].(protocol.Dial).Tag}, &out)
	out.List = nil
	h.endProbes(h.start.Add(probeTimeout), &out)
	if len(out.List) != 1 || out.List[0].(protocol.Hangup).Link != 3 || len(h.probes) != 0 {
		t.Fatalf("outputs %+v", out.List)
	}
	h.LinkDown(3)
}

func TestALinkIsReplacedByOneToAReturnedMemberOnly(t *testing.T) {
	for _, returned := range []bool{true, false} {
		now := time.Unix(1000, 0)
		h := newHeal(peer.ID{9}, rand.New(rand.NewPCG(1, 1)), now)
		other := member(1, protocol.StatusAlive)
		other.Since = now
		if returned {
			other.Entry.Incarnation++
		}
		roster := &protocol.Roster{Revision: 1, Members: []*protocol.Member{other}}
		h.Beacon(now, peer.ID{5})
		h.Beacon(now, peer.ID{4}) // the component gets a lower name
		swaps := 0
		for end := now.Add(swapWithin + time.Second); now.Before(end); now = h.Deadline() {
			if id := h.Wake(now, roster, &protocol.Out{}).Swap.ID; id == other.Entry.ID {
				swaps++
			}
		}
		if returned != (swaps == 1) {
			t.Errorf("the member returned: %v; %d links were replaced", returned, swaps)
		}
	}
}

func TestAClusterMakesAtMostTenProbesPerSecond(t *testing.T) {
	quick.SkipHeavy(t)
	for _, size := range []int{1, 50} {
		var members []*protocol.Member
		for i := range size {
			members = append(members, member(i, protocol.StatusAlive))
		}
		roster := &protocol.Roster{Revision: 1, Members: members}
		var dead []protocol.Contact
		for i := range 3000 {
			dead = append(dead, protocol.Contact{Addrs: []string{fmt.Sprintf("x%d:1", i)}})
		}
		total, tried := 0, map[string]bool{}
		for i := range size {
			h := newHeal(members[i].Entry.ID, rand.New(rand.NewPCG(7, uint64(i))), time.Unix(1000, 0))
			h.Contacts(dead)
			for addr, n := range countProbes(h, roster, 1000*time.Second, protocol.DialRefused) {
				total += n
				tried[addr] = true
			}
		}
		if want := 10 * 1000; total < want/2 || total > want*5/4 {
			t.Errorf("%d nodes made %d probes in 1,000 s, want about %d", size, total, want)
		}
		if len(tried) < len(dead)*9/10 { // 3.3 probes per contact on average
			t.Errorf("%d nodes probed %d of %d contacts", size, len(tried), len(dead))
		}
	}
}

func TestProbesUseALongDialTimeout(t *testing.T) {
	cfg := Default()
	cfg.DialTimeout = 10 * time.Second
	var out protocol.Out
	New(cfg, protocol.Entry{ID: peer.ID{1}, Name: "a"}, rand.New(rand.NewPCG(1, 1)), time.Unix(1000, 0)).heal.dial(&target{}, &out)
	if got := out.List[0].(protocol.Dial).Timeout; got != cfg.DialTimeout {
		t.Errorf("the timeout is %v, so a partition of a slow network would never end", got)
	}
}
