package keys

import (
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The same authority can sign certificates for people and for other services.
func TestOnlyADNSNameIsTheNameOfANode(t *testing.T) {
	ca := newAuthority(t)
	node := fromFiles(t, ca.issue("node-1", nil), PerNode)
	for name, change := range map[string]func(c *x509.Certificate){
		"alice@example.com": func(c *x509.Certificate) { c.EmailAddresses = []string{"alice@example.com"} },
		"spiffe://x/other":  func(c *x509.Certificate) { c.URIs = []*url.URL{{Scheme: "spiffe", Host: "x", Path: "/other"}} },
		"10.0.0.1":          func(c *x509.Certificate) { c.IPAddresses = []net.IP{net.IPv4(10, 0, 0, 1)} },
	} {
		dir := ca.issue("", func(c *x509.Certificate) { c.DNSNames = nil; change(c) })
		if _, err := FromFiles(files(dir, PerNode), slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), "not a DNS name") {
			t.Errorf("%s: the files are accepted: %v", name, err)
		}
		other := fromFiles(t, dir, Shared).current().own
		if err := node.Check([]*x509.Certificate{other.Leaf}, false); err == nil {
			t.Errorf("%s: the certificate proves membership", name)
		}
	}
}

func TestASharedIdentityComparesSetsOfNames(t *testing.T) {
	ca := newAuthority(t)
	with := func(names ...string) string {
		return ca.issue("", func(c *x509.Certificate) { c.DNSNames = names })
	}
	ours := fromFiles(t, with("a", "b"), Shared)
	for _, test := range []struct {
		names []string
		ok    bool
	}{
		{[]string{"b", "a"}, true},
		{[]string{"a", "b", "a"}, true},
		{[]string{"a"}, false},
		{[]string{"a", "c"}, false},
		{[]string{"a", "b", "c"}, false},
		{[]string{"a b"}, false},
		{[]string{"a,b"}, false},
	} {
		_, _, server, client := meet(t, ours, fromFiles(t, with(test.names...), Shared))
		if ok := server == nil && client == nil; ok != test.ok {
			t.Errorf("%q: server says %v, client %v", test.names, server, client)
		}
	}
	if _, err := FromFiles(files(with(), Shared), slog.New(slog.DiscardHandler)); err == nil {
		t.Error("a certificate without a name is accepted")
	}
}

func TestOnlyRestrictedUsagesCanBeMissing(t *testing.T) {
	ca := newAuthority(t)
	for _, test := range []struct {
		usages []x509.ExtKeyUsage
		want   string
	}{
		{nil, "<nil>"},
		{[]x509.ExtKeyUsage{x509.ExtKeyUsageAny}, "<nil>"},
		{[]x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, "usage client auth"},
		{[]x509.ExtKeyUsage{x509.ExtKeyUsageCodeSigning}, "usage server auth and client auth"},
	} {
		source := fromFiles(t, ca.issue("a", func(c *x509.Certificate) { c.ExtKeyUsage = test.usages }), Shared)
		if got := fmt.Sprint(CheckUsages(source)); !strings.HasSuffix(got, test.want) {
			t.Errorf("%v: got %s, want %s", test.usages, got, test.want)
		}
	}
}

func TestACertificateThatIsNotValidYetWaitsWhileThePreviousOneIsValid(t *testing.T) {
	const hour = time.Hour
	for name, test := range map[string]struct {
		from, until time.Duration // of the first certificate; the second one is valid after three hours
		takesOver   time.Duration
	}{
		"valid throughout":     {-hour, 9 * hour, 3 * hour},
		"expires in the wait":  {-hour, 2 * hour, 2 * hour},
		"not valid yet either": {5 * hour, 9 * hour, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ca, start := newAuthority(t), time.Now()
				issue := func(from, until time.Duration) string {
					return ca.issue("node-1", func(c *x509.Certificate) {
						c.NotBefore = start.Add(from)
						c.NotAfter = start.Add(until)
					})
				}
				dir := issue(test.from, test.until)
				source := fromFiles(t, dir, PerNode)
				first := source.current().own

				if err := errors.Join(os.Rename(dir, dir+".old"), os.Rename(issue(3*hour, 99*hour), dir)); err != nil {
					t.Fatal(err)
				}
				for elapsed := hour / 2; elapsed < 4*hour; elapsed += hour {
					time.Sleep(time.Until(start.Add(elapsed)))
					isKept, want := source.current().own == first, elapsed < test.takesOver
					if refused := CheckRenewal(source); isKept != want || (refused != nil) != want {
						t.Errorf("after %v, the first certificate is in use: %t, want %t; refused: %v", elapsed, isKept, want, refused)
					}
				}
			})
		})
	}
}
