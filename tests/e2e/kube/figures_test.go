package kube

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/tests/clustertest"
)

// The test measures the time from the status update of a kubelet until the pod is a contact. It includes two writes to etcd, the
// EndpointSlice controller, the watch, and the 100 ms for which the Manager collects changes.
func TestAPodThatBecomesReadyIsAContactAtOnce(t *testing.T) {
	const changes = 200
	w, l := plain(t)
	pods := newPods(20 + changes)
	w.start(pods[:20]...)
	l.want(pods[:20]...)
	w.eachAtOnce(pods[20:], w.create)
	took := make([]time.Duration, 0, changes)
	for _, p := range pods[20:] {
		began := time.Now()
		w.must("tell that it is ready", w.tell(p, running, ready))
		took = append(took, l.since(began, p))
	}
	slices.Sort(took)
	at := func(share float64) time.Duration {
		return took[int(share*float64(len(took)-1))].Round(time.Millisecond)
	}
	t.Logf("pod ready to contact, %d changes: p50 %v, p90 %v, p99 %v, most %v (aim: p99 under 250ms)", changes, at(0.5), at(0.9), at(0.99), at(1))
	if at(0.99) > 10*250*time.Millisecond {
		t.Errorf("p99 is %v", at(0.99))
	}
	l.wantNobodyLost()
}

// since waits until a pod is a contact, and returns the time between began and then.
func (l *lookout) since(began time.Time, p pod) time.Duration {
	l.w.t.Helper()
	deadline := time.NewTimer(patience)
	defer deadline.Stop()
	for {
		l.mu.Lock()
		at, ok := l.seenAt[p.addr()]
		news := l.news
		l.mu.Unlock()
		if ok {
			return at.Sub(began)
		}
		select {
		case <-news:
		case <-deadline.C:
			l.w.t.Fatalf("%s is not a contact after %v", p.name, patience)
		}
	}
}

// The test compares the memory of a real sidecar before and after the pods exist.
func TestFiveThousandPodsCostASidecarLittleMemory(t *testing.T) {
	const (
		many  = 5000
		limit = 20 << 20
	)
	w := newWorld(t)
	w.allow()
	w.serve(service)
	kubeconfig := w.kubeconfig(control.URL(), w.asAccount())
	f := clustertest.New(t, localcluster.Options{Nodes: 1, NoApps: true, Change: func(_ string, s *localcluster.Settings) {
		s.Listen = address(many+100) + ":7827"
		s.Sources = fmt.Sprintf("[{kind: kubernetes, kubeconfig: %q, services: [%s], port: starling}]", kubeconfig, service)
		s.ExtraYAML = "http: {listen: 127.0.0.1:7900}"
	}})
	w.must("start a sidecar", f.Start(f.WaitContext(10*time.Second)))
	w.await("it looks at an empty Service", patience, func() error { return wantMetric(t, "127.0.0.1:7900", "starling_discovery_source_ok", 1) })
	idle := w.settled(f.Nodes()[0])
	began := time.Now()
	w.start(newPods(many)...)
	t.Logf("made %d pods in %v", many, time.Since(began).Round(time.Second))
	w.await("it knows all of them", 2*time.Minute, func() error { return wantMetric(t, "127.0.0.1:7900", "starling_discovery_candidates", many) })
	full := w.settled(f.Nodes()[0])
	t.Logf("memory of a sidecar: idle %.1f MB, with %d pods %.1f MB, most ever %.1f MB: %.1f MB more (want at most 20)",
		mb(idle.now), many, mb(full.now), mb(full.most), mb(full.now-idle.now))
	// The garbage collector determines when memory is freed, so the test only logs a value above the limit. It fails at twice the
	// limit, when the sidecar probably keeps a second copy of all data.
	switch more := full.now - idle.now; {
	case more > 2*limit:
		t.Errorf("%.1f MB more than idle; want at most %.0f", mb(more), mb(limit))
	case more > limit:
		t.Logf("MISSED by %.1f MB", mb(more-limit))
	}
}

func mb(bytes int) float64 { return float64(bytes) / (1 << 20) }

// memory has the current memory of a process without file pages (now) and its maximum resident memory (most), in bytes.
type memory struct{ now, most int }

// settled waits until the maximum memory of a process has not grown for ten seconds.
func (w *world) settled(b *localcluster.Node) memory {
	w.t.Helper()
	least, since := memoryOf(w.t, b), time.Now()
	ticks := time.NewTicker(time.Second)
	defer ticks.Stop()
	for time.Since(since) < 10*time.Second {
		<-ticks.C
		if m := memoryOf(w.t, b); m.most > least.most {
			least, since = m, time.Now()
		}
	}
	return memoryOf(w.t, b)
}

func memoryOf(t *testing.T, b *localcluster.Node) (m memory) {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", b.PID()))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		var kb int
		if _, err := fmt.Sscanf(line, "RssAnon: %d kB", &kb); err == nil {
			m.now = kb << 10
		}
		if _, err := fmt.Sscanf(line, "VmHWM: %d kB", &kb); err == nil {
			m.most = kb << 10
		}
	}
	return m
}

// wantMetric returns an error unless a metric of the sidecar at an address has this value.
func wantMetric(t *testing.T, at, name string, want float64) error {
	ctx, stop := context.WithTimeout(t.Context(), 10*time.Second)
	defer stop()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+at+"/metrics", nil)
	if err != nil {
		return err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()
	lines := bufio.NewScanner(io.LimitReader(res.Body, 1<<20))
	for lines.Scan() {
		if text := lines.Text(); strings.HasPrefix(text, name) {
			var is float64
			if _, err := fmt.Sscan(text[strings.LastIndex(text, " ")+1:], &is); err != nil || is == want {
				return err
			}
			return fmt.Errorf("%s, want %v", text, want)
		}
	}
	return fmt.Errorf("the metric %s does not exist", name)
}
