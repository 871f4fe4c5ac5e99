package kubernetes

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apimachinery/pkg/runtime"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/rest"
)

func writeFile(t *testing.T, dir, name, text string) string {
	t.Helper()
	file := filepath.Join(dir, name)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// secureServer returns a server for TLS, and a directory with its ca.crt and the token "old".
func secureServer(t *testing.T, h http.HandlerFunc) (s *httptest.Server, dir string) {
	t.Helper()
	s = httptest.NewTLSServer(h)
	t.Cleanup(s.Close)
	dir = t.TempDir()
	writeFile(t, dir, "ca.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})))
	writeFile(t, dir, "token", "old")
	return s, dir
}

func mustConnect(t *testing.T, c Config, resource string) (*api, *rest.RESTClient) {
	t.Helper()
	a, err := connect(&c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.close)
	client, err := a.client(resources[resource])
	if err != nil {
		t.Fatal(err)
	}
	return a, client
}

func TestARejectedTokenOfTheServiceAccountIsReadAgain(t *testing.T) {
	s, dir := secureServer(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer new" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	})
	host, port, _ := net.SplitHostPort(s.Listener.Addr().String())
	c := configOf(t, "service_account: '"+dir+"'")
	for _, missing := range []string{"KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT", "STARLING_TEST_NONE"} {
		t.Setenv("KUBERNETES_SERVICE_HOST", host)
		t.Setenv("KUBERNETES_SERVICE_PORT", port)
		t.Setenv(missing, "")
		if _, err := connect(&c); (err == nil) != (missing == "STARLING_TEST_NONE") {
			t.Errorf("without %s: %v", missing, err)
		}
	}
	_, client := mustConnect(t, c, Pods)
	// The token counts as rejected only if it was read before the request began, so that takes two.
	for range 2 {
		if client.Get().Do(t.Context()).Error() == nil {
			t.Fatal("the server accepts the old token")
		}
	}

	writeFile(t, dir, "token", "new")

	_ = client.Get().Do(t.Context())
	if err := client.Get().Do(t.Context()).Error(); err != nil {
		t.Errorf("the new token is not used: %v", err)
	}
	k := mustNew(t, c, nil)
	_, _, err := k.Review(t.Context())
	wantText(t, err, "namespaces: required")
	wantText(t, k.Run(t.Context(), nil), "namespaces: required")
}

func TestRequestsUseTheFilesNextToTheKubeconfigAndNameTheSidecar(t *testing.T) {
	requests := make(chan *http.Request, 1)
	s, dir := secureServer(t, func(_ http.ResponseWriter, r *http.Request) { requests <- r })
	text, err := os.ReadFile(writeKubeconfig(t, "server: "+s.URL+", certificate-authority: ca.crt", "tokenFile: token"))
	if err != nil {
		t.Fatal(err)
	}
	c := configOf(t, "qps: 7, kubeconfig: '"+writeFile(t, dir, "kubeconfig", string(text))+"'")

	for resource, path := range map[string]string{Pods: "/api/v1/", EndpointSlices: "/apis/discovery.k8s.io/v1/"} {
		a, client := mustConnect(t, c, resource)
		request := client.Get().Namespace(apiNamespace(allNamespaces)).Resource(resource)
		if err := request.Do(t.Context()).Error(); err != nil {
			t.Fatal(err)
		}

		r := <-requests
		got := strings.Join([]string{r.URL.Path, r.UserAgent(), r.Header.Get("Authorization"), r.Header.Get("Accept")}, " ")
		want := path + resource + " starling Bearer old " + runtime.ContentTypeProtobuf + ",application/json"
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		if qps := client.GetRateLimiter().QPS(); qps != 7 || a.config.WarningHandler != (rest.NoWarnings{}) {
			t.Errorf("%v requests per second, and warnings go to %v", qps, a.config.WarningHandler)
		}
	}
}

func TestAHandshakeAndTheHeaderOfAResponseHaveTimeouts(t *testing.T) {
	a, _ := mustConnect(t, sourceFor(t, "server: https://localhost:1").cfg, Pods)
	next := a.http.Transport
	for wrapper, ok := next.(utilnet.RoundTripperWrapper); ok; wrapper, ok = next.(utilnet.RoundTripperWrapper) {
		next = wrapper.WrappedRoundTripper()
	}

	got := next.(*http.Transport)

	if got.TLSHandshakeTimeout != connectTimeout || got.ResponseHeaderTimeout != requestTimeout {
		t.Errorf("the timeouts are %v and %v", got.TLSHandshakeTimeout, got.ResponseHeaderTimeout)
	}
}

func TestClosingTheClientEndsItsOpenResponses(t *testing.T) {
	s := newServer(t)
	a, client := mustConnect(t, s.config(Pods), Pods)
	request := client.Get().Resource(Pods).Param("watch", "true").Param("allowWatchBookmarks", "true")
	if _, err := request.Stream(t.Context()); err != nil {
		t.Fatal(err)
	}

	a.close()

	waitUntil(t, "the end of the watch", func() bool { return s.watches() == 0 })
}

func TestTheTransportIsReplacedOnlyForOtherCertificatesInTheCAFile(t *testing.T) {
	_, dir := secureServer(t, nil)
	file := filepath.Join(dir, "ca.crt")
	built := 0
	follow := func(c rest.TLSClientConfig) http.RoundTripper {
		return followAuthority(&rest.Config{TLSClientConfig: c}, &tls.Config{}, func(*tls.Config) *http.Transport {
			built++
			return &http.Transport{}
		})
	}
	for _, c := range []rest.TLSClientConfig{{}, {CAFile: file, CAData: []byte("wins over the file")}} {
		if _, isFixed := follow(c).(*http.Transport); !isFixed {
			t.Errorf("%v: the transport follows a file", c)
		}
	}
	following := follow(rest.TLSClientConfig{CAFile: file}).(*authorityTransport)
	built = 0

	following.reload()
	following.reload()
	writeFile(t, dir, "ca.crt", "half a certificate")
	following.reload()

	if built != 1 {
		t.Errorf("%d new transports, want one", built)
	}
}

// roundTrip is a server in virtual time.
type roundTrip func(*http.Request) (*http.Response, error)

func (f roundTrip) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestARequestThatWaitsForALoginCanBeGivenUpAndItsLateResponseIsClosed(t *testing.T) {
	for _, lateErr := range []error{nil, io.EOF} {
		synctest.Test(t, func(t *testing.T) {
			body, stream := io.Pipe()
			login := loginTransport{hasPlugin: true, route: routeOf(&rest.Config{}), running: make(chan struct{}, 1)}
			login.next = roundTrip(func(*http.Request) (*http.Response, error) {
				time.Sleep(time.Hour)
				if lateErr != nil {
					return nil, lateErr
				}
				return &http.Response{Body: body}, nil
			})
			var reported error
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			ctx = whenOverdue(ctx, time.Second, func(err error) { reported = err })

			request := httptest.NewRequestWithContext(ctx, http.MethodGet, "https://localhost", nil)

			_, err := login.RoundTrip(request) //nolint:bodyclose // it returns no response

			wantText(t, err, "deadline exceeded")
			wantText(t, reported, "the kubeconfig's credential plugin or the API server")
			login.hasPlugin = false
			wantText(t, login.timeoutError(request, time.Second), "no response from the API server")
			time.Sleep(2 * time.Hour)
			if lateErr == nil {
				if _, err := stream.Write([]byte("event")); !errors.Is(err, io.ErrClosedPipe) {
					t.Errorf("the response is still open: %v", err)
				}
			}
		})
	}
}
