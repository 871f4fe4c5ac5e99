package dns

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/discovery/discoverytest"
	_ "github.com/starlingmesh/starling/internal/testing/quick" // -short is the default
)

func mustNew(t *testing.T, cfg Config) *DNS {
	t.Helper()
	d, err := New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// queryOnce queries all names once. It returns the kind of the result and the sorted addresses.
func queryOnce(t *testing.T, d *DNS) (kind string, addrs []string, err error) {
	t.Helper()
	r := d.queryAll(t.Context())
	var cands []discovery.Candidate
	switch o := r.Seen.(type) {
	case nil:
		kind = "nothing"
	case discovery.Complete:
		kind, cands = "complete", o.Candidates
	case discovery.Partial:
		kind, cands = "partial", o.Candidates
	}
	for _, c := range cands {
		addrs = append(addrs, strings.Join(c.Addrs, "+"))
	}
	slices.Sort(addrs)
	return kind, addrs, r.Err
}

func wantResult(t *testing.T, d *DNS, kind, addrs, errPart string) {
	t.Helper()
	k, a, err := queryOnce(t, d)
	if k != kind || strings.Join(a, " ") != addrs {
		t.Errorf("have %s %v (%v), want %s %s", k, a, err, kind, addrs)
	}
	if errPart == "" && err != nil || errPart != "" && (err == nil || !strings.Contains(err.Error(), errPart)) {
		t.Errorf("error %v, want %q", err, errPart)
	}
}

func ips(n int) (out []string) {
	for i := range n {
		out = append(out, fmt.Sprintf("10.0.%d.%d", i/250, 1+i%250))
	}
	return out
}

func TestContractWithAddresses(t *testing.T) {
	discoverytest.Run(t, func(t *testing.T) discoverytest.Harness {
		s := newServer(t)
		d := mustNew(t, testConfig(s))
		return discoverytest.Harness{
			Strategy: d, Refresh: d.Refresh,
			Set: func(addrs ...string) {
				var data []string
				for _, a := range addrs {
					data = append(data, netip.MustParseAddrPort(a).Addr().String())
				}
				s.set("mesh.example.", "A", data...)
			},
			Break:     func(way int) { s.setMode(mode(1 + way)) },
			BreakWays: int(modes) - 1,
			Hang:      s.hang, SetTimeout: func(timeout time.Duration) { d.cfg.Timeout = timeout },
			Withdraws: true, Open: discoverytest.OpenFiles,
			Vacate: []discoverytest.Fault{func() func() {
				s.edit(func() { clear(s.rrs) })
				return func() {}
			}},
			Mend: func() { s.setMode(well) },
		}
	})
}

func TestContractWithServices(t *testing.T) {
	discoverytest.Run(t, func(t *testing.T) discoverytest.Harness {
		s := newServer(t)
		cfg := testConfig(s)
		cfg.Names = []string{"_mesh._tcp.example."}
		d := mustNew(t, cfg)
		return discoverytest.Harness{
			Strategy: d, Refresh: d.Refresh,
			Set: func(addrs ...string) {
				var data []string
				for i, a := range addrs {
					target := fmt.Sprintf("pod-%d.example.", i)
					ap := netip.MustParseAddrPort(a)
					s.set(target, "A", ap.Addr().String())
					data = append(data, fmt.Sprintf("0 50 %d %s", ap.Port(), target))
				}
				s.set("_mesh._tcp.example.", "SRV", data...)
			},
			Break: func(int) { s.setMode(servfail) }, BreakWays: 1,
			Mend: func() { s.setMode(well) },
		}
	})
}

func TestAAndAAAARecordsAreUsedForTheConfiguredFamily(t *testing.T) {
	s := newServer(t)
	s.set("mesh.example.", "A", "10.0.0.1", "10.0.0.2")
	s.set("mesh.example.", "AAAA", "fd00::1")
	for family, want := range map[string]string{
		auto: "10.0.0.1:7000 10.0.0.2:7000 [fd00::1]:7000", ipv4: "10.0.0.1:7000 10.0.0.2:7000", ipv6: "[fd00::1]:7000",
	} {
		cfg := testConfig(s)
		cfg.Family = family
		wantResult(t, mustNew(t, cfg), "complete", want, "")
	}
	cfg := testConfig(s)
	cfg.Type = type4A
	wantResult(t, mustNew(t, cfg), "complete", "[fd00::1]:7000", "")
}

func TestCNAMEsAreFollowed(t *testing.T) {
	s := newServer(t)
	s.set("mesh.example.", "CNAME", "real.example.")
	s.set("real.example.", "A", "10.0.0.1")
	wantResult(t, mustNew(t, testConfig(s)), "complete", "10.0.0.1:7000", "")
}

func TestAnAliasThatTheServerDoesNotFollowIsQueried(t *testing.T) {
	s := newServer(t)
	s.set("mesh.example.", "CNAME", "real.example.")
	s.set("real.example.", "A", "10.0.0.1")
	s.edit(func() { s.aliases = true })
	d := mustNew(t, testConfig(s))
	wantResult(t, d, "complete", "10.0.0.1:7000", "") // the client follows it
	s.set("real.example.", "A")
	wantResult(t, d, "complete", "", "") // the alias leads to a name without addresses
	s.set("real.example.", "CNAME", "mesh.example.")
	wantResult(t, d, "nothing", "", "more than 8 aliases")
}

func TestACompleteResponseOfTheNextServerIsPreferredToATruncatedOne(t *testing.T) {
	one, two := newServer(t), newServer(t)
	one.set("mesh.example.", "A", ips(200)...)
	two.set("mesh.example.", "A", ips(200)...)
	one.setTCPDown(true)
	d := mustNew(t, testConfig(one, two))
	if kind, addrs, err := queryOnce(t, d); kind != "complete" || len(addrs) != 200 || err != nil {
		t.Errorf("have %s of %d (%v), want complete of 200", kind, len(addrs), err)
	}
	two.setMode(servfail)
	if kind, addrs, err := queryOnce(t, d); kind != "partial" || len(addrs) == 0 || err != nil {
		t.Errorf("have %s of %d (%v), want the truncated response", kind, len(addrs), err)
	}
}

func TestATruncatedResponseIsQueriedAgainOverTCP(t *testing.T) {
	s := newServer(t)
	s.set("mesh.example.", "A", ips(200)...)
	cfg := testConfig(s)
	kind, addrs, err := queryOnce(t, mustNew(t, cfg))
	if kind != "complete" || len(addrs) != 200 || err != nil {
		t.Errorf("have %s of %d (%v), want complete of 200", kind, len(addrs), err)
	}
	s.setTCPDown(true)
	if kind, addrs, _ := queryOnce(t, mustNew(t, cfg)); kind == "complete" || len(addrs) == 0 || len(addrs) >= 200 {
		t.Errorf("have %s of %d, want a partial result", kind, len(addrs))
	}
}

func TestTransportTCPDoesNotUseUDP(t *testing.T) {
	s := newServer(t)
	s.set("mesh.example.", "A", ips(200)...)
	cfg := testConfig(s)
	cfg.Transport = tcp
	kind, addrs, _ := queryOnce(t, mustNew(t, cfg))
	if kind != "complete" || len(addrs) != 200 || strings.Contains(s.questions(), "udp") {
		t.Errorf("have %s of %d, want complete of 200 without udp", kind, len(addrs))
	}
}

func TestOnlyAResponseOfAllServersCanBeAnEmptyResult(t *testing.T) {
	one, two := newServer(t), newServer(t)
	cfg := testConfig(one, two)
	one.set("mesh.example.", "A", "10.0.0.1")
	two.set("mesh.example.", "A", "10.0.0.1")
	d := mustNew(t, cfg)

	wantResult(t, d, "complete", "10.0.0.1:7000", "")
	one.setMode(servfail)
	wantResult(t, d, "complete", "10.0.0.1:7000", "") // from the second server
	two.setMode(refused)
	wantResult(t, d, "nothing", "", "mesh.example.") // both servers failed
	two.setMode(well)
	two.set("mesh.example.", "A")
	wantResult(t, d, "nothing", "", "SERVFAIL") // the server that failed can have records
	one.setMode(well)
	one.set("mesh.example.", "A")
	wantResult(t, d, "complete", "", "") // all servers respond that the name does not exist
}

func TestAServerThatDoesNotReplyIsATimeout(t *testing.T) {
	s := newServer(t)
	s.set("mesh.example.", "A", "10.0.0.1")
	s.setMode(drops)
	cfg := testConfig(s)
	cfg.Timeout = 50 * time.Millisecond // it always expires
	kind, _, err := queryOnce(t, mustNew(t, cfg))
	if kind != "nothing" || discovery.ClassOf(err) != discovery.Timeout {
		t.Errorf("have %s and the error %v (%v), want nothing and a timeout", kind, err, discovery.ClassOf(err))
	}
	if strings.Contains(fmt.Sprint(err), "\n") {
		t.Errorf("the error does not fit into a line of starling check: %q", err)
	}
}

func TestAQueryIsRepeatedAfterALostPacket(t *testing.T) {
	s := newServer(t)
	s.set("mesh.example.", "A", "10.0.0.1")
	d := mustNew(t, testConfig(s))
	d.client = &losing{client: d.client}
	wantResult(t, d, "complete", "10.0.0.1:7000", "")
}

// losing loses the first response for each type of record.
type losing struct {
	client
	seen [1 << 16]bool
}

func (l *losing) query(ctx context.Context, server, name string, k kind) (answer, error) {
	if !l.seen[k] {
		l.seen[k] = true
		return answer{}, context.DeadlineExceeded
	}
	return l.client.query(ctx, server, name, k)
}

func TestAllServersCombinesTheResponses(t *testing.T) {
	one, two := newServer(t), newServer(t)
	one.set("mesh.example.", "A", "10.0.0.1", "10.0.0.2")
	two.set("mesh.example.", "A", "10.0.0.2", "10.0.0.3")
	cfg := testConfig(one, two)
	cfg.AllServers = true
	wantResult(t, mustNew(t, cfg), "complete", "10.0.0.1:7000 10.0.0.2:7000 10.0.0.3:7000", "")
	two.setMode(servfail)
	wantResult(t, mustNew(t, cfg), "partial", "10.0.0.1:7000 10.0.0.2:7000", "SERVFAIL")
}

func TestTheResultsOfSeveralNamesAreCombined(t *testing.T) {
	s := newServer(t)
	s.set("mesh.example.", "A", "10.0.0.1")
	s.set("_mesh._tcp.example.", "SRV", "10 5 7001 pod.example.")
	s.set("pod.example.", "A", "10.0.0.2")
	cfg := testConfig(s)
	cfg.Names = []string{"mesh.example.", "_mesh._tcp.example.", "gone.example."}
	wantResult(t, mustNew(t, cfg), "complete", "10.0.0.1:7000 10.0.0.2:7001", "")
}

func TestSRVRecords(t *testing.T) {
	s := newServer(t)
	s.set("_mesh._tcp.example.", "SRV", "10 5 7001 Pod-0.example.", "20 5 7002 pod-1.example.", "0 0 1 .", "0 0 7003 ghost.example.")
	s.set("pod-0.example.", "A", "10.0.0.1")
	s.set("pod-0.example.", "AAAA", "fd00::1")
	s.set("pod-1.example.", "A", "10.0.0.2")
	s.set("Pod-0.example.", "A", "10.0.0.1") // additional records use the spelling of the target
	s.set("Pod-0.example.", "AAAA", "fd00::1")
	cfg := testConfig(s)
	cfg.Names = []string{"_mesh._tcp.example."}
	cfg.Port = 0
	for _, noGlue := range []bool{false, true} {
		s.edit(func() { s.noGlue, s.asked = noGlue, nil })
		found, err := discovery.Look(t.Context(), mustNew(t, cfg))
		if err != nil || found.Kind != "complete" || len(found.Candidates) != 2 {
			t.Fatalf("no glue %v: have %+v, %v", noGlue, found, err)
		}
		c := found.Candidates[0]
		if c.Key != "pod-0.example:7001" || c.Host != "pod-0.example" || c.Labels["srv_priority"] != "10" || c.Labels["srv_weight"] != "5" ||
			!slices.Equal(c.Addrs, []string{"10.0.0.1:7001", "[fd00::1]:7001"}) {
			t.Errorf("no glue %v: have %+v", noGlue, c)
		}
		if len(found.Skipped) != 1 || found.Skipped[0].What != "ghost.example:7003" {
			t.Errorf("skipped %v, want the target without address", found.Skipped)
		}
		if asked := strings.Contains(s.questions(), "pod-1.example. A"); asked != noGlue {
			t.Errorf("no glue %v, but the target was asked for: %v", noGlue, asked)
		}
	}
}

func TestAPodWithANewAddressKeepsItsKey(t *testing.T) {
	s := newServer(t)
	s.set("_mesh._tcp.example.", "SRV", "0 0 7000 pod-0.example.")
	cfg := testConfig(s)
	cfg.Names = []string{"_mesh._tcp.example."}
	for _, ip := range []string{"10.0.0.1", "10.0.0.9"} {
		s.set("pod-0.example.", "A", ip)
		found, err := discovery.Look(t.Context(), mustNew(t, cfg))
		if err != nil || found.Candidates[0].Key != "pod-0.example:7000" || found.Candidates[0].Addrs[0] != ip+":7000" {
			t.Errorf("have %+v, %v", found, err)
		}
	}
}

func TestManySRVRecordsAreLoggedOnce(t *testing.T) {
	s := newServer(t)
	var data []string
	for i := range 520 {
		target := fmt.Sprintf("p%d.example.", i)
		s.set(target, "A", fmt.Sprintf("10.1.%d.%d", i/250, 1+i%250))
		data = append(data, "0 0 7000 "+target)
	}
	s.set("_mesh._tcp.example.", "SRV", data...)
	cfg := testConfig(s)
	cfg.Names = []string{"_mesh._tcp.example."}
	var out bytes.Buffer
	d, err := New(cfg, slog.New(slog.NewTextHandler(&out, nil)))
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if kind, addrs, err := queryOnce(t, d); kind != "complete" || len(addrs) != 520 {
			t.Fatalf("have %s of %d (%v), want complete of 520", kind, len(addrs), err)
		}
	}
	if n := strings.Count(out.String(), "close to the limit of DNS"); n != 1 {
		t.Errorf("warned %d times, want once: %s", n, out.String())
	}
}

