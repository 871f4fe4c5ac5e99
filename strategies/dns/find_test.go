package dns

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/discovery"
)

// zone is a client with a result for "NAME TYPE", or for "NAME TYPE SERVER" with a server's number. Other names do not
// exist.
type zone map[string]result

type result struct {
	answer

	err error
}

var failure = result{err: errors.New("SERVFAIL")}

func (z zone) query(_ context.Context, server, name string, k kind) (answer, error) {
	key := name + " " + k.String()
	r, exists := z[fmt.Sprint(key, " ", netip.MustParseAddrPort(server).Port())]
	if !exists {
		r = z[key]
	}
	return r.answer, r.err
}

func addressesOf(ttl time.Duration, ips ...string) result {
	r := result{ttl: ttl}
	for _, ip := range ips {
		r.addrs = append(r.addrs, netip.MustParseAddr(ip))
	}
	return r
}

// targetsOf returns SRV records with the port 1. A target can have addresses in the response, as in "a=10.0.0.1".
func targetsOf(ttl time.Duration, targets ...string) result {
	r := result{ttl: ttl, glue: map[string][]netip.Addr{}}
	for _, text := range targets {
		words := strings.Split(text, "=")
		r.srvs = append(r.srvs, service{target: words[0], port: 1})
		r.glue[words[0]] = addressesOf(0, words[1:]...).addrs
	}
	return r
}

func truncated(r result) result {
	r.truncated = true
	return r
}

// sourceOf returns a source for some names with two servers, and the search domains one and two.
func sourceOf(t *testing.T, c client, names string, edits ...func(*Config)) *DNS {
	t.Helper()
	cfg := Default()
	cfg.Names = strings.Fields(names)
	cfg.Port = 1
	cfg.ResolvConf = ""
	cfg.Nameservers = []string{"127.0.0.1:1", "127.0.0.1:2"}
	cfg.Search = []string{"one", "two"}
	for _, edit := range edits {
		edit(&cfg)
	}
	d := mustNew(t, cfg)
	d.client = c
	return d
}

func allServers(c *Config) { c.AllServers = true }

// describe returns the result of a round as text.
func describe(r discovery.Round) string {
	words := []string{"nothing"}
	var cands []discovery.Candidate
	var skipped []discovery.Skipped
	switch o := r.Seen.(type) {
	case discovery.Complete:
		words[0] = "complete"
		cands = o.Candidates
		skipped = o.Skipped
	case discovery.Partial:
		words[0] = map[bool]string{false: "partial", true: "sample"}[o.Sample]
		if o.Unproven {
			words[0] = "guess"
		}
		cands = o.Candidates
		skipped = o.Skipped
	default:
	}
	for _, c := range cands {
		words = append(words, strings.Join(c.Addrs, "+"))
	}
	for _, s := range skipped {
		words = append(words, "("+s.What+")")
	}
	if r.TTL > 0 {
		words = append(words, r.TTL.String())
	}
	if r.Err != nil {
		words = append(words, "failed")
	}
	return strings.Join(words, " ")
}

func wantRound(t *testing.T, d *DNS, want string) {
	t.Helper()
	if got := describe(d.queryAll(t.Context())); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

var (
	first  = addressesOf(0, "10.0.0.1")
	second = addressesOf(0, "10.0.0.2")
	sixth  = addressesOf(0, "fd00::6")
	bare   = result{bare: true}
)

// roundCase is the first round of a source.
type roundCase struct {
	names string
	zone  zone
	edit  func(*Config) // can be nil
	want  string
}

func wantRounds(t *testing.T, cases map[string]roundCase) {
	t.Helper()
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			d := sourceOf(t, c.zone, c.names)
			if c.edit != nil {
				c.edit(&d.cfg)
			}
			wantRound(t, d, c.want)
		})
	}
}

