package discovery

import (
	"context"
	"fmt"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"
)

func TestANameThatDoesNotResolveLeavesTheRestOfTheListInForce(t *testing.T) {
	for _, class := range []Class{NotFound, Timeout} {
		bubble(t, func(t *testing.T) {
			isBroken := false
			names := NewNames(func(_ context.Context, host string) ([]netip.Addr, error) {
				if host == "three" && !isBroken {
					return []netip.Addr{netip.MustParseAddr("10.0.0.3")}, nil
				}
				return nil, Classed(class, "no address")
			})
			r := newRegistry(Config{CandidatesMax: 10, SelfAddrs: []string{"10.0.0.1:7827"}}, []Source{{Name: "file"}})
			read := func(want string, lines ...string) {
				t.Helper()
				var entries []Entry
				for _, line := range lines {
					entries = append(entries, Entry{Addr: line + ":7827"})
				}
				round := names.Round(t.Context(), entries, true)
				r.observe(time.Now(), 0, round.Seen)
				if r.withdrawn([]string{"10.0.0.9:7827"}) {
					t.Error("an address is withdrawn that the name can stand for")
				}
				r.fail(time.Now(), 0, round.Err)
				if got := listedOf(r); got != want {
					t.Errorf("%v: got %s, want %s", lines, got, want)
				}
				if age := time.Since(r.inventory(time.Now()).FailingSince); age != 0 {
					t.Errorf("a list that was just read is %v old", age)
				}
				if h := r.health(time.Now())[0]; h.State != StateFailing || !h.InForce || h.Unresolved != 1 {
					t.Errorf("%v: %+v", lines, h)
				}
			}
			read("1 2 3", "10.0.0.1", "10.0.0.2", "three", "retired")
			isBroken = true
			<-time.After(time.Second)
			read("1 2- 3 4", "10.0.0.1", "three", "10.0.0.4", "retired")
			r.fail(time.Now(), 0, Classed(class, "no file"))
			if r.health(time.Now())[0].InForce {
				t.Error("a list that cannot be read counts as current")
			}
		})
	}
}

func TestANameWhoseServerIsSilentDelaysOnlyOneRound(t *testing.T) {
	for _, latency := range []time.Duration{0, time.Second} {
		bubble(t, func(t *testing.T) {
			repairedAt := time.Now().Add(time.Minute)
			var running atomic.Int32
			names := NewNames(func(ctx context.Context, _ string) ([]netip.Addr, error) {
				if running.Add(1) > 1 {
					t.Error("lookups of one name pile up")
				}
				defer running.Add(-1)
				if time.Now().Before(repairedAt) {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				<-time.After(latency)
				return []netip.Addr{netip.MustParseAddr("10.0.0.2")}, nil
			})
			entries := []Entry{{Addr: "10.0.0.1:7827"}, {Addr: "silent:7827"}}
			found, err := names.Candidates(t.Context(), entries)
			for err != nil {
				began := <-time.After(queryGap)
				found, err = names.Candidates(t.Context(), entries)
				if time.Since(began) >= confirmWait {
					t.Fatalf("a round took %v", time.Since(began))
				}
				if time.Since(repairedAt) > 2*nameTimeout {
					t.Fatalf("the name still fails: %v", err)
				}
			}
			if len(found) != 2 {
				t.Errorf("no error, but the candidates are %v", found)
			}
		})
	}
}

func TestNamesResolveWhileTheFirstNameServerIsDown(t *testing.T) {
	for _, c := range []struct{ names, searchDomains int }{{1, 1}, {2, 5}, {3 * namesAtATime, 1}} {
		bubble(t, func(t *testing.T) {
			latency := time.Duration(c.searchDomains)*nameTimeout + time.Millisecond
			names := NewNames(func(ctx context.Context, _ string) ([]netip.Addr, error) {
				select {
				case <-ctx.Done():
					return nil, ctx.Err()
				case <-time.After(latency):
					return []netip.Addr{netip.MustParseAddr("10.0.0.2")}, nil
				}
			})
			var entries []Entry
			for i := range c.names {
				entries = append(entries, Entry{Addr: fmt.Sprintf("n%d:%d", i, 7000+i)})
			}
			began := time.Now()
			names.Round(t.Context(), entries, true)
			if took := time.Since(began); took > time.Duration(max(1, c.names/namesAtATime))*nameTimeout {
				t.Errorf("%+v: the start waited for %v", c, took)
			}
			<-time.After(latency)
			for range 60 {
				began = <-time.After(queryGap)
				found, err := names.Candidates(t.Context(), entries)
				if err != nil || len(found) != c.names || time.Since(began) >= queryGap {
					t.Fatalf("%+v: %d addresses after %v: %v", c, len(found), time.Since(began), err)
				}
			}
		})
	}
}