func TestAFailedSearchDomainMakesTheResultPartial(t *testing.T) {
	d := mustNew(t, testConfig(newServer(t)))
	d.cfg.Names = []string{"mesh"}
	d.cfg.Nameservers, d.cfg.Search, d.cfg.ResolvConf = []string{"127.0.0.1"}, []string{"broken.example"}, ndots5(t)
	d.client = brokenDomain{}
	wantResult(t, d, "partial", "10.0.0.1:7000", "broken.example")
	wantResult(t, d, "complete", "10.0.0.1:7000", "") // now it is known which name has the records
}

func TestTheFirstSearchDomainWithRecordsWins(t *testing.T) {
	s := newServer(t)
	s.set("mesh.two.example.", "A", "10.0.0.2")
	cfg := testConfig(s)
	cfg.Names, cfg.Search, cfg.ResolvConf, cfg.Type = []string{"mesh"}, []string{"one.example", "two.example", "three.example"}, ndots5(t), typeA
	cfg.Sampling = never
	d := mustNew(t, cfg)
	wantResult(t, d, "complete", "10.0.0.2:7000", "")
	s.set("mesh.two.example.", "A")
	s.set("mesh.three.example.", "A", "10.0.0.3", "10.0.0.4")
	wantResult(t, d, "complete", "10.0.0.3:7000 10.0.0.4:7000", "")
	s.set("mesh.one.example.", "A", "10.0.0.1")
	s.set("mesh.two.example.", "A", "10.0.0.2")
	wantResult(t, d, "complete", "10.0.0.1:7000", "")
	d.cfg.Search = []string{"four.example"} // the configuration has changed
	wantResult(t, d, "complete", "", "")
}

