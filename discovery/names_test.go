package discovery

import (
	"context"
	"net/netip"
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
				if h := r.health(time.Now())[0]; h.State != StateFailing || !h.InForce || h.Unresolved != 1 {
					t.Errorf("%v: %+v", lines, h)
				}
			}
			read("1 2 3", "10.0.0.1", "10.0.0.2", "three", "retired")
			isBroken = true
			read("1 2- 3 4", "10.0.0.1", "three", "10.0.0.4", "retired")
			r.fail(time.Now(), 0, Classed(class, "no file"))
			if r.health(time.Now())[0].InForce {
				t.Error("a list that cannot be read counts as current")
			}
		})
	}
}
