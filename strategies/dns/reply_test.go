package dns

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/starlingmesh/starling/discovery"
)

func records(lines ...string) (list []dns.RR) {
	for _, line := range lines {
		list = append(list, rr(line))
	}
	return list
}

func TestOnlyTheRecordsThatAnswerTheQueryCount(t *testing.T) {
	const (
		own     = "a. 30 A 10.0.0.1"
		alias   = "a. 5 CNAME b."
		soa     = ". 20 SOA ns. root. 1 1 1 1 90"
		servers = ". 60 NS ns."
	)
	for name, c := range map[string]struct {
		code                     int
		isAuthoritative          bool
		answer, authority, extra []dns.RR
		want                     string
	}{
		"another type":         {answer: records(own, "a. 30 AAAA fd00::1"), want: "[10.0.0.1] 30s"},
		"another name":         {answer: records(own, "b. 30 A 10.0.0.2"), want: "[10.0.0.1] 30s"},
		"upper case":           {answer: records("A. 5 CNAME b.", "B. 30 A 10.0.0.1"), want: "[10.0.0.1] 5s"},
		"a loop of aliases":    {answer: records(alias, "b. 5 CNAME a."), want: "[] 0s"},
		"another name's alias": {answer: records(own, "b. 30 CNAME c."), want: "[10.0.0.1] 30s"},
		"additional records":   {answer: records(own), extra: records("ns. 1 A 10.0.0.2"), want: "[10.0.0.1] 30s"},
		"shortest TTL": {
			answer: records(own, "a. 9 A 10.0.0.2", "a. 20 A 10.0.0.3"), want: "[10.0.0.1 10.0.0.2 10.0.0.3] 9s",
		},
		"alias that is not followed": {answer: records(alias), want: "[] 5s b."},
		"alias without records":      {answer: records(alias), authority: records(soa), want: "[] 20s"},
		"alias of no name":           {code: dns.RcodeNameError, answer: records(alias), want: "[] 0s"},
		"no name, with servers":      {code: dns.RcodeNameError, authority: records(servers), want: "[] 0s"},
		"the zone's own servers":     {isAuthoritative: true, authority: records(servers), want: "[] 0s"},
	} {
		m := new(dns.Msg).SetQuestion("a.", dns.TypeA)
		m.MsgHdr = dns.MsgHdr{Rcode: c.code, Authoritative: c.isAuthoritative}
		m.Answer = c.answer
		m.Ns = c.authority
		m.Extra = c.extra

		a, err := read(m, "a.", kindA)

		if got := strings.TrimSpace(fmt.Sprint(a.addrs, " ", a.ttl, " ", a.alias)); got != c.want || err != nil {
			t.Errorf("%s: got %s (%v), want %s", name, got, err, c.want)
		}
	}
}

func TestAResponseMayChangeTheCaseOfTheNameAndMapAnIPv4Address(t *testing.T) {
	m := new(dns.Msg).SetQuestion("A.", dns.TypeAAAA)
	m.Answer = records("A. 30 AAAA ::ffff:10.0.0.1")
	if a, err := read(m, "a.", kindAAAA); fmt.Sprint(a.addrs) != "[10.0.0.1]" {
		t.Errorf("got %v (%v), want the IPv4 address", a.addrs, err)
	}
}

func TestAnSRVResponseExpiresWithTheAddressesOfItsTargets(t *testing.T) {
	m := new(dns.Msg).SetQuestion("_a.example.", dns.TypeSRV)
	m.Answer = records("_a.example. 30 SRV 1 1 1 b.example.")
	m.Extra = records("b.example. 9 A 10.0.0.1", `b.example. 1 TXT "text"`)
	uncompressed := m.Len()

	a, err := read(m, "_a.example.", kindSRV)

	if err != nil || a.ttl != 9*time.Second || len(a.glue["b.example"]) != 1 || len(a.addrs) > 0 {
		t.Errorf("got %+v (%v), want one address of the target, for 9s", a, err)
	}
	if a.size >= uncompressed {
		t.Errorf("the size is %d, which ignores the compression of names", a.size)
	}
}

func TestAResponseToAnotherQueryOrARefusalIsAFailure(t *testing.T) {
	for name, c := range map[string]struct {
		edit func(*dns.Msg)
		want discovery.Class
	}{
		"no question":  {func(m *dns.Msg) { m.Question = nil }, discovery.Unavailable},
		"another type": {func(m *dns.Msg) { m.Question[0].Qtype = dns.TypeAAAA }, discovery.Unavailable},
		"another name": {func(m *dns.Msg) { m.Question[0].Name = "b." }, discovery.Unavailable},
		"REFUSED":      {func(m *dns.Msg) { m.Rcode = dns.RcodeRefused }, discovery.Auth},
		"NOTAUTH":      {func(m *dns.Msg) { m.Rcode = dns.RcodeNotAuth }, discovery.Auth},
	} {
		m := new(dns.Msg).SetQuestion("a.", dns.TypeA)
		c.edit(m)
		if _, err := read(m, "a.", kindA); err == nil || discovery.ClassOf(err) != c.want {
			t.Errorf("%s: got %v, want an error of the class %v", name, err, c.want)
		}
	}
}

