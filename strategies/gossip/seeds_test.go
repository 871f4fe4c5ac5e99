package gossip

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/serf/serf"

	"github.com/starlingmesh/starling/internal/testing/freeport"
)

func TestMembersFindASeedThatLeftAndReturned(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	all := is(strings.Join(three, " "))
	for _, addr := range three {
		w.start(addr, func(c *Config) { c.RejoinEvery = time.Hour })
	}
	for _, addr := range three {
		await(t, "all three", w.candidates(addr), all)
	}
	if !w.members[three[0]].s.isLoneSeed() || w.members[three[1]].s.isLoneSeed() {
		t.Error("the hub is not the only node that asks to be found")
	}
	<-time.After(2 * joinGap) // the attempt that follows each first join must not be the one that finds it
	w.leave(three[0])
	await(t, "that the seed is withdrawn", w.candidates(three[1]), is(three[1]+" "+three[2]))
	w.start(three[0], nil)
	await(t, "that the seed is found", w.candidates(three[0]), all)
}

func TestMembersFindASeedThatWasReplacedUnderItsName(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	var hub atomic.Pointer[string]
	hub.Store(new(w.hub))
	w.lookUp = func(ctx context.Context, _ string) ([]netip.AddrPort, error) { return lookUp(ctx, *hub.Load()) }
	byName := func(c *Config) {
		c.Join = []string{"seed.example:7946"}
		c.RejoinEvery = time.Hour
	}
	all := is(strings.Join(three, " "))
	for _, addr := range three {
		w.start(addr, byName)
	}
	for _, addr := range three {
		await(t, "all three", w.candidates(addr), all)
	}
	<-time.After(2 * joinGap) // as above
	w.leave(three[0])
	await(t, "that the seed is withdrawn", w.candidates(three[1]), is(three[1]+" "+three[2]))
	w.hub = freeport.Address(t)
	hub.Store(new(w.hub))
	w.start(three[0], byName)
	await(t, "that the seed is found", w.candidates(three[0]), all)
}

func TestASilentAddressDoesNotDelayTheContactOfAnother(t *testing.T) {
	w := newCluster(t)
	w.start(three[0], nil)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	g := w.build(three[1], nil)
	g.tune = func(c *serf.Config) {
		trusting(c)
		c.MemberlistConfig.TCPTimeout = time.Hour
	}
	s, err := g.start(t.Context(), &recorder{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.stop()
	s.joiner.Go(func() { _ = s.contact(netip.MustParseAddrPort(silent.Addr().String())) })
	waiting, err := silent.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer waiting.Close()
	joined := make(chan error, 1)
	s.joiner.Go(func() { joined <- s.contact(netip.MustParseAddrPort(w.hub)) })
	select {
	case err := <-joined:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(time.Minute):
		t.Error("the contact waits for the silent address")
	}
}

func TestOnlyDepartedSeedsAreAwaited(t *testing.T) {
	at := func(host byte, left string) serf.Member {
		tags := map[string]string{tagLeft: left}
		return serf.Member{Addr: net.IP{10, 0, 0, host}, Port: 7946, Status: serf.StatusAlive, Tags: tags}
	}
	join := []netip.AddrPort{netip.MustParseAddrPort("10.0.0.1:7946")}
	departed := departedSeeds{}
	now := time.Now()
	after := func(what string, want int, members ...serf.Member) {
		t.Helper()
		departed.update(now, now.Add(-time.Hour), join, members)
		if len(departed) != want {
			t.Errorf("%s: awaits %v", what, departed)
		}
	}
	after("another member leaves", 0, at(1, ""), at(2, "1"))
	failed := at(1, "")
	failed.Status = serf.StatusFailed
	after("the seed fails", 0, failed)
	var crowd []serf.Member
	for host := range byte(joinMax) {
		crowd = append(crowd, at(100+host, "1"))
	}
	after("the seed leaves after many others", 1, append(crowd, at(1, "1"))...)
	after("Serf forgets it", 1)
	after("it returns", 0, at(1, ""), at(1, "1"))
	after("a seed with another address leaves too", 2, at(1, "1"), at(3, leftAsLoneSeed))
	join = nil
	after("the name in join drops the first one", 1)
	now = now.Add(2 * time.Hour)
	after("forget_after has passed", 0, at(3, leftAsLoneSeed))
}

func TestAClosedPortOfItsMachineIsAnErrorUnlessTheNodeIsASeed(t *testing.T) {
	for _, isSeed := range []bool{true, false} {
		w := newCluster(t)
		m := w.start(three[0], func(c *Config) {
			c.Join = []string{freeport.Address(t)}
			if isSeed {
				c.Join = append(c.Join, w.hub)
			}
		})
		if err := m.s.join(t.Context(), nil, time.Minute); (err == nil) != isSeed {
			t.Errorf("seed %v: %v", isSeed, err)
		}
		if got := m.s.FellowSeeds(); len(got) != 1 || got[0] != m.s.cfg.Join[0] {
			t.Errorf("seed %v: the fellow seeds are %v, want only the first one of %v", isSeed, got, m.s.cfg.Join)
		}
	}
}
