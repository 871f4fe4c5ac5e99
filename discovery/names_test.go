package discovery

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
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

// fakeNames is a name server. A name that it lacks is not found.
type fakeNames struct {
	mu      sync.Mutex // guards the rest
	answers map[string]string
	asked   []string
}

func (f *fakeNames) lookup(_ context.Context, host string) (ips []netip.Addr, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked = append(f.asked, host)
	answer, exists := f.answers[host]
	switch {
	case !exists:
		return nil, Classed(NotFound, "no such host")
	case answer == "fails":
		return nil, errors.New("SERVFAIL")
	}
	for ip := range strings.FieldsSeq(answer) {
		ips = append(ips, netip.MustParseAddr(ip))
	}
	return ips, nil
}

func entriesOf(addrs string) (entries []Entry) {
	for a := range strings.FieldsSeq(addrs) {
		entries = append(entries, Entry{Addr: a})
	}
	return entries
}

func TestTheKindOfARoundDependsOnItsListAndOnWhatResolves(t *testing.T) {
	server := &fakeNames{answers: map[string]string{"a": "10.0.0.1", "empty": "", "broken": "fails"}}
	for _, c := range []struct {
		list     string
		complete bool
		want     string
	}{
		{"", true, "discovery.Complete, <nil>"},
		{"a:1", false, "discovery.Partial, <nil>"},
		{"a:1 empty:1 broken:1", true, "discovery.Complete, resolve empty: no such host"},
		{"broken:1", false, "<nil>, resolve broken: SERVFAIL"},
		{"broken:1", true, "<nil>, resolve broken: SERVFAIL, with 1 entry"},
	} {
		r := NewNames(server.lookup).Round(t.Context(), entriesOf(c.list), c.complete)

		got := fmt.Sprintf("%T, %v", r.Seen, r.Err)
		if list, ok := errors.AsType[*unresolvedError](r.Err); ok {
			got += fmt.Sprintf(", with %d entry", len(list.hosts))
		}
		if got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestARoundHasEachValidNameAndAddressOnce(t *testing.T) {
	server := &fakeNames{answers: map[string]string{"a": "10.0.0.2 10.0.0.1 ::ffff:10.0.0.2"}}

	r := NewNames(server.lookup).Round(t.Context(), entriesOf("a:1 A.:1 nonsense 0.0.0.0:1"), true)

	list, _ := r.Seen.(Complete) // any other result has no entries
	want := []HostEntry{{Name: "a:1", Keys: []string{"10.0.0.1:1", "10.0.0.2:1"}}}
	if r.Err != nil || len(list.Candidates) != 2 || !slices.EqualFunc(list.Hosts, want, HostEntry.equal) {
		t.Errorf("got %+v, want two candidates and the entries %v", r, want)
	}
}

func TestANameThatLeavesTheListLosesItsLastAddresses(t *testing.T) {
	server := &fakeNames{answers: map[string]string{"a": "10.0.0.1"}}
	names := NewNames(server.lookup)
	names.Round(t.Context(), entriesOf("a:1"), true)
	names.Round(t.Context(), nil, true)
	clear(server.answers)

	if got, _ := names.Candidates(t.Context(), entriesOf("a:1")); len(got) > 0 {
		t.Errorf("got %v from before the name has left", got)
	}
}

func TestAnAbsoluteNameIsAskedWithoutItsDotOnlyIfItIsNotFound(t *testing.T) {
	for _, c := range []struct {
		entries []Entry
		want    string
	}{
		{entriesOf("a:1"), "a"},
		{entriesOf("a.:1 a:2"), "a."},
		{[]Entry{{Addr: "a:1", Absolute: true}}, "a."},
		{entriesOf("broken.:1"), "broken."},
		{entriesOf("short.:1"), "short. short"},
	} {
		server := &fakeNames{answers: map[string]string{"a.": "10.0.0.1", "broken.": "fails"}}

		NewNames(server.lookup).Round(t.Context(), c.entries, true)

		if got := strings.Join(server.asked, " "); got != c.want {
			t.Errorf("%v: asked for %q, want %q", c.entries, got, c.want)
		}
	}
}

func TestNamesUseTheResolverOfTheSystemByDefault(t *testing.T) {
	got, err := NewNames(nil).lookup(t.Context(), "127.0.0.1") // it needs no name server
	if err != nil || len(got) != 1 || !got[0].IsLoopback() {
		t.Errorf("got %v, %v, want the address itself", got, err)
	}
}

// slowNames returns Names whose lookups take a time that the test can change, and then have an error or an address.
func slowNames(takes *atomic.Int64, err error) *Names {
	return NewNames(func(ctx context.Context, _ string) ([]netip.Addr, error) {
		select {
		case <-time.After(time.Duration(takes.Load())):
		case <-ctx.Done():
		}
		return []netip.Addr{netip.MustParseAddr("10.0.0.1")}, err
	})
}

func TestARoundWaitsFiveSecondsForANameUnlessItsLastLookupHasTimedOut(t *testing.T) {
	for name, c := range map[string]struct {
		err  error
		want time.Duration
	}{
		"after a success": {nil, nameTimeout},
		"after a failure": {errors.New("SERVFAIL"), nameTimeout},
		"after a timeout": {context.DeadlineExceeded, silentWait},
	} {
		bubble(t, func(t *testing.T) {
			var takes atomic.Int64
			names := slowNames(&takes, c.err)
			names.Round(t.Context(), entriesOf("a:1"), true)
			takes.Store(int64(hour))
			began := time.Now()

			names.Round(t.Context(), entriesOf("a:1"), true)

			if took := time.Since(began); took != c.want {
				t.Errorf("%s: the round took %v, want %v", name, took, c.want)
			}
		})
	}
}

func TestASilentNameIsAskedAgainUnlessItsLookupHasSucceededQuickly(t *testing.T) {
	for name, c := range map[string]struct {
		takes time.Duration
		err   error
		want  int32
	}{
		"a quick success": {time.Second, nil, 2},
		"a slow success":  {2 * nameTimeout, nil, 3},
		"a quick failure": {time.Second, errors.New("SERVFAIL"), 3},
	} {
		bubble(t, func(t *testing.T) {
			var lookups atomic.Int32
			names := NewNames(func(context.Context, string) ([]netip.Addr, error) {
				if n := lookups.Add(1); n != 2 {
					return nil, context.DeadlineExceeded
				}
				<-time.After(c.takes)
				return []netip.Addr{netip.MustParseAddr("10.0.0.1")}, c.err
			})

			for range 3 {
				names.Round(t.Context(), entriesOf("a:1"), true)
				wait(time.Minute)
			}

			if got := lookups.Load(); got != c.want {
				t.Errorf("after %s: got %d lookups, want %d", name, got, c.want)
			}
		})
	}
}

func TestTheLookupsOfARoundAndThoseInTheBackgroundAreLimited(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var takes atomic.Int64
		names := slowNames(&takes, nil)
		var entries []Entry
		for n := range silentMax + namesAtATime {
			entries = append(entries, Entry{Addr: fmt.Sprint("name-", n, ":1")})
		}
		names.Round(t.Context(), entries, true)
		if len(names.silent) > 0 {
			t.Errorf("%d quick names use up the places in the background", len(names.silent))
		}
		takes.Store(int64(hour))
		began := time.Now()

		names.Round(t.Context(), entries, true)

		want := time.Duration(len(entries)/namesAtATime) * nameTimeout
		if took := time.Since(began); took != want || len(names.silent) != silentMax {
			t.Errorf("the round took %v and left %d names, want %v and %d", took, len(names.silent), want, silentMax)
		}
	})
}

func TestALookupInTheBackgroundEndsAfterAMinute(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var hasEnded atomic.Bool
		names := NewNames(func(ctx context.Context, _ string) ([]netip.Addr, error) {
			<-ctx.Done()
			hasEnded.Store(true)
			return nil, ctx.Err()
		})

		names.Round(t.Context(), entriesOf("a:1"), true)
		wait(time.Minute - nameTimeout)

		if !hasEnded.Load() {
			t.Error("the lookup still holds its sockets")
		}
	})
}

func TestARoundEndsWithItsContextEvenIfALookupDoesNot(t *testing.T) {
	bubble(t, func(t *testing.T) {
		release := make(chan struct{})
		defer close(release)
		names := NewNames(func(context.Context, string) ([]netip.Addr, error) {
			<-release
			return nil, nil
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()

		names.Round(ctx, entriesOf("a:1"), true)

		if took := time.Since(began); took != time.Second {
			t.Errorf("the round took %v, want 1s", took)
		}
	})
}
