package http

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/netip"
	"os"
	"path/filepath"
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

// server is a web server whose responses the test sets.
type server struct {
	*httptest.Server

	mu       sync.Mutex // guards the rest
	handler  http.HandlerFunc
	requests []*http.Request
}

func newServer(t *testing.T, start func(*httptest.Server)) *server {
	t.Helper()
	w := &server{handler: targetsOf("10.0.0.1:7000")}
	w.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(res http.ResponseWriter, req *http.Request) {
		w.mu.Lock()
		w.requests = append(w.requests, req)
		handler := w.handler
		w.mu.Unlock()
		handler(res, req)
	}))
	start(w.Server)
	t.Cleanup(w.Close)
	return w
}

func (w *server) respond(h http.HandlerFunc) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.handler = h
}

func (w *server) last() *http.Request {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.requests[len(w.requests)-1]
}

func plain(s *httptest.Server) { s.Start() }

func sd(addrs ...string) string {
	if len(addrs) == 0 {
		return "[]"
	}
	return fmt.Sprintf(`[{"targets": [%s], "labels": {"zone": "a"}}]`, `"`+strings.Join(addrs, `","`)+`"`)
}

func targetsOf(addrs ...string) http.HandlerFunc { return body("application/json", sd(addrs...)) }

func body(contentType, text string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", contentType)
		_, _ = w.Write([]byte(text)) // the client can have closed the connection
	}
}

func status(code int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no", code) }
}

func newHTTP(t *testing.T, url string, edit func(*Config)) *HTTP {
	t.Helper()
	cfg := Default()
	cfg.URL, cfg.Refresh, cfg.Timeout = url, time.Second, time.Minute
	if edit != nil {
		edit(&cfg)
	}
	h, err := New(cfg, func(context.Context, string) ([]netip.Addr, error) { return nil, errors.New("no such host") })
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func TestContract(t *testing.T) {
	discoverytest.Run(t, func(t *testing.T) discoverytest.Harness {
		w := newServer(t, plain)
		h := newHTTP(t, w.URL+"/peers", func(c *Config) { c.Refresh = 50 * time.Millisecond })
		var valid http.HandlerFunc
		set := func(addrs ...string) { valid = targetsOf(addrs...); w.respond(valid) }
		failing := []http.HandlerFunc{
			status(http.StatusForbidden), status(http.StatusNotFound), status(http.StatusBadGateway),
			body("text/html", "<html>Sign in"), body("application/json", `[{"targets":["10.1.2.1:7000"`),
			body("application/json", "null"), body("application/json", `{"error":"later"}`),
			func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
			func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) },
			func(w http.ResponseWriter, req *http.Request) { http.Redirect(w, req, "/login", http.StatusFound) },
			targetsOf("unknown.example:1"),
		}
		return discoverytest.Harness{
			Strategy: h, Refresh: h.Refresh, Set: set, BreakWays: len(failing), Open: discoverytest.OpenFiles,
			Break: func(way int) { w.respond(failing[way]) },
			Mend:  func() { w.respond(valid) },
		}
	})
}

// stallingListener can leave connections without a response, even to the TLS handshake.
type stallingListener struct {
	net.Listener

	asked atomic.Pointer[func()] // nil: the server gets the connections
}

func (l *stallingListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		asked := l.asked.Load()
		if err != nil || asked == nil {
			return conn, err
		}
		(*asked)()
		go func() {
			defer conn.Close()
			io.Copy(io.Discard, conn)
		}()
	}
}

func (l *stallingListener) hang(asked func()) (mend func()) {
	l.asked.Store(&asked)
	return func() { l.asked.Store(nil) }
}

