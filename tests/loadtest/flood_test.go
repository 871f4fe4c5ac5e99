package loadtest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/tests/clustertest"
)

const (
	flood    = 10_000
	memRise  = 20 << 20
	memBack  = 4 << 20 // the memory may stay this much above the value before the flood
	backFor  = 10 * time.Second
	silentIn = 5 * time.Second // limits.handshake
)

func TestTenThousandSilentConnectionsDisturbNobody(t *testing.T) {
	w := clustertest.Start(t, localcluster.Options{Nodes: 5, Change: func(_ string, s *localcluster.Settings) { s.ExtraYAML = clustertest.HTTP }})
	target, other := w.Node(1), w.Node(2)
	n := descriptors(t, flood)
	before := 0
	for range 500 { // memory that is allocated once and then kept does not count as an effect of the flood
		w.Multicall(target)
		w.Multicall(other)
		w.Metrics(target)
		before = max(before, w.Memory(target))
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var wg sync.WaitGroup
	wg.Go(func() { keepAsking(ctx, t, w, other) })
	wg.Go(func() { keepAsking(ctx, t, w, target) })
	var peak atomic.Int64
	wg.Go(func() {
		ticks := time.NewTicker(5 * time.Millisecond)
		defer ticks.Stop()
		for ctx.Err() == nil {
			peak.Store(max(peak.Load(), int64(w.Memory(target))))
			<-ticks.C
		}
	})

	began := time.Now()
	open := make([]net.Conn, 0, n)
	for range n {
		c, err := (&net.Dialer{}).DialContext(ctx, "tcp", target.Address())
		switch {
		case err == nil:
			open = append(open, c)
		case !errors.Is(err, syscall.ECONNRESET): // a reset is also correct: the node rejected the connection before Dial returned
			t.Fatalf("connection %d: %v", len(open)+1, err)
		}
	}
	t.Logf("%d connections in %v", len(open), time.Since(began).Round(time.Millisecond))
	refused := func() error {
		if got := w.Refused(target, "no_data"); got != n {
			return fmt.Errorf("%d connections were rejected because they sent no data, want %d", got, n)
		}
		return nil
	}
	w.Await("all are refused as silent", silentIn, refused)
	for _, c := range open {
		_ = c.Close() // the node has closed them already
	}
	t.Logf("%.1f MiB before, %.1f MiB at most until all were refused", mib(int64(before)), mib(peak.Load()))
	w.Await("memory is back", backFor, func() error {
		if now := w.Memory(target); now > before+memBack {
			return fmt.Errorf("the memory is %d MiB, before the flood it was %d MiB", now>>20, before>>20)
		}
		return nil
	})
	stop()
	wg.Wait()
	if rise := peak.Load() - int64(before); rise > memRise {
		t.Errorf("memory rose by %.1f MiB", mib(rise))
	}
	for _, b := range w.Nodes() {
		if got := w.Metrics(b)[`starling_members{status="alive"}`]; got != 5 {
			t.Errorf("%s knows %v members alive", b.Name, got)
		}
	}
}

func mib(bytes int64) float64 { return float64(bytes) / (1 << 20) }

// keepAsking makes multicalls until ctx ends. Each of them must have replies from all nodes.
func keepAsking(ctx context.Context, t *testing.T, w *clustertest.Cluster, b *localcluster.Node) {
	t.Helper()
	var longest time.Duration
	n := 0
	ticks := time.NewTicker(20 * time.Millisecond)
	defer ticks.Stop()
	for ; ctx.Err() == nil; <-ticks.C {
		a, err := b.Client().Multicall(t.Context(), localcluster.EchoMethod, client.Text("still there?"))
		if err != nil || a.Summary.Replied != len(w.Nodes()) {
			t.Errorf("%s: a multicall during the flood: %+v, %v", b.Name, a, err)
			return
		}
		longest, n = max(longest, a.Summary.Elapsed), n+1
	}
	t.Logf("%s: %d multicalls during the flood, all with replies from all nodes, the slowest one in %v", b.Name, n, longest.Round(time.Microsecond))
}

// descriptors raises the limit of open files if necessary, and returns the number of connections that this process can have, at
// most want.
func descriptors(t *testing.T, want int) int {
	t.Helper()
	const ours = 500 // file descriptors for other purposes
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	limit.Cur = limit.Max
	if need := uint64(want + ours); limit.Max < need {
		if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: need, Max: need}); err == nil {
			limit.Cur = need
		}
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: limit.Cur, Max: max(limit.Cur, limit.Max)}); err != nil {
		t.Logf("raise the limit of open files: %v", err)
		if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
			t.Fatal(err)
		}
	}
	if int(limit.Cur) >= want+ours {
		return want
	}
	t.Logf("the limit of open files is %d, so the test uses fewer than %d connections", limit.Cur, want)
	return int(limit.Cur) - ours
}
