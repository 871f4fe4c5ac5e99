package forward_test

import (
	"bufio"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/starlingmesh/starling/extras/forward"
	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/internal/testing/socketdir"
	"github.com/starlingmesh/starling/node"
	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/rpc/client"
)

// These tests use real sockets, because only they are reused. cmd/starling/scenarios has the tests with several nodes.

// start runs a node with one route.
func start(t *testing.T, route config.Route) (call func(metadata ...string) client.NodeVerdict) {
	t.Helper()
	cfg := config.Default()
	cfg.Cluster, cfg.Name, cfg.Listen, cfg.Security.Insecure, cfg.API.Socket = "test", "a", "127.0.0.1:0", true, ""
	route.Method, cfg.API.MessageMax = "m", 8<<10
	cfg.Forward = []config.Route{route}
	n, err := node.New(t.Context(), node.Options{Config: cfg, Log: node.NewLogger(io.Discard, cfg.Log), Memory: memory.New(32 << 20)})
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { _ = n.Run(t.Context()) })
	c, err := n.Client(t.Context(), client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(); n.Kill(); running.Wait() })
	return func(metadata ...string) client.NodeVerdict {
		t.Helper()
		options := []client.CallOption{client.Timeout(60e9)}
		for i := 0; i < len(metadata); i += 2 {
			options = append(options, client.Metadata(metadata[i], metadata[i+1]))
		}
		v, err := c.Call(t.Context(), "a", "m", client.Payload{}, options...)
		if err != nil {
			t.Fatal(err)
		}
		return *v
	}
}

// script serves the raw response that the path names. An empty one, or one that ends with "<close>", closes the connection.
type script struct {
	net.Listener
	connections, requests atomic.Int32
	closed                chan struct{}
}

func serve(t *testing.T, network, address string, responses map[string]string) *script {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), network, address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	s := &script{Listener: l, closed: make(chan struct{}, 100)}
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			s.connections.Add(1)
			go s.serve(c, responses)
		}
	}()
	return s
}

func (s *script) serve(c net.Conn, responses map[string]string) {
	defer func() { _ = c.Close(); s.closed <- struct{}{} }()
	for in := bufio.NewReader(c); ; {
		r, err := http.ReadRequest(in)
		if err != nil {
			return
		}
		s.requests.Add(1)
		text, last := strings.CutSuffix(responses[r.URL.Path], "<close>")
		if _, err := io.WriteString(c, text); err != nil || last || text == "" {
			return
		}
	}
}

const ok = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"

func TestEachResponseHasATrueResultAndNoRequestIsRepeated(t *testing.T) {
	large := "\r\nContent-Length: 9000\r\n\r\n" + strings.Repeat("x", 9000)
	cases := map[string][2]string{
		"/ok":      {ok, "replied yes ok"},
		"/empty":   {"HTTP/1.1 204 No Content\r\n\r\n", "replied yes "},
		"/chunked": {"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n", "replied yes ok"},
		"/old":     {"HTTP/1.0 200 OK\r\n\r\nok<close>", "replied yes ok"},
		"/hints":   {"HTTP/1.1 103 Early Hints\r\n\r\n" + ok, "replied yes ok"},
		"/two":     {ok + "HTTP/1.1 500 No\r\nContent-Length: 0\r\n\r\n", "replied yes ok"},
		"/error":   {"HTTP/1.1 500 No\r\nContent-Length: 4\r\n\r\nbad\xff", "app_error yes http_500: bad?"},
		"/redirect": {
			"HTTP/1.1 307 No\r\nLocation: /ok\r\nContent-Length: 0\r\n\r\n",
			"app_error yes http_307: Temporary Redirect: /ok",
		},
		"/large":     {"HTTP/1.1 200 OK" + large, "result_lost yes"},
		"/endless":   {"HTTP/1.0 200 OK\r\n\r\n" + strings.Repeat("x", 9000), "result_lost yes"},
		"/largefail": {"HTTP/1.1 503 No" + large, "app_error yes http_503"},
		"/headers":   {"HTTP/1.1 200 OK\r\n" + strings.Repeat("A: b\r\n", 20_000), "handler_gone maybe"},
		"/closed":    {"", "handler_gone maybe"},
		"/cut":       {"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nok<close>", "result_lost yes"},
		"/miss":      {"HTTP/1.1 404 No\r\nContent-Length: 2\r\n\r\nno", "replied yes no"},
		"/other":     {"SSH-2.0-\xff\r\n", "handler_gone maybe"},
	}
	responses := map[string]string{}
	for path, c := range cases {
		responses[path] = c[0]
	}
	s := serve(t, "tcp", "127.0.0.1:0", responses)
	call := start(t, config.Route{
		URL: "http://" + s.Addr().String(), Subpaths: true, SuccessStatuses: []int{404},
		Verbs: []string{"GET"}, // net/http would repeat a GET
	})
	for path, c := range cases {
		if v := call(forward.PathKey, "/ok"); !v.OK() { // leaves a connection to reuse
			t.Fatalf("before %s: %+v", path, v)
		}
		before := s.requests.Load()
		v := call(forward.PathKey, path)
		got := fmt.Sprint(v.Verdict, " ", v.Executed, " ", v.Payload.String())
		if v.Err != nil {
			got += v.Err.Error()
		}
		if n := s.requests.Load() - before; !strings.HasPrefix(got, c[1]) || n != 1 {
			t.Errorf("%s: %d requests and %q (%s), want one and %q", path, n, got, v.Reason, c[1])
		}
	}
	if s.connections.Load() == s.requests.Load() {
		t.Error("no connection was reused")
	}
}

func TestAConnectionThatTheApplicationHasClosedIsNotUsed(t *testing.T) {
	socket := filepath.Join(socketdir.New(t), "s")
	s := serve(t, "unix", socket, map[string]string{"/": ok + "<close>"})
	call := start(t, config.Route{URL: "http://app/", Socket: socket})
	for range 3 {
		if v := call(); !v.OK() {
			t.Fatalf("%+v", v)
		}
		<-s.closed
	}
	_ = s.Close()
	if v := call(); v.Verdict != client.NoHandler || v.Executed != client.No || !strings.Contains(v.Reason, socket) {
		t.Fatalf("after the end of the application: %+v", v)
	}
}

func TestHTTPSNeedsATrustedCertificate(t *testing.T) {
	s := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer s.Close()
	write := func(der []byte) string {
		file := filepath.Join(t.TempDir(), "tls.crt")
		if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	own, other := write(s.Certificate().Raw), write([]byte("another certificate"))
	for _, c := range []struct {
		route  config.Route
		reason string
	}{
		{config.Route{CAFile: own}, ""},
		{config.Route{PinnedCertificateFile: own, ServerName: "other.invalid"}, ""},
		{config.Route{}, "certificate"},
		{config.Route{CAFile: own, ServerName: "other.invalid"}, "other.invalid"},
		{config.Route{CAFile: own + ".missing"}, "ca_file"},
		{config.Route{PinnedCertificateFile: other}, "not in pinned_certificate_file"},
	} {
		c.route.URL = s.URL
		v := start(t, c.route)()
		if v.OK() != (c.reason == "") || !strings.Contains(v.Reason, c.reason) || !v.OK() && v.Executed != client.No {
			t.Errorf("%+v: %+v", c.route, v)
		}
	}
}