// The server has no ETag, and an earlier list returns with its earlier date, like a file from a backup.
func TestContractWithASecuredFileServer(t *testing.T) {
	discoverytest.Run(t, func(t *testing.T) discoverytest.Harness {
		l := &stallingListener{}
		w := newServer(t, func(s *httptest.Server) {
			l.Listener = s.Listener
			s.Listener = l
			s.StartTLS()
		})
		ca := filepath.Join(t.TempDir(), "ca")
		os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: w.Certificate().Raw}), 0o600)
		token := filepath.Join(t.TempDir(), "token")
		writeToken := func() { os.WriteFile(token, []byte("sesame\n"), 0o600) }
		writeToken()
		h := newHTTP(t, w.URL+"?key=sesame", func(c *Config) {
			c.Refresh = 50 * time.Millisecond
			c.CAFile = ca
			c.TokenFile = token
		})
		return discoverytest.Harness{
			Strategy: h, Withdraws: true, Open: discoverytest.OpenFiles, Secrets: []string{"sesame"},
			Hang: l.hang, SetTimeout: func(d time.Duration) { h.cfg.Timeout = d },
			Set: func(addrs ...string) {
				w.respond(func(res http.ResponseWriter, req *http.Request) {
					http.ServeContent(res, req, "list.json", time.Unix(int64(len(addrs)), 0), strings.NewReader(sd(addrs...)))
				})
			},
			Disable: []discoverytest.Fault{func() func() {
				os.Remove(token)
				return writeToken
			}},
			Vacate: []discoverytest.Fault{func() func() {
				w.respond(status(http.StatusNotFound))
				return func() {}
			}},
		}
	})
}

func TestASecretThatTheServerRepeatsReachesNoError(t *testing.T) {
	w := newServer(t, plain)
	h := newHTTP(t, w.URL+"?key=Sesame%21query", func(c *Config) { c.Headers = map[string]string{"X-Key": "$Sesame-key"} })
	for _, echo := range []string{"Sesame!query", "Sesame%21query", "$Sesame-key"} {
		w.respond(body("text/plain", echo))
		if _, err := query(t, h); err == nil || strings.Contains(err.Error(), "esame") {
			t.Errorf("got %v, want an error without the secret", err)
		}
	}
}

func TestOnlyTheUnknownHostOfTheURLMeansAnEmptyList(t *testing.T) {
	h := newHTTP(t, "http://registry.example", nil)
	for op, want := range map[string]bool{"dial": true, "proxyconnect": false} {
		err := h.requestError(&net.OpError{Op: op, Err: &net.DNSError{IsNotFound: true}})
		if discovery.MeansEmpty(err) != want {
			t.Errorf("%s: MeansEmpty is %t, want %t", op, !want, want)
		}
	}
}

func query(t *testing.T, h *HTTP) (string, error) {
	t.Helper()
	r := h.query(t.Context())
	if r.Seen == nil {
		return "", r.Err
	}
	var addrs []string
	for _, c := range r.Seen.(discovery.Complete).Candidates {
		addrs = append(addrs, c.Addrs...)
	}
	return strings.Join(addrs, " "), r.Err
}

func TestAnUnchangedListIsNotTransferredAgain(t *testing.T) {
	w := newServer(t, plain)
	bodies := 0
	w.respond(func(res http.ResponseWriter, req *http.Request) {
		if req.Header.Get("If-None-Match") == `"1"` {
			res.WriteHeader(http.StatusNotModified)
			return
		}
		bodies++
		res.Header().Set("ETag", `"1"`)
		targetsOf("10.0.0.1:7000")(res, req)
	})
	h := newHTTP(t, w.URL, nil)
	for range 3 {
		if got, err := query(t, h); got != "10.0.0.1:7000" || err != nil {
			t.Errorf("got %q, %v", got, err)
		}
	}
	if bodies != 1 {
		t.Errorf("%d responses with a body, want 1", bodies)
	}
}

// Otherwise the server would confirm the invalid list with status 304.
func TestTheETagOfAnInvalidResponseIsNotUsed(t *testing.T) {
	w := newServer(t, plain)
	h := newHTTP(t, w.URL, nil)
	w.respond(func(res http.ResponseWriter, req *http.Request) {
		res.Header().Set("ETag", `"bad"`)
		body("application/json", "[{")(res, req)
	})
	for range 2 {
		if _, err := query(t, h); err == nil || w.last().Header.Get("If-None-Match") != "" {
			t.Errorf("got %v, asked with %q", err, w.last().Header.Get("If-None-Match"))
		}
	}
	w.respond(status(http.StatusNotModified)) // although the request had no ETag
	if got, err := query(t, h); err == nil {
		t.Errorf("status 304 for the first request returned %q", got)
	}
}