func TestAResponseThatDoesNotFitIsNeverACompleteList(t *testing.T) {
	type sender = func(dns.ResponseWriter, *dns.Msg)
	whole := func(w dns.ResponseWriter, m *dns.Msg) { _ = w.WriteMsg(m) }
	hangUp := func(w dns.ResponseWriter, _ *dns.Msg) { _ = w.Close() }
	only := func(n int) sender {
		return func(w dns.ResponseWriter, m *dns.Msg) {
			m.Truncated = true
			m.Answer = m.Answer[:n]
			whole(w, m)
		}
	}
	cut := func(isMarked bool) sender {
		return func(w dns.ResponseWriter, m *dns.Msg) {
			m.Truncated = isMarked
			packed, _ := m.Pack()
			_, _ = w.Write(packed[:len(packed)-2])
		}
	}
	const both = "10.0.0.1:7000 10.0.0.2:7000"
	for name, c := range map[string]struct {
		udp, tcp         sender
		kind, addrs, err string
	}{
		"TCP is closed":               {only(1), hangUp, "partial", "10.0.0.1:7000", ""},
		"TCP is closed, no records":   {only(0), hangUp, "nothing", "", "truncated"},
		"TCP is truncated too":        {only(0), only(1), "partial", "10.0.0.1:7000", ""},
		"cut within a record":         {cut(true), whole, "complete", both, ""},
		"cut without the flag for it": {cut(false), whole, "nothing", "", "overflow"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newServer(t)
			s.set("mesh.example.", "A", ips(2)...)
			byNetwork := map[string]sender{udp: c.udp, tcp: c.tcp}
			s.edit(func() { s.send = func(w dns.ResponseWriter, m *dns.Msg) { byNetwork[w.LocalAddr().Network()](w, m) } })
			cfg := testConfig(s)
			cfg.Type = typeA
			wantResult(t, mustNew(t, cfg), c.kind, c.addrs, c.err)
		})
	}
}

func TestATruncatedResponseOverTCPIsNotRequestedAgain(t *testing.T) {
	s := newServer(t)
	s.set("mesh.example.", "A", "10.0.0.1")
	s.edit(func() {
		s.send = func(w dns.ResponseWriter, m *dns.Msg) {
			m.Truncated = true
			_ = w.WriteMsg(m)
		}
	})
	cfg := testConfig(s)
	cfg.Type = typeA
	cfg.Transport = tcp

	wantResult(t, mustNew(t, cfg), "partial", "10.0.0.1:7000", "")

	if s.questions() != "tcp mesh.example. A" {
		t.Errorf("want one query, got\n%s", s.questions())
	}
}

func TestSeventyAddressesNeedNoTCP(t *testing.T) {
	s := newServer(t)
	s.set("mesh.example.", "A", ips(70)...)
	s.setTCPDown(true)
	wantAll := func(how string) {
		t.Helper()
		if kind, addrs, err := queryOnce(t, mustNew(t, testConfig(s))); kind != "complete" || len(addrs) != 70 {
			t.Errorf("%s: have %s of %d (%v)", how, kind, len(addrs), err)
		}
	}
	wantAll("with EDNS")

	s.edit(func() {
		s.oldUDP = true
		s.send = func(w dns.ResponseWriter, m *dns.Msg) {
			m.Compress = true
			_ = w.WriteMsg(m)
		}
	})
	wantAll("from an old server that ignores the limit of 512 bytes")
}

func TestRecordsBehindAnAliasExpireWithIt(t *testing.T) {
	s := newServer(t)
	s.set("mesh.example.", "CNAME", "real.example.")
	s.set("real.example.", "A", "10.0.0.1")
	s.edit(func() {
		s.aliases = true
		s.ttl = 5
		s.send = func(w dns.ResponseWriter, m *dns.Msg) {
			s.ttl = 60 // for the next response
			_ = w.WriteMsg(m)
		}
	})
	cfg := testConfig(s)
	cfg.Type = typeA

	if ttl := mustNew(t, cfg).queryAll(t.Context()).TTL; ttl != 5*time.Second {
		t.Errorf("the TTL is %v, want the 5s of the alias", ttl)
	}
}
