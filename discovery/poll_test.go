package discovery

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/base/chance"
	"github.com/starlingmesh/starling/internal/base/userfile"
)

// polled is a Poll that records when its queries began.
type polled struct {
	*Poll
	running atomic.Int32

	mu    sync.Mutex // guards the rest
	began []time.Time
	round Round         // result of each query
	takes time.Duration // duration of each query
}

// returns sets the result and the duration of the next queries.
func (p *polled) returns(r Round, takes time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.round, p.takes = r, takes
}

func startPoll(t *testing.T, every, min, max time.Duration) *polled {
	p := &polled{}
	p.Poll = NewPoll(every, min, max, func(ctx context.Context) Round {
		if p.running.Add(1) > 1 {
			t.Error("two queries at the same time")
		}
		defer p.running.Add(-1)
		p.mu.Lock()
		p.began = append(p.began, time.Now())
		round, takes := p.round, p.takes
		p.mu.Unlock()
		if takes > 0 {
			select {
			case <-ctx.Done():
			case <-time.After(takes):
			}
		}
		return round
	})
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	go func() { _ = p.Run(ctx, discard{}) }()
	synctest.Wait()
	return p
}

// queries returns the time at which each query began.
func (p *polled) queries() []time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.began)
}

type discard struct{}

func (discard) Observe(Observation) {}
func (discard) Fail(error)          {}

// wantIntervals checks the intervals between queries, starting with the query number from. They can differ by 20 %.
func (p *polled) wantIntervals(t *testing.T, from int, want ...time.Duration) {
	t.Helper()
	for i, w := range want {
		if from+i+1 >= len(p.queries()) {
			t.Fatalf("only %d queries", len(p.queries()))
		}
		if d := p.queries()[from+i+1].Sub(p.queries()[from+i]); d < w*8/10 || d > w*12/10 {
			t.Errorf("query %d began after %v, want %v ± 20 %%", from+i+1, d, w)
		}
	}
}

func TestPollUsesTheIntervalOrTheTTL(t *testing.T) {
	const s = time.Second
	for _, tt := range []struct{ ttl, want time.Duration }{{0, 30 * s}, {5 * s, 5 * s}, {time.Millisecond, 2 * s}, {hour, 60 * s}} {
		bubble(t, func(t *testing.T) {
			p := startPoll(t, 30*s, 2*s, 60*s)
			wait(hour)
			p.returns(Round{TTL: tt.ttl}, 0)
			wait(hour)
			p.wantIntervals(t, len(p.queries())-6, tt.want, tt.want, tt.want, tt.want)
		})
	}
}

func TestTheDelayOfPollIsResetAfterTwoMinutesWithoutAFailure(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const ms = time.Millisecond
		p := startPoll(t, 10*time.Second, time.Second, time.Minute)
		wait(hour)
		p.returns(Round{Err: errors.New("no")}, 0)
		from := len(p.queries())
		wait(5 * time.Minute)
		p.wantIntervals(t, from, 800*ms, 1600*ms, 3200*ms, 6400*ms, 12800*ms, 25600*ms, 30000*ms, 30000*ms)
		p.returns(Round{}, 0)
		wait(time.Minute) // too short for a reset
		p.returns(Round{Err: errors.New("no")}, 0)
		from = len(p.queries())
		wait(3 * time.Minute)
		p.wantIntervals(t, from, 30000*ms)
		p.returns(Round{}, 0)
		wait(4 * time.Minute)
		p.returns(Round{Err: errors.New("no")}, 0)
		from = len(p.queries())
		wait(time.Minute)
		p.wantIntervals(t, from, 800*ms)
	})
}

func TestRequestedQueriesBeginAtMostOnceASecond(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := startPoll(t, hour, hour, hour)
		wait(time.Minute)
		p.Refresh()
		synctest.Wait()
		if len(p.queries()) != 2 {
			t.Fatalf("%d queries, want a second one at once", len(p.queries()))
		}
		for range 1000 {
			p.Refresh()
			wait(10 * time.Millisecond)
		}
		if n := len(p.queries()); n < 11 || n > 13 {
			t.Errorf("%d queries after 10 s of requests, want 10 more", n)
		}
	})
}