func TestTypeAndFamilySelectTheAddresses(t *testing.T) {
	both := zone{"_a. A": first, "_a. AAAA": sixth, "_a. SRV": targetsOf(0, "b=fd00::6=fd00::6=10.0.0.2")}
	with := func(kind, family string) func(*Config) {
		return func(c *Config) {
			c.Type = kind
			c.Family = family
		}
	}
	wantRounds(t, map[string]roundCase{
		"the type wins over an underscore": {"_a.", both, with(typeA, auto), "complete 10.0.0.1:1"},
		"the type wins over the family":    {"_a.", both, with(type4A, ipv4), "complete [fd00::6]:1"},
		"a target has IPv4 first":          {"_a.", both, nil, "complete 10.0.0.2:1+[fd00::6]:1"},
		"a target with IPv4":               {"_a.", both, with(auto, ipv4), "complete 10.0.0.2:1"},
		"a target with IPv6":               {"_a.", both, with(auto, ipv6), "complete [fd00::6]:1"},
	})
}

func TestAResultExpiresWithItsFirstRecord(t *testing.T) {
	const soon, late = time.Second, time.Minute
	v4, v6 := addressesOf(late, "10.0.0.1"), addressesOf(late, "fd00::6")
	brief4, brief6, none := addressesOf(soon, "10.0.0.1"), addressesOf(soon, "fd00::6"), addressesOf(soon)
	const both = "complete 10.0.0.1:1 [fd00::6]:1 1s"
	wantRounds(t, map[string]roundCase{
		"of the first version":    {"a.", zone{"a. A": brief4, "a. AAAA": v6}, nil, both},
		"of the second version":   {"a.", zone{"a. A": v4, "a. AAAA": brief6}, nil, both},
		"of the first name":       {"a. b.", zone{"a. A": brief4, "b. AAAA": v6}, nil, both},
		"an unknown TTL":          {"a. b.", zone{"a. A": brief4, "b. AAAA": sixth}, nil, both},
		"not with a missing A":    {"a.", zone{"a. A": none, "a. AAAA": v6}, nil, "complete [fd00::6]:1 1m0s"},
		"not with a missing AAAA": {"a.", zone{"a. A": v4, "a. AAAA": none}, nil, "complete 10.0.0.1:1 1m0s"},
		"of any search domain": {
			"a", zone{"a.one. AAAA": none, "a.two. AAAA": addressesOf(late)}, nil, "complete (a) 1s",
		},
		"of an SRV record": {"_a.", zone{"_a. SRV": targetsOf(soon, "b"), "b. A": v4}, nil, "complete 10.0.0.1:1 1s"},
		"of a target": {
			"_a.", zone{"_a. SRV": targetsOf(late, "b", "c"), "b. A": brief4, "c. AAAA": v6}, nil, both,
		},
		"not with a missing target": {
			"_a.", zone{"_a. SRV": targetsOf(late, "b"), "b. AAAA": none}, nil, "complete (b:1) 1m0s",
		},
	})
}

