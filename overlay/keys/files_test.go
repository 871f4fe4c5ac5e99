package keys

import (
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"strings"
	"testing"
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
