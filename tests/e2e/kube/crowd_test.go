package kube

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/tests/clustertest"
)

const (
	replicas = 1000 // simulated pods, which the sidecars discover
	surge    = 25   // number of pods that are replaced at the same time
	seeds    = 32   // sidecars that are the contacts of all others
	everyone = 1024 // number of watchers that is larger than the number of pods and sidecars, so that every sidecar watches
)

// The test compares two cases: all sidecars watch the API server, or a few watch and send the changes to the others. It measures
// the bytes that the API server sends during a rollout of a thousand pods. One watcher is killed during the rollout.
// Nevertheless, each remaining sidecar must know all changes in the end.
//
// STARLING_ROLLOUT is the number of sidecars. `make soak PART=rollout` sets it. This measurement is not part of make e2e, because
// it takes five minutes for 80 sidecars on two cores. Each one needs a fiftieth of a core for a thousand pods that
// never join. So 200 need more than two cores, and starved sidecars suspect each other or begin to watch.
func TestFewWatchersSpareTheAPIServerARollout(t *testing.T) {
	text := os.Getenv("STARLING_ROLLOUT")
	if text == "" {
		t.Skip("this measurement needs the whole machine: run make soak PART=rollout")
	}
	sidecars, err := strconv.Atoi(text)
	if err != nil || sidecars <= 64 || sidecars > 250 {
		t.Fatalf("STARLING_ROLLOUT: %q must be a number from 65 to 250", text)
	}
	few := rollout(t, sidecars, "auto")
	all := rollout(t, sidecars, fmt.Sprint(everyone))
	t.Logf("API bytes for a rollout of %d pods with %d sidecars: all watch %.1f MB, delegated %.1f MB: 1/%.0f",
		replicas, sidecars, mb(all), mb(few), float64(all)/float64(few))
	t.Logf("extrapolated to 1,000 sidecars, not measured: all watch %.0f MB (each watcher costs the same), delegated %.1f MB (as many watchers as here)",
		mb(all)*1000/float64(sidecars), mb(few))
	if few > all/4 {
		t.Errorf("with few watchers, the API server sent more than a quarter of the bytes that it sent when all sidecars watched")
	}
}

// rollout starts the sidecars and replaces all pods. It returns the number of bytes that the API server sent during the
// replacement.
func rollout(t *testing.T, sidecars int, watchers string) (sent int) {
	w, line := newWorld(t), newWire(t)
	w.allow()
	w.serve(service)
	f := w.crowd(sidecars, line, watchers) // the sidecars join before the pods exist, because a thousand addresses without a sidecar would delay the start
	defer f.stop()
	pods := newPods(replicas)
	w.start(pods...)
	f.await("each sidecar knows all pods", func() error { return f.wantKnown(pods) })
	f.watching("before")

	before, began := line.carried.Load(), time.Now()
	var next []pod
	for at := 0; at < replicas; at += surge {
		batch := slices.Clone(pods[at : at+surge])
		for i := range batch {
			batch[i].name += "-next"
			batch[i].ips = []string{address(replicas + at + i)}
		}
		next = append(next, batch...)
		w.start(batch...)
		w.remove(pods[at : at+surge]...)
		if at == replicas/2 {
			f.killWatcher()
		}
	}
	t.Logf("watchers %s: %d pods replaced in %v, %.1f MB from the API server so far", watchers, replicas, time.Since(began).Round(time.Second), mb(int(line.carried.Load()-before)))
	f.await("each sidecar that is left knows the new pods and no others", func() error { return f.wantKnown(next) })
	sent = int(line.carried.Load() - before)
	f.watching("after")
	return sent
}

// A crowd has sidecars that discover the same Service through one wire.
type crowd struct {
	*clustertest.Cluster
	w      *world
	line   *wire
	killed *localcluster.Node
}

// await calls so once per second, because more frequent checks of hundreds of sidecars would use too much CPU time.
func (c *crowd) await(what string, so func() error) {
	c.w.t.Helper()
	const most = 5 * time.Minute
	began, end := time.Now(), time.After(most)
	ticks := time.NewTicker(time.Second)
	defer ticks.Stop()
	for err := so(); err != nil; err = so() {
		select {
		case <-ticks.C:
		case <-end:
			c.w.t.Fatalf("%s: not within %v: %v", what, most, err)
		}
	}
	c.w.t.Logf("%s: %v", what, time.Since(began).Round(time.Millisecond))
}

// stop ends the sidecars before the end of the test, because another crowd follows.
func (c *crowd) stop() {
	for _, b := range c.living() {
		b.Kill()
	}
}

func (w *world) crowd(sidecars int, line *wire, watchers string) *crowd {
	w.t.Helper()
	kubeconfig := w.kubeconfig(line.url(), w.asAccount())
	var some []string
	for n := range seeds {
		some = append(some, crowdAddress(n+1))
	}
	static := fmt.Sprintf("{kind: static, complete: false, contacts: [%s]}", strings.Join(some, ", "))
	f := clustertest.New(w.t, localcluster.Options{Nodes: sidecars, NoApps: true, Change: func(name string, s *localcluster.Settings) {
		n := number(name)
		s.Listen = crowdAddress(n)
		s.Sources = fmt.Sprintf("[%s, {kind: kubernetes, kubeconfig: %q, services: [%s], port: starling, watchers: %q}]", static, kubeconfig, service, watchers)
		s.ExtraYAML = "log: {level: debug}"
	}})
	w.must("start sidecars", f.Start(f.WaitContext(30*time.Second)))
	c := &crowd{Cluster: f, w: w, line: line}
	for _, b := range f.Nodes() {
		w.must("have a sidecar give way", giveWay(b.PID()))
	}
	c.await("the sidecars know each other", c.wantMembers)
	return c
}