// countingDomains has records only under the listed names, and counts the queries for the domain earlier.example.
type countingDomains struct {
	listed  sync.Map
	earlier atomic.Int32
}

func (c *countingDomains) query(_ context.Context, _, name string, _ kind) (answer, error) {
	if strings.Contains(name, "earlier") {
		c.earlier.Add(1)
	}
	if _, ok := c.listed.Load(name); ok {
		return answer{addrs: []netip.Addr{netip.MustParseAddr("10.0.0.1")}}, nil
	}
	return answer{}, nil
}

func TestAnEarlierSearchDomainIsAskedLessAndLessOften(t *testing.T) {
	cfg := plain()
	cfg.Names = []string{"mesh"}
	cfg.Type = typeA
	cfg.Nameservers = []string{"127.0.0.1"}
	cfg.Search = []string{"earlier.example", "later.example"}
	cfg.ResolvConf = ndots5(t)
	synctest.Test(t, func(t *testing.T) {
		d := mustNew(t, cfg)
		server := &countingDomains{}
		server.listed.Store("mesh.later.example.", true)
		d.client = server
		queriesIn := func(duration time.Duration) int32 {
			for range duration / (5 * time.Second) {
				d.queryAll(t.Context())
				<-time.After(5 * time.Second)
			}
			return server.earlier.Swap(0)
		}
		first := queriesIn(50 * time.Second)
		queriesIn(time.Hour)
		if later := queriesIn(10 * time.Minute); first != 10 || later != 10 {
			t.Errorf("%d queries in the first 50 s, and %d in ten later minutes", first, later)
		}
		server.listed.Store("mesh.earlier.example.", true)
		queriesIn(time.Minute)
		if name := d.fullName["mesh"]; name != "mesh.earlier.example." {
			t.Errorf("the source still uses %s", name)
		}
	})
}