func TestRequestsDuringAQueryCauseOneQuery(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := startPoll(t, hour, hour, hour)
		p.returns(Round{}, 10*time.Second)
		wait(time.Minute)
		for range 50 {
			p.Refresh()
			wait(100 * time.Millisecond)
		}
		wait(time.Minute)
		if n := len(p.queries()); n != 3 {
			t.Errorf("%d queries, want the first one, the requested one, and one for all requests during that one", n)
		}
	})
}

func TestNodesThatStartTogetherDoNotQueryTogether(t *testing.T) {
	bubble(t, func(t *testing.T) {
		at := map[time.Duration]int{}
		begin := time.Now()
		var polls []*polled
		for range 200 {
			polls = append(polls, startPoll(t, 10*time.Second, time.Second, time.Minute))
		}
		wait(100 * time.Second)
		for _, p := range polls {
			at[p.queries()[8].Sub(begin).Truncate(100*time.Millisecond)]++
		}
		for d, n := range at {
			if n > 20 {
				t.Errorf("%d of 200 queries begin in the same 100 ms, at %v", n, d)
			}
		}
	})
}

func TestLookReturnsCandidatesAndSkippedEntries(t *testing.T) {
	one := NewPoll(hour, hour, hour, func(context.Context) Round {
		return Round{Seen: Complete{
			Candidates: append(peers("a"), Candidate{Key: "bad", Addrs: []string{"nope"}}),
			Skipped:    []Skipped{{"b", "is terminating"}},
		}}
	})
	found, err := Look(t.Context(), one)
	if err != nil || found.Kind != "complete" || len(found.Candidates) != 1 || len(found.Skipped) != 2 {
		t.Errorf("found %+v, %v", found, err)
	}

	broken := NewPoll(hour, hour, hour, func(context.Context) Round { return Round{Err: Classed(Auth, "403")} })
	if _, err := Look(t.Context(), broken); ClassOf(err) != Auth {
		t.Errorf("got %v, want the error of the source", err)
	}

	bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := Look(ctx, newScript()); err == nil || ClassOf(err) != Timeout {
			t.Errorf("got %v from a strategy that reports nothing, want a timeout", err)
		}
	})
}

func TestTheLastAddressesOfANameAreKeptWhileItCannotBeResolved(t *testing.T) {
	address, down := "10.0.0.1", false
	n := NewNames(func(_ context.Context, host string) ([]netip.Addr, error) {
		if down {
			return nil, errors.New("SERVFAIL")
		}
		return []netip.Addr{netip.MustParseAddr(address), netip.MustParseAddr("fd00::1")}, nil
	})
	entries := []Entry{{Addr: "Seed.example:7000"}, {Addr: "10.0.0.1:7000"}, {Addr: "10.0.0.1:7000"}}
	keys := func() string {
		cands, err := n.Candidates(t.Context(), entries)
		if down != (err != nil) {
			t.Errorf("down %v, error %v", down, err)
		}
		var keys []string
		for _, c := range cands {
			keys = append(keys, c.Key)
		}
		return strings.Join(keys, " ")
	}
	if got := keys(); got != "10.0.0.1:7000 [fd00::1]:7000" {
		t.Errorf("got %s", got)
	}
	address = "10.0.0.2"
	const want = "10.0.0.2:7000 [fd00::1]:7000 10.0.0.1:7000"
	if got := keys(); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	down = true
	if got := keys(); got != want {
		t.Errorf("got %s, want %s while the resolver is down", got, want)
	}
}

func TestParseAddrReturnsTheCanonicalForm(t *testing.T) {
	for in, want := range map[string]string{
		"10.0.0.1:7000": "10.0.0.1:7000", "[::ffff:10.0.0.1]:7000": "10.0.0.1:7000", "[FD00::0:1]:7000": "[fd00::1]:7000",
		"Db-0.Example.:7000": "db-0.example:7000", "[fe80::1%eth0]:1": "[fe80::1%eth0]:1", "a_b:1": "a_b:1",
		"": "", "a": "", ":1": "", "a:": "", "a:0": "", "a:65536": "", "a:http": "", "0.0.0.0:1": "", "[::]:1": "", "224.0.0.1:1": "",
		"a..b:1": "", "a b:1": "", "fd00::1:7000": "", strings.Repeat("a.", 200) + ":1": "", strings.Repeat("a", 64) + ":1": "",
	} {
		got, err := ParseAddr(in)
		if got != want || (err != nil) != (want == "") {
			t.Errorf("%q is %q, %v, want %q", in, got, err, want)
		}
	}
}

