package node

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// beyondBuffers is more bytes than the kernel buffers for a client that does not read.
const beyondBuffers = 8 << 20

// probeServer serves /livez, and a /metrics of at least size bytes.
func probeServer(t *testing.T, timeout time.Duration, size int) (addr string, collections *atomic.Int64) {
	t.Helper()
	collections = new(atomic.Int64)
	r := prometheus.NewRegistry()
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "large", Help: strings.Repeat("x", size)}, func() float64 {
		return float64(collections.Add(1))
	}))
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", respond(func() error { return nil }))
	mux.Handle("GET /metrics", serveMetrics(r))
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- serveProbes(ctx, l, mux, timeout) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return l.Addr().String(), collections
}

// deaf asks for the metrics many times and reads nothing.
func deaf(t *testing.T, addr string) net.Conn {
	t.Helper()
	c, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	_, _ = io.WriteString(c, strings.Repeat("GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n", 100)) // the server may have closed it
	return c
}

// get reads a page over a connection of its own.
func get(t *testing.T, url string) string {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	client := http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

func TestLivezAnswersWhileMetricsAreNeverRead(t *testing.T) {
	addr, collections := probeServer(t, time.Hour, beyondBuffers) // so that only the limit of connections helps
	var conns []net.Conn
	for range 4 * probeConnections {
		conns = append(conns, deaf(t, addr))
	}
	for range 10 {
		if body := get(t, "http://"+addr+"/livez"); body != "ok\n" {
			t.Errorf("livez: %s", body)
		}
	}
	for i, c := range conns[:len(conns)-probeConnections] {
		_ = c.SetReadDeadline(time.Now().Add(time.Minute))
		if _, err := io.Copy(io.Discard, c); err != nil && strings.Contains(err.Error(), "timeout") {
			t.Fatalf("connection %d of %d is still open: the limit is %d", i, len(conns), probeConnections)
		}
	}
	if n := collections.Load(); n > int64(len(conns)) {
		t.Errorf("%d connections that read nothing caused %d collections", len(conns), n)
	}
}

func TestAClientThatDoesNotReadIsDisconnected(t *testing.T) {
	addr, _ := probeServer(t, 100*time.Millisecond, beyondBuffers)
	c := deaf(t, addr)
	// Nothing is read until the server has given up: a write fails then.
	for end := time.Now().Add(time.Minute); time.Now().Before(end); {
		if _, err := io.WriteString(c, "GET /livez HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
			return
		}
	}
	t.Error("after a minute the connection is still open")
}

func TestMetricsAreNotOlderThanTheirRequest(t *testing.T) {
	addr, _ := probeServer(t, time.Minute, 64<<10)
	last := ""
	for range 5 {
		body := get(t, "http://"+addr+"/metrics")
		value := body[strings.LastIndex(body, "\nlarge "):]
		if value == last {
			t.Errorf("two requests, one after the other, got the same value%s", value)
		}
		last = value
	}
}
