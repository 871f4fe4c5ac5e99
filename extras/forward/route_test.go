package forward

import (
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestAPathCannotLeaveTheRoute(t *testing.T) {
	root := endpoint{Subpaths: true, target: "/"}
	site := endpoint{Subpaths: true, target: "/site/"}
	want := func(e *endpoint, path, target string) {
		t.Helper()
		if got, err := e.join(path); got != target || (err != nil) != (target == "") {
			t.Errorf("%q behind %s: %q and %v, want %q", path, e.target, got, err, target)
		}
	}
	for _, path := range []string{"@host", ".host", "x", "http://host/", "/a b", "/a\r\nX: y", "?a\nb"} {
		want(&root, path, "")
		want(&site, path, "")
	}
	for _, path := range []string{
		"/..", "/a/../../b", "/.", "/%2e%2E/b", "/.%2e", "/%252e%252e/b", "/%25%32%65%25%32%65", "/..;/b", "/..%3b",
		"/..%20", "/..%00", "/%c0%ae%c0%ae", "/..%2fb", "/a%252F..%252F..", "/..%5cb", `/a\..\..`, "/..%c0%afb", "/..#",
		"/%u002e%u002e/b", "/a%0d%0aX:y", "/%252525252e%252525252e",
	} {
		want(&root, path, path)
		want(&site, path, "")
	}
	for _, path := range []string{
		"/", "/a/b/", "/a..b/.c", "/100%25.txt", "/100%", "/a%20b", "/%C3%BC", "/ü", "/caf%e9", "/a?b=../c%0a", "/a;b=c",
		"/.*", "//a//b", "/a%2Fb", `/a\b`, "/;a",
	} {
		want(&root, path, path)
		want(&site, path, "/site"+path)
	}
}

func TestEachRefusalHasTheWordsThatReleasedCallersRead(t *testing.T) {
	plain, _ := newEndpoint(Route{URL: "http://127.0.0.1/", PassHeaders: []string{"X-Tag"}})
	site, _ := newEndpoint(Route{URL: "http://127.0.0.1/site/", Subpaths: true})
	refuse := func(e *endpoint, key, value string) error {
		_, _, err := e.appendHead(nil, map[string]string{key: value}, "", 0)
		return err
	}
	_, _, tooLarge := unpack(&starlingv1.Request{Metadata: map[string]string{VerbKey: packedVerb + "9"}})
	for _, err := range []error{
		refuse(plain, VerbKey, "GET"), refuse(plain, PathKey, "/a"), refuse(plain, HeaderKey+"x-tag", "a\nb"),
		refuse(site, PathKey, "a b"), refuse(site, PathKey, "/.."), tooLarge,
	} {
		if !strings.HasPrefix(err.Error(), "the route ") {
			t.Errorf("no caller recognizes %q", err)
		}
	}
}

func TestARouteReachesOnlyThisMachine(t *testing.T) {
	defer func() { interfaceAddrs = net.InterfaceAddrs }()
	interfaceAddrs = func() (list []net.Addr, _ error) {
		for _, ip := range []string{"127.0.0.1", "fe80::1", "192.0.2.7"} {
			list = append(list, &net.IPNet{IP: net.ParseIP(ip), Mask: net.CIDRMask(120, 128)})
		}
		return list, nil
	}
	for host, want := range map[string][]string{
		"self": {"192.0.2.7"}, "192.0.2.7": {"192.0.2.7"}, "127.0.0.2": {"127.0.0.2"}, "192.0.2.8": nil, "app": nil,
	} {
		if got := addressesOf(host); !slices.Equal(got, want) {
			t.Errorf("%s has the addresses %v, want %v", host, got, want)
		}
	}
}

func TestARecoveryMustBeAMethodAndNeedsNoFurtherGroup(t *testing.T) {
	for name, isValid := range map[string]bool{"Flush.all": true, "a,b": false, "a b": false, "starling.ping": false} {
		r := Route{Method: "purge", URL: "http://127.0.0.1/", Recover: name, Timeout: time.Minute}
		var wrong []string
		r.Check(func(key, _ string) { wrong = append(wrong, key) })
		if slices.Contains(wrong, "recover") == isValid {
			t.Errorf("%q: mistakes in %v", name, wrong)
		}
		if groups := r.groups(); len(groups) != 1 || OfferOf(groups, "purge").Timeout != time.Minute {
			t.Errorf("%q: the groups are %v", name, groups)
		}
	}
}

func TestAnUnsafeRepetitionIsRefusedWithItsReason(t *testing.T) {
	for recovery, want := range map[string]string{"": "needs recover", "purge": "its own recovery", "flush": ""} {
		var got string
		r := Route{Method: "purge", URL: "http://127.0.0.1/", Recover: recovery, Repeat: true}
		r.Check(func(key, what string) { got += key + ": " + what })
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("recover %q: %q, want %q", recovery, got, want)
		}
	}
}
