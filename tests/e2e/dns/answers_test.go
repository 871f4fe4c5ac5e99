package dns

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/tests/e2e/netns"
)

func TestATruncatedResponseWithTwoHundredNodesIsQueriedOverTCP(t *testing.T) {
	if netns.Delegate(t) {
		return
	}
	s := newServer(t, first+":"+port)
	s.serve(s.file(zone(1, 1, pods(hosts(200)...)...)))
	for _, how := range []string{"", "tcp"} {
		r, err := s.ask("pods."+origin, dns.TypeA, how)
		if err != nil || r.Truncated != (how == "") {
			t.Fatalf("the server must truncate the response over UDP only: %v, %v", r, err)
		}
		t.Logf("over %s: %d of 200 addresses, truncated: %v", cmp.Or(how, "udp"), len(r.Answer), r.Truncated)
	}
	w := discover(t, config(s), grace)
	w.awaitContacts(look, at(hosts(200)...))
	w.continueFor(lasts)
	w.awaitContacts(0, at(hosts(200)...))
}

func TestRandomSamplesFindAllNodesAndLoseNone(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ size, of int }{{8, 20}, {8, 60}, {8, 9}, {1, 5}} {
		t.Run(fmt.Sprintf("%d of %d", tt.size, tt.of), func(t *testing.T) {
			if netns.Delegate(t) {
				return
			}
			s := newPowerDNS(t, first+":"+port, zone(1, 1, sample("pods", tt.size, tt.of)))
			all := map[string]bool{}
			for range 3 {
				r, err := s.ask("pods."+origin, dns.TypeA, "")
				if err != nil || len(r.Answer) != tt.size {
					t.Fatalf("the server must return %d addresses: %v, %v", tt.size, r, err)
				}
				for _, rr := range r.Answer {
					all[rr.(*dns.A).A.String()] = true
				}
			}
			t.Logf("three responses contain %d of %d addresses", len(all), tt.of)
			cfg := config(s)
			// Four equal samples in a row look like a complete list. The missing nodes must be in one of the responses of the grace period.
			cfg.MinRefresh, cfg.MaxRefresh = 20*time.Millisecond, 40*time.Millisecond
			w := discover(t, cfg, grace)
			w.awaitContacts(10*time.Second, at(hosts(tt.of)...)) // with 1 of 5 it takes 11 queries on average, and with 8 of 60 it takes 33
			t.Logf("after %d queries", w.health().Observations)
			w.continueFor(lasts)
			w.awaitContacts(0, at(hosts(tt.of)...))
		})
	}
}

func TestAChangeIsFoundWithinTheTTLAndTheJitter(t *testing.T) {
	if netns.Delegate(t) {
		return
	}
	const ttl = 3
	bound := ttl*time.Second*12/10 + time.Second // the debounce of the Manager, and the duration of the query
	s := newBIND(t, second+":"+port, zone(ttl, 1, pods(hosts(5)...)...))
	cfg := config(s)
	cfg.MaxRefresh = 30 * time.Second // so that only the TTL matters
	w := discover(t, cfg, grace)
	w.awaitContacts(bound, at(hosts(5)...))
	name := "pods." + origin
	for i := 5; i < 8; i++ {
		s.update(fmt.Sprintf("update add %s %d A %s", name, ttl, hosts(8)[i]))
		w.awaitContacts(bound, at(hosts(i+1)...))
	}
	w.gone(at(hosts(1)...)...)
	s.update("update delete " + name + " A " + hosts(1)[0])
	w.awaitContacts(bound+grace, at(hosts(8)[1:]...)) // it is not a live member
}

func TestAnEmptyResultIsValidForTheNegativeTTL(t *testing.T) {
	if netns.Delegate(t) {
		return
	}
	const negative = 3
	s := newBIND(t, second+":"+port, zone(1, negative))
	cfg := config(s)
	cfg.MaxRefresh = 30 * time.Second
	w := discover(t, cfg, grace)
	w.awaitResults(1, look)
	for range 3 {
		before := w.health().LastSuccess
		w.awaitResults(1, negative*time.Second*12/10)
		gap := w.health().LastSuccess.Sub(before)
		t.Logf("%v between two queries, the negative ttl is %d s", gap.Round(time.Millisecond), negative)
		if gap < negative*time.Second*7/10 { // 20 % for the jitter, and the rest for the duration of the query
			t.Errorf("queried again after %v", gap)
		}
	}
	s.update("update add pods." + origin + " 1 A " + hosts(1)[0])
	w.awaitContacts(negative*time.Second*12/10+time.Second, at(hosts(1)...))
}