func TestAFailureCountsIfItCanHideNodes(t *testing.T) {
	seeds := func(c *Config) { c.Complete = false }
	wantRounds(t, map[string]roundCase{
		"one server says that the name has only IPv4": {
			"a.", zone{"a. A": first, "a. AAAA 1": bare, "a. AAAA 2": failure}, nil, "complete 10.0.0.1:1",
		},
		"a later server does not know the name": {
			"a.", zone{"a. A": first, "a. AAAA 1": failure, "a. AAAA 2": bare}, nil, "complete 10.0.0.1:1",
		},
		"a third server does not know the name": {
			"a.", zone{"a. A": first, "a. AAAA 1": bare, "a. AAAA 2": failure},
			func(c *Config) { c.Nameservers = append(c.Nameservers, "127.0.0.1:3") }, "complete 10.0.0.1:1",
		},
		"no server answers for IPv6": {"a.", zone{"a. A": first, "a. AAAA": failure}, nil, "complete 10.0.0.1:1 failed"},
		"no version has an address":  {"a.", zone{"a. AAAA 1": bare, "a. AAAA 2": failure}, nil, "nothing failed"},
		"seeds":                      {"a.", zone{"a. A": first}, seeds, "complete 10.0.0.1:1"},
		"one name of seeds":          {"a. b.", zone{"a. A": failure, "b. A": first}, seeds, "partial 10.0.0.1:1 failed"},
		"a target": {
			"_a.", zone{"_a. SRV": targetsOf(0, "b", "c=10.0.0.1"), "b. A": failure}, nil, "complete 10.0.0.1:1 (b:1) failed",
		},
		"the only target": {"_a.", zone{"_a. SRV": targetsOf(0, "b"), "b. A": failure}, nil, "nothing failed"},
		"a search domain, if no other has records": {
			"a b.", zone{"a.one. A": failure, "b. A": first}, nil, "complete 10.0.0.1:1 failed",
		},
		"one of all servers": {
			"a.", zone{"a. A 1": first, "a. A 2": failure, "a. AAAA": sixth}, allServers,
			"partial 10.0.0.1:1 [fd00::6]:1 failed",
		},
		"one of all servers, in a search domain": {
			"_a b.", zone{"_a.one. SRV 1": targetsOf(0, "c"), "_a.one. SRV 2": failure, "b. A": first}, allServers,
			"partial 10.0.0.1:1 (c:1) failed",
		},
	})
}

func TestATruncatedResponseMakesTheWholeResultASample(t *testing.T) {
	const both = "sample 10.0.0.1:1 [fd00::6]:1"
	wantRounds(t, map[string]roundCase{
		"for one version":    {"a.", zone{"a. A": truncated(first), "a. AAAA": sixth}, nil, both},
		"for one name":       {"a. b.", zone{"a. A": truncated(first), "b. AAAA": sixth}, nil, both},
		"in a search domain": {"_a", zone{"_a.one. SRV 1": truncated(targetsOf(0, "b"))}, nil, "sample (b:1)"},
		"even next to a guess": {
			"a. b.", zone{"a. A": truncated(first), "b. AAAA": sixth}, func(c *Config) { c.Sampling = always }, both,
		},
	})
}

func TestANodeThatSeveralResponsesListCountsOnce(t *testing.T) {
	z := zone{
		"a. A 1": addressesOf(0, "10.0.0.2", "10.0.0.1"), "a. A 2": first,
		"_a. SRV 1": targetsOf(0, "b=10.0.0.1"), "_a. SRV 2": targetsOf(0, "b", "c=10.0.0.2"),
	}
	for _, name := range []string{"a.", "_a."} {
		d := sourceOf(t, z, name, allServers)
		wantRound(t, d, "complete 10.0.0.1:1 10.0.0.2:1")
		if compared := d.samplers[name].before; len(compared) != 2 {
			t.Errorf("the detection of samples has got %v", compared)
		}
	}
}

func TestAnSRVTargetHasOneEntryIfAnyNameGivesItsAddress(t *testing.T) {
	d := sourceOf(t, zone{"_a. SRV": targetsOf(0, "c=10.0.0.1"), "_b. SRV": targetsOf(0, "c")}, "_a. _b.")

	list, _ := d.queryAll(t.Context()).Seen.(discovery.Complete)

	if len(list.Hosts) != 1 || !slices.Equal(list.Hosts[0].Keys, []string{"c:1"}) {
		t.Errorf("the entries are %+v", list.Hosts)
	}
}

func TestARecordWithoutAPortIsShownAsSkippedInAnyOrder(t *testing.T) {
	r := targetsOf(0, "b", "b=10.0.0.1")
	r.srvs[1].port = 0
	wantRound(t, sourceOf(t, zone{"_a. SRV": r}, "_a."), "complete 10.0.0.1:1 (b:0)")
}

