package compat

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// request sends a request to a TCP address or a unix socket. The outcome has the status as its code.
func request(t *testing.T, network, address, method, path, body string) outcome {
	t.Helper()
	client := http.Client{Timeout: patience, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, address)
		},
	}}
	r := must(http.NewRequestWithContext(t.Context(), method, "http://localhost"+path, strings.NewReader(body)))(t)
	r.Header.Set("Content-Type", "application/json")
	response, err := client.Do(r)
	check(t, err)
	defer response.Body.Close()
	return outcome{code: response.StatusCode, stdout: string(must(io.ReadAll(response.Body))(t))}
}

func (s *sidecar) get(t *testing.T, path string) outcome {
	t.Helper()
	return request(t, "tcp", s.http, http.MethodGet, path, "")
}

func (s *sidecar) post(t *testing.T, route, body string) outcome {
	t.Helper()
	socket := s.socket()
	if strings.Contains(route, "AdminService") {
		socket = filepath.Join(s.dir, "admin.sock")
	}
	return request(t, "unix", socket, http.MethodPost, route, body)
}

func TestRoutesAreKept(t *testing.T) {
	begin(t)
	was, now := old.start(t, "a", nil), current.start(t, "a", nil)
	// A counter appears with its first event. A busy sidecar can update its own member by chance, so both do it here.
	for _, s := range []*sidecar{was, now} {
		awaitCounter := func(name string) {
			eventually(t, func() error {
				return contains(s.post(t, "/starling.v1.MembershipService/GetStatus", "{}").stdout, `"`+name+`"`)
			})
		}
		// An earlier handler would be part of the member's first change, which is no update.
		awaitCounter("member_changes.up")
		s.background(t, "handle", "echo", "--", "cat")
		s.do(t, "await 1 --serving echo --timeout 1m")
		awaitCounter("member_changes.updated")
	}
	for _, path := range []string{"/livez", "/startupz", "/readyz", "/metrics"} {
		eventually(t, func() error { return contains(fmt.Sprint(path, " ", now.get(t, path).code), " 200") })
	}
	// A route that exists rejects an incomplete body, and does nothing else.
	missing := func(route string) bool {
		code := now.post(t, route, "{").code
		return code == http.StatusNotFound || code == http.StatusNotImplemented
	}
	if !missing("/starling.v1.RpcService/Absent") || !missing("/starling.v1.AdminService/Absent") {
		t.Fatal("this test does not recognize a missing route")
	}
	for route := range readProtobuf(t, filepath.Join(old.tree, "rpc")).Offers {
		// Session needs HTTP/2. The client libraries of the release use it in another test.
		if strings.HasPrefix(route, "/") && !strings.HasSuffix(route, "/Session") && missing(route) {
			t.Errorf("the route %s is missing", route)
		}
	}
	for _, r := range []struct {
		route, body string
		status      int
	}{
		{"MembershipService/ListMembers", `{}`, 200},
		{"MembershipService/GetStatus", `{}`, 200},
		{"MembershipService/GetOwner", `{"key": {"key": "k"}}`, 200},
		{"RpcService/Multicall", `{"method": "starling.ping"}`, 200},
		{"RpcService/Call", `{"node": "a", "method": "absent"}`, 200},
		{"RpcService/Call", `{"node": "absent", "method": "m"}`, 404},
		{"RpcService/Call", `{}`, 400},
		{"StateService/AddToEntry", `{"bucket": "visits", "key": "k"}`, 200},
		{"StateService/ListEntries", `{"bucket": "visits"}`, 200},
		{"StateService/ListBuckets", `{}`, 200},
		{"AdminService/Drain", `{}`, 200},
	} {
		eventually(t, func() error {
			want := was.post(t, "/starling.v1."+r.route, r.body)
			if want.code != r.status {
				t.Errorf("%s %s: the release has the status %d, want %d: %s", r.route, r.body, want.code, r.status, want.stdout)
			}
			if err := kept(readOutcome(want), readOutcome(now.post(t, "/starling.v1."+r.route, r.body)), 2); err != nil {
				return fmt.Errorf("%s %s: %w", r.route, r.body, err)
			}
			return nil
		})
	}
}