// giveWay lowers the priority of a process below that of the control plane, which has its own machines in production. Otherwise,
// the measurement would include the time that the control plane waits for a CPU.
func giveWay(pid int) error {
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	for _, thread := range threads {
		id, convErr := strconv.Atoi(thread.Name())
		err = errors.Join(err, convErr, syscall.Setpriority(syscall.PRIO_PROCESS, id, 10))
	}
	return err
}

// crowdAddress returns the address of a sidecar. It is outside the range of the pods.
func crowdAddress(n int) string { return address(20000+n) + ":7827" }

func number(node string) (n int) {
	if _, err := fmt.Sscanf(node, "node-%d", &n); err != nil {
		panic(fmt.Sprintf("%s is no name of a node: %v", node, err))
	}
	return n
}

func (c *crowd) living() []*localcluster.Node {
	if c.killed == nil {
		return c.Nodes()
	}
	return c.Except(c.killed)
}

func (c *crowd) wantMembers() error {
	for _, b := range c.Nodes() {
		s, err := b.Client().Status(c.w.t.Context())
		if err != nil || int(s.GetAlive()) != len(c.Nodes()) {
			return fmt.Errorf("%s knows %d members (%v)", b.Name, s.GetAlive(), err)
		}
	}
	return nil
}

// wantKnown returns an error unless the strategy of each sidecar has exactly these pods as candidates. It asks all
// at once: with a hundredth of a core, each one needs seconds for its response.
func (c *crowd) wantKnown(pods []pod) error {
	want := map[string]bool{}
	for _, p := range pods {
		want[p.addr()] = true
	}
	living := c.living()
	problems := make([]error, len(living))
	var asking sync.WaitGroup
	for i, b := range living {
		asking.Go(func() { problems[i] = wantVouched(c.w.t.Context(), b, want) })
	}
	asking.Wait()
	return cmp.Or(problems...)
}

// wantVouched returns an error unless the strategy of a sidecar has exactly these addresses.
func wantVouched(ctx context.Context, b *localcluster.Node, want map[string]bool) error {
	known, err := vouched(ctx, b)
	if err != nil {
		return fmt.Errorf("%s: %w", b.Name, err)
	}
	for _, addr := range known {
		if !want[addr] {
			return fmt.Errorf("%s knows %s, which is gone", b.Name, addr)
		}
	}
	if len(known) != len(want) {
		return fmt.Errorf("%s knows %d pods", b.Name, len(known))
	}
	return nil
}

// vouched returns the addresses of the candidates from the strategy of a sidecar, from the output of its admin API.
func vouched(ctx context.Context, b *localcluster.Node) (addrs []string, err error) {
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", b.AdminSocket())
	}}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://localhost/starling.v1.AdminService/Dump", strings.NewReader("{}"))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	res, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, res.Body.Close()) }()
	var answer struct{ Text string }
	if err := json.NewDecoder(res.Body).Decode(&answer); err != nil {
		return nil, err
	}
	var dump struct {
		Discovery struct {
			Candidates []struct{ Evidence []discovery.Evidence }
		}
	}
	if err := json.Unmarshal([]byte(answer.Text), &dump); err != nil {
		return nil, err
	}
	for _, c := range dump.Discovery.Candidates {
		for _, e := range c.Evidence {
			if e.Source == "kubernetes" && e.Withdrawn.IsZero() {
				addrs = append(addrs, e.Addrs[0])
			}
		}
	}
	return addrs, nil
}

// watching logs the number of sidecars that watch.
func (c *crowd) watching(when string) {
	c.w.t.Helper()
	c.w.t.Logf("%s the rollout %d of %d sidecars watch", when, len(c.watchers()), len(c.living()))
}

// watchers returns the sidecars that watch. Each one does from its start, and logs when its role changes. Open
// connections are not sufficient, because a sidecar that only lists the pods also keeps its connection for a while.
func (c *crowd) watchers() []*localcluster.Node {
	c.w.t.Helper()
	var list []*localcluster.Node
	for _, b := range c.living() {
		text, err := os.ReadFile(b.LogFile())
		c.w.must("read a log", err)
		said := string(text)
		if strings.LastIndex(said, " watching=true ") >= strings.LastIndex(said, " watching=false ") {
			list = append(list, b)
		}
	}
	return list
}

func (c *crowd) killWatcher() {
	c.w.t.Helper()
	watchers := c.watchers()
	if len(watchers) == 0 {
		c.w.t.Fatal("no sidecar watches")
	}
	c.killed = watchers[len(watchers)/2]
	c.killed.Kill()
	c.w.t.Logf("killed %s, which watched", c.killed.Name)
}