func TestErrorsHaveAClassAndContainNoSecret(t *testing.T) {
	w := newServer(t, plain)
	for want, answer := range map[discovery.Class]http.HandlerFunc{
		discovery.Auth:          status(http.StatusUnauthorized),
		discovery.NotFound:      status(http.StatusGone),
		discovery.Throttled:     status(http.StatusTooManyRequests),
		discovery.Unavailable:   status(http.StatusInternalServerError),
		discovery.Misconfigured: body("text/html", "<html>"),
		discovery.Timeout:       func(_ http.ResponseWriter, req *http.Request) { <-req.Context().Done() },
	} {
		w.respond(answer)
		h := newHTTP(t, w.URL+"/p?key=sesame", func(c *Config) {
			c.Headers = map[string]string{"X-Key": "sesame"}
			if want == discovery.Timeout { // only this server never responds
				c.Timeout = 200 * time.Millisecond // always expires
			}
		})
		_, err := query(t, h)
		if discovery.ClassOf(err) != want || strings.Contains(err.Error(), "sesame") || !strings.Contains(err.Error(), w.URL+"/p") {
			t.Errorf("%v (%v), want %v, the URL and no secret", err, discovery.ClassOf(err), want)
		}
		if d := fmt.Sprint(h.Describe()); strings.Contains(d, "sesame") {
			t.Errorf("the description contains a secret: %s", d)
		}
	}
}

func TestRetryAfterDelaysTheNextRequest(t *testing.T) {
	w := newServer(t, plain)
	h := newHTTP(t, w.URL, nil)
	for value, want := range map[string]time.Duration{"120": 2 * time.Minute, "": 0, "soon": 0, "-1": 0, "Sat, 21 Nov 1998 10:00:00 GMT": 0} {
		w.respond(func(res http.ResponseWriter, _ *http.Request) {
			res.Header().Set("Retry-After", value)
			res.WriteHeader(http.StatusServiceUnavailable)
		})
		if got := h.query(t.Context()).Pause; got != want {
			t.Errorf("Retry-After: %s gives a pause of %v, want %v", value, got, want)
		}
	}
}