func TestMetricsAreKept(t *testing.T) {
	begin(t)
	// The reference is generated from the code, and also has the metrics that need certificates or a failure.
	compare(t, 150, func(t *testing.T, v version) surface {
		return withoutPastEvents(readMetricsReference(t, v.read(t, "docs/reference/metrics.md")))
	})

	var both []*sidecar
	for _, v := range []version{old, current} {
		source := settings{"kind": "file", "path": write(t, t.TempDir(), "contacts", ""), "complete": false}
		s := v.start(t, "a", settings{"discovery": settings{"sources": []settings{source}}})
		s.background(t, "handle", "echo", "--", "cat")
		s.do(t, "await 1 --serving echo --timeout 1m")
		s.do(t, "multicall echo hi --timeout 1m")
		s.do(t, "state put flags@shop mode on")
		both = append(both, s)
	}
	eventually(t, func() error {
		was := withoutPastEvents(readMetrics(t, both[0].get(t, "/metrics").stdout))
		return kept(was, readMetrics(t, both[1].get(t, "/metrics").stdout), 100)
	})
}

// withoutPastEvents removes the series that count only next to sidecars which are no longer supported. Delete it after
// the next release.
func withoutPastEvents(s surface) surface {
	past := regexp.MustCompile(`^starling_repeat_replaced_total\{reason="?(older_sidecars|too_many)"?\}$`)
	maps.DeleteFunc(s.Offers, func(name, _ string) bool { return past.MatchString(name) })
	return s
}

var (
	metricType  = regexp.MustCompile(`(?m)^# TYPE (starling_\w+) (\w+)`)
	metricLine  = regexp.MustCompile(`(?m)^(starling_\w+)\{(.*)\}`)
	metricLabel = regexp.MustCompile(`(\w+)="([^"]*)"`)
	// documented matches a type, a label with free values, a label with a table of values, or a row of that table.
	documented = regexp.MustCompile("(?m)Type: (\\w+)\\.|^Label `(\\w+)`|^\\| `(\\w+)` \\| meaning|^\\| `([^`]+)` \\|")
)

func readMetrics(_ *testing.T, text string) surface {
	s := newSurface()
	for _, m := range metricType.FindAllStringSubmatch(text, -1) {
		s.Offers[m[1]] = m[2]
	}
	for _, m := range metricLine.FindAllStringSubmatch(text, -1) {
		for _, label := range metricLabel.FindAllStringSubmatch(m[2], -1) {
			if label[1] == "version" {
				label[0] = label[1]
			}
			s.Offers[m[1]+"{"+label[0]+"}"] = "label"
		}
	}
	return s
}

func readMetricsReference(_ *testing.T, text string) surface {
	s := newSurface()
	for _, section := range strings.Split(text, "\n### `")[1:] {
		name, _, _ := strings.Cut(section, "`")
		label := ""
		for _, m := range documented.FindAllStringSubmatch(section, -1) {
			switch {
			case m[1] != "":
				s.Offers[name] = m[1]
			case m[4] != "":
				s.Offers[name+"{"+label+"="+m[4]+"}"] = "label"
			default:
				label = m[2] + m[3]
				s.Offers[name+"{"+label+"}"] = "label"
			}
		}
	}
	return s
}

func TestBreaksOfMetricsAreFound(t *testing.T) {
	tryPlants(t, "# TYPE starling_calls counter\nstarling_calls{verdict=\"replied\"} 1\n", by(readMetrics), []plant{
		{"starling_calls", "starling_requests", "starling_calls is missing"},
		{"counter", "gauge", "starling_calls changed"},
		{"verdict", "result", `{verdict="replied"} is missing`},
		{"} 1", `,zone="a"} 2`, ""},
	})
	tryPlants(t, "\n### `starling_calls`\nType: counter.\n| `verdict` | meaning |\n| `replied` | ok |\n", by(readMetricsReference), []plant{
		{"counter", "gauge", "starling_calls changed"},
		{"verdict", "result", "{verdict} is missing"},
		{"replied", "done", "{verdict=replied} is missing"},
		{"ok |\n", "ok |\n| `late` | no |\n", ""},
	})
}