func TestAFailingSearchDomainChangesNothing(t *testing.T) {
	cfg := plain()
	cfg.Names = []string{"mesh"}
	cfg.Nameservers = []string{"127.0.0.1"}
	cfg.Search = []string{"silent.example", "broken.example", "right.example"}
	cfg.ResolvConf = ndots5(t)
	synctest.Test(t, func(t *testing.T) {
		d := mustNew(t, cfg)
		d.client = brokenDomain{}
		d.fullName["mesh"] = "mesh."
		began := time.Now()
		if round := d.queryAll(t.Context()); round.Err != nil || d.fullName["mesh"] != "mesh.right.example." {
			t.Errorf("the result is %+v, from %s", round, d.fullName["mesh"])
		}
		if took := time.Since(began); took > 250*time.Millisecond {
			t.Errorf("it took %v, which is longer than a call waits for it", took)
		}
		d.fullName["mesh"] = "mesh.broken.example."
		if round := d.queryAll(t.Context()); round.Err == nil || round.Seen != nil {
			t.Errorf("after a failure of the name that had records, the result is %+v", round)
		}
	})
}

// brokenDomain is a client that fails for names in the domain broken.example, and hangs in silent.example.
type brokenDomain struct{}

func (brokenDomain) query(ctx context.Context, _, name string, k kind) (answer, error) {
	switch {
	case strings.Contains(name, "silent"):
		<-ctx.Done()
		return answer{}, ctx.Err()
	case strings.Contains(name, "broken"):
		return answer{}, fmt.Errorf("query %s: SERVFAIL", name)
	case k == kindA:
		return answer{addrs: []netip.Addr{netip.MustParseAddr("10.0.0.1")}}, nil
	default:
		return answer{}, nil
	}
}