func TestCredentialsAreReadAgainAndSentOnlyToTheConfiguredServer(t *testing.T) {
	other := newServer(t, plain)
	w := newServer(t, plain)
	file := filepath.Join(t.TempDir(), "token")
	write(t, file, "first\n")
	h := newHTTP(t, w.URL, func(c *Config) { c.TokenFile, c.Headers = file, map[string]string{"X-Scope": "shop"} })
	for _, token := range []string{"first", "second"} {
		write(t, file, "\ufeff"+token+"\r\n") // with a byte order mark, like Windows editors write it
		if _, err := query(t, h); err != nil {
			t.Fatal(err)
		}
		if got := w.last().Header; got.Get("Authorization") != "Bearer "+token || got.Get("X-Scope") != "shop" {
			t.Errorf("sent %v", got)
		}
	}
	w.respond(func(res http.ResponseWriter, req *http.Request) {
		http.Redirect(res, req, other.URL, http.StatusFound)
	})
	if got, err := query(t, h); err == nil || !strings.Contains(err.Error(), other.URL) || discovery.ClassOf(err) != discovery.Misconfigured {
		t.Errorf("redirected to another server: %q, %v", got, err)
	}
	if len(other.requests) != 0 {
		t.Errorf("the other server got a request with %v", other.last().Header)
	}
	w.respond(func(res http.ResponseWriter, req *http.Request) {
		if req.URL.Path == "/" {
			http.Redirect(res, req, "/v2", http.StatusMovedPermanently)
			return
		}
		targetsOf("10.0.0.2:7000")(res, req)
	})
	if got, err := query(t, h); got != "10.0.0.2:7000" || err != nil || w.last().Header.Get("Authorization") == "" {
		t.Errorf("redirected on the same server: %q, %v", got, err)
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	before := len(w.requests)
	if _, err := query(t, h); discovery.ClassOf(err) != discovery.NotFound || len(w.requests) != before {
		t.Errorf("without a token file: %v, %d requests", err, len(w.requests)-before)
	}
}

func TestBasicAuthentication(t *testing.T) {
	w := newServer(t, plain)
	file := filepath.Join(t.TempDir(), "password")
	write(t, file, "sesame\n")
	if _, err := query(t, newHTTP(t, w.URL, func(c *Config) { c.Username, c.PasswordFile = "ali", file })); err != nil {
		t.Fatal(err)
	}
	if user, password, _ := w.last().BasicAuth(); user != "ali" || password != "sesame" {
		t.Errorf("sent %s, %s", user, password)
	}
}

func TestTheCertificateOfTheServerIsVerified(t *testing.T) {
	w := newServer(t, func(s *httptest.Server) { s.StartTLS() })
	w.Config.ErrorLog = nil
	if got, err := query(t, newHTTP(t, w.URL, nil)); err == nil {
		t.Errorf("no error for an unknown certificate authority: %q", got)
	}
	ca := filepath.Join(t.TempDir(), "ca.pem")
	write(t, ca, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: w.Certificate().Raw})))
	if got, err := query(t, newHTTP(t, w.URL, func(c *Config) { c.CAFile = ca })); got != "10.0.0.1:7000" || err != nil {
		t.Errorf("with the right authority: %q, %v", got, err)
	}
	if got, err := query(t, newHTTP(t, w.URL, func(c *Config) { c.CAFile, c.ServerName = ca, "other.example" })); err == nil || !strings.Contains(err.Error(), "other.example") {
		t.Errorf("with another name: %q, %v", got, err)
	}
	write(t, ca, "nothing")
	if _, err := query(t, newHTTP(t, w.URL, func(c *Config) { c.CAFile = ca })); discovery.ClassOf(err) != discovery.Misconfigured {
		t.Errorf("with an invalid ca_file: %v", err)
	}
}

func TestTheClientCertificateIsSent(t *testing.T) {
	w := newServer(t, func(s *httptest.Server) { s.StartTLS() })
	dir := t.TempDir()
	ca, cert, key := filepath.Join(dir, "ca.pem"), filepath.Join(dir, "crt.pem"), filepath.Join(dir, "key.pem")
	write(t, ca, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: w.Certificate().Raw})))
	writeCertificate(t, cert, key)
	w.TLS.ClientAuth = 1 // tls.RequestClientCert
	if _, err := query(t, newHTTP(t, w.URL, func(c *Config) { c.CAFile, c.CertificateFile, c.KeyFile = ca, cert, key })); err != nil {
		t.Fatal(err)
	}
	if certs := w.last().TLS.PeerCertificates; len(certs) != 1 {
		t.Errorf("sent %d certificates", len(certs))
	}
}

func TestTheFormatFollowsTheContentType(t *testing.T) {
	w := newServer(t, plain)
	for _, tt := range []struct{ contentType, body, format, want string }{
		{"application/json; charset=utf-8", sd("10.0.0.1"), "auto", "10.0.0.1:7827"},
		{"application/vnd.shop+json", sd("10.0.0.1:1"), "auto", "10.0.0.1:1"},
		{"application/yaml", "- targets: [10.0.0.1:1]", "auto", "10.0.0.1:1"},
		{"text/plain", "10.0.0.1\n10.0.0.2", "auto", "10.0.0.1:7827 10.0.0.2:7827"},
		{"text/html", sd("10.0.0.1:1"), "json", "10.0.0.1:1"},
		{"", "", "auto", ""},
		{"text/html", "10.0.0.1", "auto", ""},
	} {
		w.respond(body(tt.contentType, tt.body))
		got, err := query(t, newHTTP(t, w.URL, func(c *Config) { c.Format = tt.format }))
		if got != tt.want || (err == nil) != (tt.want != "") {
			t.Errorf("%s %q: %q, %v; want %q", tt.contentType, tt.body, got, err, tt.want)
		}
	}
}

