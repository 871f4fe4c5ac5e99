// Package tracingtest has a trace collector for tests. It keeps spans in memory, and shows a trace as text.
//
// This package is not public API, and can change in any release.
package tracingtest

import (
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	collectorpb "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	"google.golang.org/protobuf/proto"
)

// Collector accepts OTLP over HTTP.
type Collector struct {
	URL string

	mu     sync.Mutex
	traces map[string][]span // by trace ID
}

type span struct{ id, parent, text string }

// New starts a collector that ends with the test.
func New(t *testing.T) *Collector {
	t.Helper()
	c := &Collector{traces: map[string][]span{}}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var got collectorpb.ExportTraceServiceRequest
		body, err := io.ReadAll(r.Body)
		if err == nil {
			err = proto.Unmarshal(body, &got)
		}
		if err != nil || r.URL.Path != "/v1/traces" {
			http.Error(w, fmt.Sprint(r.URL.Path, " ", err), http.StatusBadRequest)
			return
		}
		c.receive(&got)
	}))
	t.Cleanup(s.Close)
	c.URL = s.URL
	return c
}

func (c *Collector) receive(r *collectorpb.ExportTraceServiceRequest) {
	for _, from := range r.GetResourceSpans() {
		node := value(from.GetResource().GetAttributes(), "service.instance.id")
		for _, scope := range from.GetScopeSpans() {
			for _, s := range scope.GetSpans() {
				text := []string{node + ":", s.GetName()}
				for _, key := range []string{"server.address", "starling.verdict"} {
					if v := value(s.GetAttributes(), key); v != "" {
						text = append(text, v)
					}
				}
				if s.GetStatus().GetCode() != 0 {
					text = append(text, "(error)")
				}
				c.add(hex.EncodeToString(s.GetTraceId()), span{hex.EncodeToString(s.GetSpanId()), hex.EncodeToString(s.GetParentSpanId()), strings.Join(text, " ")})
			}
		}
	}
}

func value(list []*commonpb.KeyValue, key string) string {
	for _, a := range list {
		if a.GetKey() == key {
			return a.GetValue().GetStringValue()
		}
	}
	return ""
}

func (c *Collector) add(trace string, s span) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.traces[trace] = append(c.traces[trace], s)
}

// Child adds a span of an application that has received a traceparent.
func (c *Collector) Child(traceparent, text string) {
	parts := append(strings.Split(traceparent, "-"), "", "", "")
	c.add(parts[1], span{id: text, parent: parts[2], text: text})
}

// Trace returns the spans of a trace, one in each line, below their parents and sorted by their text. A parent that the collector does
// not have is shown as its ID.
func (c *Collector) Trace(id string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	children, known := map[string][]span{}, map[string]bool{}
	for _, s := range c.traces[id] {
		children[s.parent] = append(children[s.parent], s)
		if known[s.id] {
			return "two spans have the ID " + s.id
		}
		known[s.id] = true
	}
	var b strings.Builder
	var write func(parent, indent string)
	write = func(parent, indent string) {
		below := children[parent]
		slices.SortFunc(below, func(a, b span) int { return strings.Compare(a.text, b.text) })
		for _, s := range below {
			fmt.Fprintf(&b, "%s%s\n", indent, s.text)
			write(s.id, indent+"  ")
		}
	}
	write("", "")
	for parent := range children {
		if parent != "" && !known[parent] {
			fmt.Fprintln(&b, parent)
			write(parent, "  ")
		}
	}
	return b.String()
}