func TestAddressesWithoutAnSRVRecordAreIgnored(t *testing.T) {
	r := targetsOf(0, "b=10.0.0.1")
	r.srvs = nil
	wantRound(t, sourceOf(t, zone{"_a. SRV": r}, "_a."), "complete (_a.)")
}

func TestTheWarningAboutManyRecordsHasTheSizeOfTheLargestResponse(t *testing.T) {
	many := targetsOf(0, slices.Repeat([]string{"b=10.0.0.1"}, srvWarnFrom)...)
	many.size = 60_000
	d := sourceOf(t, zone{"_a. SRV 1": targetsOf(0, "c"), "_a. SRV 2": many}, "_a. b.", allServers)
	var log strings.Builder
	d.log = slog.New(slog.NewTextHandler(&log, nil))

	d.queryAll(t.Context())

	if !strings.Contains(log.String(), "bytes=60000") {
		t.Errorf("the log is %q", &log)
	}
}

func TestATargetIsResolvedAgainWhileItsSRVNameFails(t *testing.T) {
	z := zone{"_a. SRV": targetsOf(0, "b"), "b. A": first}
	d := sourceOf(t, z, "_a.")
	wantRound(t, d, "complete 10.0.0.1:1")

	z["_a. SRV"] = failure
	z["b. A"] = second

	wantRound(t, d, "complete 10.0.0.2:1 failed")
}

func TestAFailureIsNoReasonToChangeTheSearchDomain(t *testing.T) {
	z := zone{"a.two. A": second, "a. A": first, "b. AAAA": sixth}
	d := sourceOf(t, z, "a b.")
	const known = "complete 10.0.0.2:1 [fd00::6]:1"
	wantRound(t, d, known)

	z["a.one. A"] = first // but the query for its other addresses fails
	z["a.one. AAAA"] = failure
	wantRound(t, d, known)

	clear(z)
	d.queryAll(t.Context()) // no domain has records for a moment
	z["a.two. A"] = failure
	z["a. A"] = first
	wantRound(t, d, "nothing failed")
}

func TestTheErrorOfTheFirstSearchDomainIsReported(t *testing.T) {
	z := zone{"a.one. A": {err: errors.New("first")}, "a.two. A": {err: errors.New("second")}}
	wantResult(t, sourceOf(t, z, "a"), "nothing", "", "first")
}

func TestOnlyWholeResponsesShowWhetherTheyAreSamples(t *testing.T) {
	for name, c := range map[string]struct {
		edit func(*Config)
		next zone // after a response with the first address
		want string
	}{
		"a swap":          {func(*Config) {}, zone{"a. A": second}, "guess 10.0.0.2:1"},
		"sampling: never": {func(c *Config) { c.Sampling = never }, zone{"a. A": second}, "complete 10.0.0.2:1"},
		"IPv6 fails":      {func(*Config) {}, zone{"a. A": second, "a. AAAA": failure}, "guess 10.0.0.2:1 failed"},
	} {
		t.Run(name, func(t *testing.T) {
			d := sourceOf(t, zone{"a. A": first}, "a.", c.edit)
			d.queryAll(t.Context())
			d.client = c.next
			wantRound(t, d, c.want)
		})
	}
	for name, c := range map[string]struct {
		between zone
		want    string
	}{
		"part of a list is not compared": {zone{"a. A 1": second, "a. A 2": failure}, "complete 10.0.0.1:1"},
		"an empty list is compared":      {zone{}, "complete 10.0.0.2:1"},
	} {
		t.Run(name, func(t *testing.T) {
			d := sourceOf(t, zone{"a. A": first}, "a.", allServers)
			d.queryAll(t.Context())
			d.client = c.between
			d.queryAll(t.Context())
			d.client = zone{"a. A": addressesOf(0, strings.TrimSuffix(strings.Fields(c.want)[1], ":1"))}
			wantRound(t, d, c.want)
		})
	}
}

