package loadtest

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/tests/clustertest"
)

// These flags turn the tests into measurements of larger clusters.
var (
	members   = flag.Int("members", 300, "simulated members in TestASidecarAmongSimulatedMembers")
	listed    = flag.Bool("listed", false, "let discovery list all simulated members, instead of one")
	settleFor = flag.Duration("settle", 0, "time between the join and the first measurement")
	left      = flag.Int("left", 3000, "members that have left in TestASidecarJoinsAClusterWithALongHistory")
	forgotten = flag.Int("forgotten", 1000, "tombstones in TestASidecarJoinsAClusterWithALongHistory")
)

// chartMemory is the memory limit of the chart, in bytes.
const chartMemory = 128 << 20

// oldSidecar is the name of a sidecar that stands for one with a long history.
const oldSidecar = "old"

// among starts a sidecar. Its discovery reads a file with one contact, which list replaces.
func among(t *testing.T, s *simulated, name, contact string) (w *clustertest.Cluster, list func(...string)) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("the measurements need /proc")
	}
	t.Setenv("GOMEMLIMIT", strconv.Itoa(chartMemory))
	path := filepath.Join(t.TempDir(), "contacts")
	list = func(addrs ...string) {
		if err := os.WriteFile(path+".next", []byte(strings.Join(addrs, "\n")), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(path+".next", path); err != nil {
			t.Fatal(err)
		}
	}
	list(contact)
	configure := func(_ string, c *localcluster.Settings) {
		c.Name, c.Cluster, c.ExtraYAML = name, simulatedCluster, clustertest.HTTP
		if name == oldSidecar {
			c.ExtraYAML += clustertest.SlowDetection // its contact answers no ping while it sends the list
		}
		c.Sources = fmt.Sprintf("[{kind: file, path: %q, format: list, complete: %t}]", path, *listed)
	}
	options := localcluster.Options{Nodes: 1, NoApps: true, Key: s.key.Reveal(), Change: configure}
	w = clustertest.New(t, options)
	if err := w.Start(w.WaitContext(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	return w, list
}

// awaitMembers waits until a sidecar has joined, and knows some numbers of members.
func awaitMembers(w *clustertest.Cluster, b *localcluster.Node, alive, left int) {
	w.Await(fmt.Sprintf("the sidecar knows %d living members and %d that left", alive, left), 5*time.Second, func() error {
		<-time.After(100 * time.Millisecond) // each request costs CPU time of the sidecar
		s, err := b.Client().Status(w.WaitContext(time.Second))
		if err == nil && (int(s.GetAlive()) != alive || int(s.GetLeft()) != left || s.GetPhase() != "joined") {
			return fmt.Errorf("%d alive, %d left, phase %s", s.GetAlive(), s.GetLeft(), s.GetPhase())
		}
		return err
	})
}

// cpuTime returns the CPU time of the threads of a sidecar.
func cpuTime(t *testing.T, b *localcluster.Node) (sum time.Duration) {
	t.Helper()
	paths, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", b.PID()))
	for _, path := range paths {
		text, _ := os.ReadFile(path) // the thread may have ended
		var ran time.Duration
		_, _ = fmt.Sscan(string(text), &ran)
		sum += ran
	}
	if sum == 0 {
		t.Skip("the kernel does not report the CPU time of threads")
	}
	return sum
}

// checkPeak logs the highest memory of a sidecar, including the pages of the binary.
func checkPeak(t *testing.T, which string, b *localcluster.Node) {
	t.Helper()
	t.Logf("%s: at most %d MiB", which, b.PeakMemory()>>20)
	if b.PeakMemory() > chartMemory {
		t.Errorf("%s has exceeded the memory limit of the chart", which)
	}
}

// TestASidecarAmongSimulatedMembers measures a sidecar without load, and during ten changes per second.
func TestASidecarAmongSimulatedMembers(t *testing.T) {
	const changeEvery = 100 * time.Millisecond
	s := simulate(t, *members, 0, 0)
	w, list := among(t, s, "real", s.contact.Addrs[0])
	b := w.Node(1)
	awaitMembers(w, b, *members+1, 0)
	t.Logf("join: %v of CPU time", cpuTime(t, b).Round(time.Millisecond))
	s.isOpen.Store(true)
	if *listed {
		addrs := []string{b.Address(), s.contact.Addrs[0]}
		for _, m := range s.living {
			addrs = append(addrs, m.Addrs[0])
		}
		list(addrs...)
	}
	announce := s.announcer(b.Address())
	events := w.WatchMembers(b)
	<-time.After(*settleFor)

	before := cpuTime(t, b)
	<-time.After(*measureFor)
	t.Logf("idle: %.1f millicores", 1000*(cpuTime(t, b)-before).Seconds()/measureFor.Seconds())

	steps := max(1, int(*measureFor/changeEvery)/2) * 2
	change := func(what string, record func(step int) protocol.Record) {
		before, ticks := cpuTime(t, b), time.NewTicker(changeEvery)
		defer ticks.Stop()
		for step := range steps {
			announce(record(step))
			<-ticks.C
		}
		t.Logf("%s: %.2f ms", what, 1000*(cpuTime(t, b)-before).Seconds()/float64(steps))
	}
	change("a member changes its entry", func(step int) protocol.Record { return s.living[step%len(s.living)].record() })
	first := s.living[0].Name
	change("a member joins or leaves", s.roll)
	awaitMembers(w, b, *members+1, steps/2)
	w.AwaitEvent(events, "left", first, time.Second)
	checkPeak(t, "the sidecar", b)
}

// TestASidecarJoinsAClusterWithALongHistory lets a sidecar get the list from another one.
func TestASidecarJoinsAClusterWithALongHistory(t *testing.T) {
	s := simulate(t, 1, *left, *forgotten)
	first, _ := among(t, s, oldSidecar, s.contact.Addrs[0])
	old := first.Node(1)
	awaitMembers(first, old, 2, *left)
	began := time.Now()
	w, _ := among(t, s, "new", old.Address())
	joiner := w.Node(1)
	awaitMembers(w, joiner, 3, *left)
	t.Logf("join: %v, and %v of CPU time", time.Since(began).Round(time.Millisecond),
		cpuTime(t, joiner).Round(time.Millisecond))
	t.Logf("received: %.1f MB", w.Metrics(joiner)[`starling_overlay_bytes_total{direction="in"}`]/1e6)
	checkPeak(t, "the old sidecar", old)
	checkPeak(t, "the new sidecar", joiner)
}
