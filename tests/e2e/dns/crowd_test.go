package dns

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/tests/clustertest"
)

// crowdSize returns the number of nodes: 200, or the value of STARLING_DNS_CROWD.
func crowdSize(t *testing.T) int {
	t.Helper()
	n := 200
	if text := os.Getenv("STARLING_DNS_CROWD"); text != "" {
		if _, err := fmt.Sscan(text, &n); err != nil || n < 1 || n > 250 {
			t.Fatalf("STARLING_DNS_CROWD: %q must be a number from 1 to 250", text)
		}
	}
	return n
}

// nodeIP returns the address of a node: 127.77.0.1 for the first one.
func nodeIP(node int) string { return fmt.Sprintf("127.77.0.%d", node) }

// The response is too long for UDP, so all nodes must also use TCP. No listen queue may overflow.
func TestManyNodesThatStartTogetherWithOneNameFormOneCluster(t *testing.T) {
	crowd := crowdSize(t)
	const bound = 15 * time.Second
	s := newServer(t, first+":"+port)
	var addrs []string
	for i := range crowd {
		addrs = append(addrs, nodeIP(i+1))
	}
	s.serve(s.file(zone(5, 1, pods(addrs...)...)))

	var last time.Time // start of the last node
	w := clustertest.New(t, localcluster.Options{Nodes: crowd, NoApps: true, Change: func(name string, set *localcluster.Settings) {
		var i int
		if _, err := fmt.Sscanf(name, "node-%d", &i); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		set.Listen = nodeIP(i) + ":" + podPort
		set.Sources = fmt.Sprintf("[{kind: dns, names: [pods.%s], port: %s, nameservers: [%q]}]", origin, podPort, s.addr)
		// A hundred nodes share each core. With the default timeouts, a slow machine cancels and repeats handshakes without end.
		set.ExtraYAML = clustertest.HTTP + "\ntuning: {dial_timeout: 30s, handshake_timeout: 30s, detection_factor: 10}\n"
		last = time.Now()
	}})
	before, began := readListenDrops(t), time.Now()
	if err := w.Start(w.WaitContext(bound)); err != nil {
		t.Fatal(err)
	}
	t.Logf("%d nodes started in %v; all responded %v after the last start", crowd, last.Sub(began).Round(time.Millisecond), time.Since(last).Round(time.Millisecond))
	defer printDials(t, w)
	// Groups of nodes that formed during the start can be connected by additional links for a minute, two for each node.
	awaitSlowly(t, "all nodes are connected, with at most 7 links each", last, bound, func() error { return w.OneComponent(7) })
	awaitSlowly(t, "each node knows all members", last, bound, func() error { return allKnow(t, w, crowd) })
	after := readListenDrops(t)
	t.Logf("listen overflows: %d, drops: %d", after.overflows-before.overflows, after.drops-before.drops)
	if after != before {
		t.Errorf("the kernel dropped connections: %+v before, %+v after", before, after)
	}
}

// printDials logs the numbers of connections of all nodes by purpose and result.
func printDials(t *testing.T, w *clustertest.Cluster) {
	t.Helper()
	sum := map[string]float64{}
	for _, b := range w.Nodes() {
		for name, n := range w.Metrics(b) {
			if labels, is := strings.CutPrefix(name, "starling_overlay_dials_total"); is {
				sum[labels] += n
			}
		}
	}
	t.Logf("dials: %v", sum)
}

// awaitSlowly checks every two seconds, because a check of 200 nodes with 200 members needs much CPU time.
func awaitSlowly(t *testing.T, what string, since time.Time, bound time.Duration, ok func() error) {
	t.Helper()
	end := time.After(slack * bound)
	ticks := time.NewTicker(2 * time.Second)
	defer ticks.Stop()
	for {
		err := ok()
		if err == nil {
			t.Logf("%s: %v after the last start (bound %v)", what, time.Since(since).Round(time.Millisecond), bound)
			return
		}
		select {
		case <-ticks.C:
		case <-end:
			t.Fatalf("%s: not within %d x %v: %v", what, slack, bound, err)
		}
	}
}

// allKnow returns an error unless each node knows this number of live members.
func allKnow(t *testing.T, w *clustertest.Cluster, members int) error {
	t.Helper()
	wrong := make([]error, len(w.Nodes()))
	var wg sync.WaitGroup
	for i, b := range w.Nodes() {
		wg.Go(func() {
			alive := 0
			list, err := b.Client().Members(t.Context())
			for _, m := range list {
				if m.Status == "alive" {
					alive++
				}
			}
			if err != nil || alive != members {
				wrong[i] = fmt.Errorf("%s knows %d of %d alive (%d in all): %w", b.Name, alive, members, len(list), err)
			}
		})
	}
	wg.Wait()
	if i := slices.IndexFunc(wrong, func(err error) bool { return err != nil }); i >= 0 {
		return wrong[i]
	}
	return nil
}

// listenDrops contains the counters of the network namespace for connections that were dropped before accept (nstat(8): TcpExt).
type listenDrops struct{ overflows, drops int }

func readListenDrops(t *testing.T) (c listenDrops) {
	t.Helper()
	text, err := os.ReadFile("/proc/thread-self/net/netstat")
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(string(text), "\n")
	names, values := strings.Fields(lines[0]), strings.Fields(lines[1])
	for name, to := range map[string]*int{"ListenOverflows": &c.overflows, "ListenDrops": &c.drops} {
		at := slices.Index(names, name)
		if at < 0 || at >= len(values) {
			t.Fatalf("the kernel does not count %s", name)
		}
		if _, err := fmt.Sscan(values[at], to); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// Without this test, a wrong counter would hide dropped connections.
func TestTheKernelCountsOverflows(t *testing.T) {
	before := readListenDrops(t)
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Close(fd) }()
	if err := errors.Join(syscall.Bind(fd, &syscall.SockaddrInet4{Port: 7000, Addr: [4]byte{127, 0, 53, 1}}), syscall.Listen(fd, 1)); err != nil {
		t.Fatal(err)
	}
	for range 8 { // more than the capacity of the queue, and no connection is accepted
		if c, err := net.DialTimeout("tcp", first+":7000", 100*time.Millisecond); err == nil {
			defer func() { _ = c.Close() }()
		}
	}
	if after := readListenDrops(t); after.overflows <= before.overflows || after.drops <= before.drops {
		t.Errorf("have %+v, before %+v", after, before)
	}
}