func TestOneNameCanProveThatAResultIsASample(t *testing.T) {
	z := zone{"b. AAAA": sixth}
	d := sourceOf(t, z, "a. b.", func(c *Config) { c.Sampling = always })
	for _, r := range []result{first, second, first} {
		z["a. A"] = r
		d.queryAll(t.Context())
	}
	wantRound(t, d, "sample 10.0.0.1:1 [fd00::6]:1")

	// A name that has only ever failed has returned no sample.
	d = sourceOf(t, zone{"a. A": failure, "_b. SRV": targetsOf(0, "c=10.0.0.1")}, "a. _b.")
	wantRound(t, d, "complete 10.0.0.1:1 failed")
	if d.samplers["a."] != nil {
		t.Error("a failure counts as a response")
	}
}

func TestTheLogHasOnlyChangesOfTheSampling(t *testing.T) {
	z := zone{}
	d := sourceOf(t, z, "a.")
	var log strings.Builder
	d.log = slog.New(slog.NewTextHandler(&log, nil))

	for _, r := range []result{first, second, second, second, second, second} {
		z["a. A"] = r
		d.queryAll(t.Context())
	}

	lines := strings.Split(strings.TrimSpace(log.String()), "\n")
	if len(lines) != 2 || !strings.HasSuffix(lines[0], "sampled=true") || !strings.HasSuffix(lines[1], "sampled=false") {
		t.Errorf("want a line for the beginning and one for the end, got\n%s", &log)
	}
}

// slow is a client whose queries for addresses take an hour.
type slow struct {
	zone

	waiting atomic.Int32
}

func (s *slow) query(ctx context.Context, server, name string, k kind) (answer, error) {
	if k == kindSRV {
		return s.zone.query(ctx, server, name, k)
	}
	s.waiting.Add(1)
	select {
	case <-ctx.Done():
		return answer{}, errors.New("use of a closed connection")
	case <-time.After(time.Hour):
		return answer{}, nil
	}
}

func TestARoundResolvesSixteenTargetsAtOnceAndEndsAfterAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &slow{zone: zone{"_a. SRV": targetsOf(0, strings.Split("aabcdefghijklmnopqrst", "")...)}}
		d := sourceOf(t, server, "_a.", func(c *Config) { c.Family = ipv4 })
		began := time.Now()
		done := make(chan error)
		go func() { done <- d.queryAll(t.Context()).Err }()

		synctest.Wait()
		if n := server.waiting.Load(); n != parallelMax {
			t.Errorf("%d queries wait, want %d", n, parallelMax)
		}
		if err := <-done; discovery.ClassOf(err) != discovery.Timeout || time.Since(began) != time.Minute {
			t.Errorf("got %v after %v, want a timeout after a minute", err, time.Since(began))
		}
		if n := server.waiting.Load(); n != 20 {
			t.Errorf("%d queries, want one for each of the 20 targets", n)
		}
	})
}

// failsOnce is a client whose first query fails, and that knows no name.
type failsOnce struct{ hasFailed atomic.Bool }

func (f *failsOnce) query(context.Context, string, string, kind) (answer, error) {
	if f.hasFailed.Swap(true) {
		return answer{}, nil
	}
	return answer{}, failure.err
}

func TestASecondAttemptCanShowThatANameDoesNotExist(t *testing.T) {
	wantRound(t, sourceOf(t, &failsOnce{}, "a."), "complete (a.)")
}

func TestTheSourceListsLateAndAllNodesUnlessItHasSeeds(t *testing.T) {
	for _, isComplete := range []bool{true, false} {
		cfg := plain()
		cfg.Complete = isComplete
		if s, err := cfg.Source(discovery.Sidecar{}); err != nil || !s.ListsLate || s.SelfOptional == isComplete {
			t.Errorf("complete: %t: got %+v (%v)", isComplete, s, err)
		}
	}
}
