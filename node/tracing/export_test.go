package tracing

import (
	"context"
	"encoding/pem"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// export sends one span to a path of a collector. It returns the path at which the span arrived, and the log.
func export(t *testing.T, path string, sample float64) (arrived, logged string) {
	t.Helper()
	paths := make(chan string, 1)
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { paths <- r.URL.Path }))
	defer collector.Close()
	var log strings.Builder
	tr, err := New(t.Context(), Config{Endpoint: collector.URL + path, Sample: sample}, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	if tr != nil {
		_, span := tr.tracer.Start(t.Context(), "a")
		span.End()
		if err := tr.provider.Shutdown(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	}
	close(paths)
	return <-paths, log.String()
}

func TestABaseURLGetsThePathForTraces(t *testing.T) {
	for path, want := range map[string]string{
		"": "/v1/traces", "/": "/v1/traces", "/otlp/": "/otlp/v1/traces", "/v1/traces": "/v1/traces", "/spans": "/spans",
	} {
		if got, _ := export(t, path, 1); got != want {
			t.Errorf("%q: the span arrived at %q, want %q", path, got, want)
		}
	}
}

func TestVariablesApplyAndNeverStopTheSidecar(t *testing.T) {
	tls := httptest.NewTLSServer(nil)
	tls.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: tls.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, value   string
		arrives, logs bool
	}{
		{"OTEL_RESOURCE_ATTRIBUTES", "team=shop,", true, true},
		{"OTEL_BSP_MAX_QUEUE_SIZE", "-1", true, true},
		{"OTEL_BSP_MAX_QUEUE_SIZE", "99999999999", true, true},
		{"OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "-1", true, true},
		{"OTEL_BSP_SCHEDULE_DELAY", "0", true, true},
		{"OTEL_EXPORTER_OTLP_HEADERS", "no value", true, false},
		{"OTEL_EXPORTER_OTLP_CERTIFICATE", ca, false, true},
		{"OTEL_TRACES_SAMPLER", "unknown", true, false},
		{"OTEL_TRACES_SAMPLER", "always_off", false, false},
		{"OTEL_SDK_DISABLED", "TRUE", false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Setenv(c.name, c.value)
			if arrived, logged := export(t, "", 1); (arrived != "") != c.arrives || (logged != "") != c.logs {
				t.Errorf("%s: the span arrived at %q; the log is %q", c.value, arrived, logged)
			}
		})
	}
	t.Setenv("OTEL_TRACES_SAMPLER", "always_on")
	if arrived, _ := export(t, "", 0); arrived != "" {
		t.Error("the variable overrides tracing.sample")
	}
	t.Setenv("OTEL_BSP_MAX_QUEUE_SIZE", "7")
	tr, err := New(t.Context(), Config{Endpoint: tls.URL}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := tr.provider.Shutdown(t.Context()); err != nil || tr.queue.size != 7 {
		t.Errorf("the queue has %d places; %v", tr.queue.size, err)
	}
}