func TestSRVRecordsWithAndWithoutAdditionalAddresses(t *testing.T) {
	if netns.Delegate(t) {
		return
	}
	const n = 100
	var records []string
	for i, h := range hosts(n) {
		records = append(records, fmt.Sprintf("_starling._tcp IN SRV 10 %d %d pod-%d", i, 7000+i, i), fmt.Sprintf("pod-%d IN A %s", i, h))
	}
	var want []string
	for i, h := range hosts(n) {
		want = append(want, fmt.Sprintf("%s:%d", h, 7000+i))
	}
	with := newServer(t, first+":"+port)
	with.serve(with.file(zone(1, 1, records...)))
	for what, s := range map[string]*server{
		"with":    with,
		"without": newBIND(t, second+":"+port, zone(1, 1, records...), "minimal-responses yes;"),
	} {
		r, err := s.ask("_starling._tcp."+origin, dns.TypeSRV, "tcp")
		if err != nil || len(r.Answer) != n || (len(r.Extra) > n) != (what == "with") {
			t.Fatalf("%s: %v, %v", what, r, err)
		}
		t.Logf("%s: %d records and %d additional records", what, len(r.Answer), len(r.Extra)-1) // one is EDNS
		t.Run(what, func(t *testing.T) {
			cfg := config(s)
			cfg.Names = []string{"_starling._tcp." + origin}
			w := discover(t, cfg, grace)
			w.awaitContacts(2*look, want)
			c := w.Snapshot().Find("pod-42.")[0]
			if c.Key != "pod-42.mesh.example:7042" || c.Labels["srv_priority"] != "10" || c.Labels["srv_weight"] != "42" {
				t.Errorf("have %+v", c.Candidate)
			}
		})
	}
}

func TestTheCertificateOfTheServerIsVerified(t *testing.T) {
	if netns.Delegate(t) {
		return
	}
	ours, others := newAuthority(t), newAuthority(t)
	s := newServer(t, first+":"+port)
	tlsServe := func(a *authority) {
		t.Helper()
		s.serve("tls "+strings.Join(a.sign("dns.example"), " "), s.file(zone(1, 1, pods(hosts(200)...)...)))
	}
	s.from = func() *dns.Client { return ours.client("dns.example") }
	tlsServe(ours)
	cfg := config(s)
	cfg.Transport, cfg.TLSName, cfg.TLSCA = "tls", "dns.example", ours.file
	w := discover(t, cfg, grace)
	w.awaitContacts(look, at(hosts(200)...))

	s.from = func() *dns.Client { return others.client("dns.example") }
	tlsServe(others) // a server with a certificate of another authority
	w.awaitFailing(lasts, "certificate")
	w.awaitContacts(0, at(hosts(200)...))
	s.from = func() *dns.Client { return ours.client("dns.example") }
	tlsServe(ours)
	w.awaitState(discovery.StateOK, mended)

	cfg.TLSName = "another.example"
	wrong := discover(t, cfg, grace)
	wrong.awaitFailing(0, "not another.example")
	if n := len(wrong.Snapshot().Candidates); n > 0 {
		t.Errorf("%d candidates from a server with another name", n)
	}
}

func TestChangesOfResolvConfAreUsed(t *testing.T) {
	if netns.Delegate(t) {
		return
	}
	// resolv.conf cannot contain ports.
	one := newBIND(t, first+":53", zone(1, 1, pods(hosts(10)...)...))
	two := newServer(t, second+":53")
	two.serve(two.file(zone(1, 1, pods(hosts(12)...)...)))
	cfg := config()
	cfg.Names = []string{"pods"}
	conf := one.write("resolv.conf", "search mesh.example\nnameserver "+first+"\n")
	cfg.ResolvConf = conf
	w := discover(t, cfg, grace)
	w.awaitContacts(look, at(hosts(10)...))

	one.kill()
	w.awaitFailing(0, "refused")
	w.awaitContacts(0, at(hosts(10)...))
	one.write("resolv.conf", "# not complete yet\n")
	w.awaitFailing(lasts, "refused")
	w.awaitContacts(0, at(hosts(10)...))
	one.write("resolv.conf", "nameserver "+second+"\nsearch other.example mesh.example\noptions ndots:3\n")
	w.awaitContacts(mended, at(hosts(12)...))
	w.awaitState(discovery.StateOK, look)
	if first := slices.IndexFunc(w.Snapshot().Candidates, func(c discovery.Explained) bool { return c.Host != "pods.mesh.example" }); first >= 0 {
		t.Errorf("have %+v", w.Snapshot().Candidates[first])
	}
}