func FuzzParseAddr(f *testing.F) {
	for _, s := range []string{
		"10.0.0.1:7000", "[::ffff:10.0.0.1]:7000", "Db-0.Example.:7000", "[fe80::1%eth0]:1",
		"0.0.0.0.:1", "10.0.0.1.:07000",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if a, err := ParseAddr(s); err == nil {
			if b, err := ParseAddr(a); err != nil || a != b {
				t.Errorf("%q becomes %q, which becomes %q, %v", s, a, b, err)
			}
		}
	})
}

func TestErrorsHaveClasses(t *testing.T) {
	_, statErr := netip.ParseAddr("x")
	for _, tt := range []struct {
		err  error
		want Class
	}{
		{Classed(Throttled, "429"), Throttled},
		{context.DeadlineExceeded, Timeout},
		{errors.Join(errors.New("x"), Classed(Auth, "403")), Auth},
		{statErr, Unavailable},
		{userfile.Errorf("peers", 1, "no address"), Misconfigured},
		{&net.DNSError{IsNotFound: true}, NotFound},
		{&net.DNSError{IsTimeout: true}, Timeout},
		{&net.DNSError{}, Unavailable},
		{errors.Join(&net.DNSError{}, context.DeadlineExceeded), Timeout},
		{fs.ErrNotExist, NotFound},
		{fs.ErrPermission, Auth},
	} {
		if got := ClassOf(tt.err); got != tt.want {
			t.Errorf("%v is %v, want %v", tt.err, got, tt.want)
		}
	}
	for c := range classes {
		if c.String() == "" {
			t.Errorf("class %d has no name", c)
		}
	}
}

func TestAFailedNameIsRetriedLikeAFailureButNeverDelaysItsList(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const s = time.Second
		p := startPoll(t, 2*s, 0, 0)
		failure := errors.New("SERVFAIL")
		p.returns(Round{Seen: Complete{LookupErr: failure}, Err: failure}, 0)

		wait(time.Minute)

		p.wantIntervals(t, 1, backoffFirst, 2*backoffFirst, 2*s, 2*s, 2*s)
	})
}

func TestAPauseDelaysEachQueryForAtMostAnHour(t *testing.T) {
	for pause, want := range map[time.Duration]time.Duration{10 * time.Minute: 10 * time.Minute, 9 * hour: hour} {
		bubble(t, func(t *testing.T) {
			p := startPoll(t, time.Minute, 0, 0)
			p.returns(Round{Pause: pause}, 0)

			wait(2*time.Minute + want)
			p.Refresh()
			wait(want)

			p.wantIntervals(t, 1, want, want)
		})
	}
}

func TestARequestDoesNotDelayAQueryThatIsDueEarlier(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := startPoll(t, queryGap/2, 0, 0)

		p.Refresh()
		wait(queryGap)

		p.wantIntervals(t, 0, queryGap/2)
	})
}

func TestAPollThatIsStoppedReportsAndQueriesNothingMore(t *testing.T) {
	for _, takes := range []time.Duration{0, time.Minute} {
		bubble(t, func(t *testing.T) {
			queries := 0
			p := NewPoll(hour, 0, 0, func(ctx context.Context) Round {
				queries++
				time.Sleep(takes) // fake time
				return Round{Err: ctx.Err()}
			})
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			report := &firstReport{stop: cancel}

			if err := p.Run(ctx, report); err != nil || report.err != nil || queries != 1 {
				t.Errorf("got %v, the failure %v and %d queries, want only one query", err, report.err, queries)
			}
		})
	}
}

func TestABackoffHasJitterAndNeedsNoGenerator(t *testing.T) {
	var b, other Backoff
	if got := b.Next(); got < backoffFirst*8/10 || got > backoffFirst*12/10 {
		t.Errorf("the first delay is %v, want %v ± 20 %%", got, backoffFirst)
	}
	other.random = chance.New(1, "test").Rand()
	if other.Next() == backoffFirst || Jitter(hour) == hour {
		t.Error("a delay has no jitter")
	}
}