func TestAServerWithoutEDNS(t *testing.T) {
	s := newServer(t)
	s.set("mesh.example.", "A", ips(100)...)
	s.edit(func() { s.oldUDP = true })
	kind, addrs, err := queryOnce(t, mustNew(t, testConfig(s)))
	if kind != "complete" || len(addrs) != 100 || err != nil {
		t.Errorf("have %s of %d (%v), want complete of 100", kind, len(addrs), err)
	}
}

// ndots5 returns the path of a resolver configuration in which names with fewer than five dots are searched for.
func ndots5(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "resolv.conf")
	if err := os.WriteFile(path, []byte("options ndots:5\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestATruncatedResponseIsASampleAndIsLoggedOnce(t *testing.T) {
	for _, sampling := range []string{auto, always, never} {
		s := newServer(t)
		s.set("mesh.example.", "A", ips(200)...)
		s.setTCPDown(true)
		cfg := testConfig(s)
		cfg.Sampling = sampling
		d := mustNew(t, cfg)
		var log bytes.Buffer
		d.log = slog.New(slog.NewTextHandler(&log, nil))
		for range 2 {
			r := d.queryAll(t.Context())
			if p, _ := r.Seen.(discovery.Partial); !p.Sample || p.Unproven || !p.Truncated || r.Err != nil {
				t.Errorf("%s: %+v", sampling, r)
			}
		}
		if strings.Count(log.String(), "truncated") != 1 {
			t.Errorf("%s: the log is %q", sampling, log.String())
		}
	}
}

func TestAnSRVRecordWithoutAPortUsesTheConfiguredOne(t *testing.T) {
	s := newServer(t)
	s.set("mesh.example.", "SRV", "1 1 0 a.example.", "1 1 0 b.example.", "1 1 7001 b.example.", "0 0 0 .")
	s.set("a.example.", "A", "10.0.0.1")
	s.set("b.example.", "A", "10.0.0.2")
	cfg := testConfig(s)
	cfg.Type = srv
	wantResult(t, mustNew(t, cfg), "complete", "10.0.0.1:7000 10.0.0.2:7001", "")
}
