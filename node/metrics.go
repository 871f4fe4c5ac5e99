package node

import (
	"bytes"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/base/histogram"
	"github.com/starlingmesh/starling/overlay"
	"github.com/starlingmesh/starling/rpc"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// A metric is the definition of one metric: its documentation and how to read its values. /metrics shows the help, and
// docs/reference/metrics.md shows everything. To add a metric, add its definition to a metrics_*.go file.
type metric struct {
	name   string // without the prefix starling_
	kind   prometheus.ValueType
	help   string
	watch  string // which values need attention, and what to do
	labels []label
	read   func(s *sample, set setter) // calls set once for each value

	// measure replaces read for a histogram. It calls set once for each histogram.
	measure func(s *sample, set func(h histogram.Histogram, labels ...string))
}

// A label is a label of a metric.
type label struct {
	name   string
	means  string  // what the values are, if they are not listed
	values []value // all values, if they are a closed set
}

// A value is one value of a label. The meaning is empty if the value explains itself.
type value struct{ name, means string }

// A setter takes one value of a metric, and the values of its labels in the order of the definition.
type setter func(v float64, labels ...string)

const (
	counter = prometheus.CounterValue
	gauge   = prometheus.GaugeValue
)

// catalog returns all metrics in the order of the reference.
func catalog() []metric {
	return slices.Concat(
		generalMetrics(), stateMetrics(), overlayMetrics(), rpcMetrics(), recoveryMetrics(), repetitionMetrics(),
		discoveryMetrics(),
	)
}

// sample contains the state of all parts of the sidecar at one time.
type sample struct {
	*Node
	overlay  overlay.Stats
	status   *starlingv1.GetStatusResponse
	counters []rpc.CounterValue
	gauges   rpc.Gauges
	times    rpc.Durations
	sources  []discovery.Health
}

// setAll sets the values of a metric with one label.
func setAll[N int | uint32 | uint64](set setter, values map[string]N) {
	for value, n := range values {
		set(float64(n), value)
	}
}

// boolean returns 1 for true and 0 for false.
func boolean(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// plain returns label values that explain themselves.
func plain(names ...string) []value {
	list := make([]value, 0, len(names))
	for _, n := range names {
		list = append(list, value{name: n})
	}
	return list
}

// newRegistry returns a registry with the metrics of the node, of its process and of the Go runtime.
func newRegistry(n *Node) *prometheus.Registry {
	r := prometheus.NewRegistry()
	r.MustRegister(
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), &collector{n, catalog()},
	)
	return r
}

// collector reads the metrics of a node.
type collector struct {
	node    *Node
	metrics []metric
}

// Describe sends nothing, because the existing label values depend on what has happened.
func (c *collector) Describe(chan<- *prometheus.Desc) {}

// Collect sends the values of all metrics.
func (c *collector) Collect(ch chan<- prometheus.Metric) {
	n := c.node
	s := &sample{
		Node: n, overlay: n.mesh.Stats(), status: n.calls.Status(), counters: n.calls.Counters(), gauges: n.calls.Gauges(),
		times: n.calls.Durations(), sources: n.finder.Sources(),
	}
	for _, m := range c.metrics {
		names := make([]string, 0, len(m.labels))
		for _, l := range m.labels {
			names = append(names, l.name)
		}
		desc := prometheus.NewDesc("starling_"+m.name, m.help, names, nil)
		if m.measure != nil {
			m.measure(s, func(h histogram.Histogram, labels ...string) {
				count, sum, upTo := h.Read()
				ch <- prometheus.MustNewConstHistogram(desc, count, sum, upTo, labels...)
			})
			continue
		}
		missing := m.zeros()
		m.read(s, func(v float64, labels ...string) {
			delete(missing, strings.Join(labels, "\n"))
			ch <- prometheus.MustNewConstMetric(desc, m.kind, v, labels...)
		})
		for _, labels := range missing {
			ch <- prometheus.MustNewConstMetric(desc, m.kind, 0, labels...)
		}
	}
}

// zeros returns all combinations of the label values, if they are closed sets. A counter must exist before the first event: if a series
// begins with 1, Prometheus does not see an increase. A gauge must return to 0.
func (m *metric) zeros() map[string][]string {
	if len(m.labels) == 0 {
		return nil
	}
	all := map[string][]string{"": nil}
	for _, l := range m.labels {
		longer := map[string][]string{}
		for _, labels := range all {
			for _, v := range l.values {
				next := append(slices.Clone(labels), v.name)
				longer[strings.Join(next, "\n")] = next
			}
		}
		all = longer
	}
	return all
}

// collectEvery is the minimum time between two collections of all metrics. A collection takes about a millisecond.
const collectEvery = 100 * time.Millisecond

// A metricsPage serves the metrics as text. Requests that arrive while others wait share one collection. A client that does not
// read its response does not delay other clients. The values are never older than the request.
type metricsPage struct {
	render http.Handler
	accept string // the Accept-Encoding of all requests that this page serves

	mu    sync.Mutex // held while metrics are collected; guards the rest
	begun time.Time  // when the last collection began
	last  *response
}

// response is a complete HTTP response in memory.
type response struct {
	header http.Header
	code   int
	body   bytes.Buffer
}

func (r *response) Header() http.Header         { return r.header }
func (r *response) WriteHeader(code int)        { r.code = code }
func (r *response) Write(b []byte) (int, error) { return r.body.Write(b) }

// serveMetrics serves the registry to clients with and without compression.
func serveMetrics(r prometheus.Gatherer) http.Handler {
	render := promhttp.HandlerFor(r, promhttp.HandlerOpts{})
	plain, compressed := &metricsPage{render: render}, &metricsPage{render: render, accept: "gzip"}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
			compressed.ServeHTTP(w, r)
		} else {
			plain.ServeHTTP(w, r)
		}
	})
}

// ServeHTTP writes metrics that were collected after the request arrived.
func (p *metricsPage) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	page := p.collect(r, time.Now())
	maps.Copy(w.Header(), page.header)
	w.WriteHeader(page.code)
	_, _ = w.Write(page.body.Bytes()) // an error means that the client has gone
}

func (p *metricsPage) collect(r *http.Request, requested time.Time) *response {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.begun.After(requested) {
		return p.last
	}
	<-time.After(time.Until(p.begun.Add(collectEvery)))
	p.begun = time.Now()
	p.last = &response{header: http.Header{}, code: http.StatusOK}
	plain := r.Clone(r.Context())
	plain.Header = http.Header{"Accept-Encoding": {p.accept}}
	p.render.ServeHTTP(p.last, plain)
	return p.last
}
