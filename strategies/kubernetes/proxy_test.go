package kubernetes

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/discovery"
)

// newProxy returns the address of a proxy that refuses each tunnel, or never responds if its server is silent.test.
func newProxy(t *testing.T) string {
	t.Helper()
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.Host, "silent.test") {
			<-r.Context().Done()
		}
		w.WriteHeader(http.StatusForbidden)
	}))
	t.Cleanup(proxy.Close)
	return proxy.Listener.Addr().String()
}

// sourceFor returns a source with these settings for the cluster in its kubeconfig.
func sourceFor(t *testing.T, cluster string) *Kubernetes {
	t.Helper()
	c := Default()
	c.Services = []string{"cart"}
	c.Kubeconfig = writeKubeconfig(t, cluster, "token: sesame")
	return mustNew(t, c, nil)
}

func TestAnErrorNamesTheProxyFromTheEnvironmentWithoutItsCredentials(t *testing.T) {
	t.Parallel()
	proxy := os.Getenv("STARLING_TEST_PROXY")
	if proxy == "" { // net/http reads the variables only once, so the test needs a process of its own
		proxy = newProxy(t)
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "STARLING_TEST_PROXY="+proxy, "HTTPS_PROXY=http://alice:secret@"+proxy,
			"NO_PROXY=10.96.0.0/12,other.test")
		if out, err := child.CombinedOutput(); err != nil {
			t.Errorf("%v: %s", err, out)
		}
		return
	}
	refused, silent := sourceFor(t, "server: https://api.test"), sourceFor(t, "server: https://silent.test")
	silent.timeout = time.Millisecond

	_, watchErr := discovery.Look(t.Context(), refused)
	_, lateErr := discovery.Look(t.Context(), silent)
	_, _, reviewErr := refused.Review(t.Context())

	for _, err := range []error{watchErr, lateErr, reviewErr} {
		wantText(t, err, "through the proxy http://"+proxy+" (set by HTTPS_PROXY", ".test to NO_PROXY")
		if text := err.Error(); strings.Contains(text, "alice") || strings.Contains(text, "secret") {
			t.Errorf("the error has credentials: %s", text)
		}
	}
	a, err := connect(&refused.cfg)
	if err != nil {
		t.Fatal(err)
	}
	for _, exempt := range []string{"https://10.96.0.1", "https://other.test"} {
		if words := a.route.through(httptest.NewRequest(http.MethodGet, exempt, nil).URL); words != "" {
			t.Errorf("NO_PROXY exempts %s, but errors say%s", exempt, words)
		}
	}
}

func TestAnErrorNamesTheProxyOfTheKubeconfig(t *testing.T) {
	proxy := newProxy(t)
	k := sourceFor(t, "server: https://localhost:1, proxy-url: http://alice:secret@"+proxy)

	_, err := discovery.Look(t.Context(), k)

	wantText(t, err, "through the proxy http://"+proxy+" (proxy-url in the kubeconfig) from", "Forbidden")
}

// wantText ends the test unless an error has all parts.
func wantText(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Fatalf("got the error %v, want one with %q", err, part)
		}
	}
}