func TestALongResponseIsAnErrorAndTheOldListIsKept(t *testing.T) {
	w := newServer(t, plain)
	h := newHTTP(t, w.URL, nil)
	if _, err := query(t, h); err != nil {
		t.Fatal(err)
	}
	w.respond(body("text/plain", strings.Repeat("#", bytesMax+1)))
	if _, err := query(t, h); err == nil || !strings.Contains(err.Error(), "longer than 4194304 bytes") {
		t.Errorf("got %v", err)
	}
	if len(h.entries) != 1 {
		t.Errorf("%d entries, want the old one", len(h.entries))
	}
}

func TestErrorsInTheConfigurationNameTheKey(t *testing.T) {
	for want, edit := range map[string]func(*Config){
		"url: required": func(c *Config) { c.URL = "" },
		"url: must begin with http:// or https:// and contain a host":                           func(c *Config) { c.URL = "ftp://x/" },
		"url: must not contain a user or a password; use username and password_file":            func(c *Config) { c.URL = "http://ali:sesame@x/" },
		"username and password_file":                                                            func(c *Config) { c.Username = "ali" },
		"token_file and username":                                                               func(c *Config) { c.Username, c.PasswordFile, c.TokenFile = "a", "b", "c" },
		"certificate_file and key_file":                                                         func(c *Config) { c.KeyFile = "k" },
		`headers: "a b" is not a valid header name, or its value contains control characters`:   func(c *Config) { c.Headers = map[string]string{"a b": "c"} },
		`headers: "a" is not a valid header name, or its value contains control characters`:     func(c *Config) { c.Headers = map[string]string{"a": "b\r\nc: d"} },
		"headers: authorization cannot be set here; use token_file or username for credentials": func(c *Config) { c.Headers = map[string]string{"authorization": "b"} },
		"headers: must have at most 32 entries, not 33":                                         func(c *Config) { c.Headers = many(33) },
	} {
		cfg := Default()
		cfg.URL = "https://x/peers"
		if err := cfg.Validate(); err != nil {
			t.Fatal(err)
		}
		edit(&cfg)
		if err := cfg.Validate(); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "sesame") {
			t.Errorf("got %v, want it to contain %q", err, want)
		}
	}
}

func many(n int) map[string]string {
	m := map[string]string{}
	for i := range n {
		m[fmt.Sprintf("x-%d", i)] = "v"
	}
	return m
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// writeCertificate creates a self-signed certificate.
func writeCertificate(t *testing.T, certFile, keyFile string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	write(t, certFile, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})))
	write(t, keyFile, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})))
}

func TestCallsBackOffFromTheServer(t *testing.T) {
	cfg := Default()
	cfg.URL = "http://127.0.0.1/peers"
	if source, err := cfg.Source(discovery.Sidecar{}); err != nil || !source.Costly {
		t.Errorf("costly: %t, error: %v", source.Costly, err)
	}
}

func TestASlowLookupExtendsOnlyTheNextRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &HTTP{cfg: Default()}
		var before time.Duration
		for _, lookup := range []time.Duration{6 * time.Second, 0, 0} {
			ctx, cancel := h.withTimeout(t.Context())
			if end, _ := ctx.Deadline(); time.Until(end) != h.cfg.Timeout+before {
				t.Errorf("after a lookup of %v, a request has %v", before, time.Until(end))
			}
			trace := httptrace.ContextClientTrace(ctx)
			trace.DNSStart(httptrace.DNSStartInfo{})
			<-time.After(lookup)
			trace.DNSDone(httptrace.DNSDoneInfo{})
			cancel()
			before = lookup
		}
	})
}
