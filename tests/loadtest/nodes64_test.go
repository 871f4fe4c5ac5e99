// Package loadtest has the tests that need many processes or much CPU time. They need -short=false.
// `make verify` runs them while no other tests run.
//
// This package is not public API, and can change in any release.
package loadtest

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	_ "github.com/starlingmesh/starling/internal/testing/quick" // -short is the default
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/tests/clustertest"
)

func TestMain(m *testing.M) {
	flag.Parse()
	if testing.Short() {
		fmt.Println("skipped without -short=false: these tests start 64 processes")
		return
	}
	clustertest.Main(m)
}

const clusterSize = 64

// start starts 64 sidecars that have only three contacts.
func start(t *testing.T) *clustertest.Cluster {
	t.Helper()
	began := time.Now()
	w := clustertest.New(t, localcluster.Options{Nodes: clusterSize, NoApps: true, Faults: true, Change: clustertest.Seeds(t, 3)})
	if err := w.Start(w.WaitContext(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	for _, b := range w.Nodes() {
		w.Serve(b, localcluster.EchoMethod, clustertest.Echo)
	}
	w.Await("every directory is complete", 10*time.Second, func() error { return w.Complete(clusterSize) })
	w.LogDuration("64 processes from nothing", began, 10*time.Second)
	return w
}

func TestSixtyFourFromThreeContactsBecomeOneCluster(t *testing.T) {
	w := start(t)
	w.Await("one component of views of at most 5", 10*time.Second, func() error { return w.OneComponent(5) })

	caller := w.Nodes()[rand.IntN(clusterSize)]
	began := time.Now()
	w.WantVerdicts(w.Multicall(caller), nil)
	w.LogDuration("a multicall from "+caller.Name, began, time.Second)
	began = time.Now()
	for _, b := range w.Nodes() {
		w.WantVerdicts(w.Multicall(b), nil)
	}
	w.LogDuration("a multicall from each of 64", began, 10*time.Second)

	began = time.Now()
	a, err := caller.Client().Abcast(t.Context(), localcluster.EchoMethod, client.Text("hello"), client.ConfirmHandler())
	if err != nil {
		t.Fatal(err)
	}
	w.LogDuration("an abcast confirmed by all handlers", began, time.Second)
	w.WantVerdicts(a, nil)
	for _, v := range a.Verdicts {
		if v.Verdict != client.Delivered {
			t.Errorf("%s: %s, want delivered", v.Name, v.Verdict)
		}
	}
}

func TestAKilledAndAPausedSidecarOfSixtyFour(t *testing.T) {
	w := start(t)
	w.Await("one component of views of at most 5", 10*time.Second, func() error { return w.OneComponent(5) })
	killed, paused := w.Node(20), w.Node(40)

	others := w.Except(killed)
	news := w.WatchMembers(others...)
	killed.Kill()
	w.AwaitEvent(news, "down", killed.Name, 1500*time.Millisecond)
	w.WantEvents(news, "down", "", 1)

	others = w.Except(killed, paused)
	news = w.WatchMembers(append(others, paused)...)
	quiet := news[:len(others)]
	paused.Pause()
	began := time.Now()
	w.GrowingTimeout(2*time.Second, func(timeout time.Duration) error { return askBesidePaused(t, w, others, paused, timeout) })
	w.AwaitEvent(quiet, "down", paused.Name, 6*time.Second-time.Since(began))

	paused.Resume()
	w.AwaitEvent(quiet, "up", paused.Name, 6*time.Second)
	w.Await("63 replies", 10*time.Second, func() error { return replied(w.Multicall(paused), clusterSize-1) })
	ticks := time.NewTicker(time.Second)
	defer ticks.Stop()
	for range 6 { // an accusation would arrive within this time
		<-ticks.C
		if err := replied(w.Multicall(paused), clusterSize-1); err != nil {
			t.Error(err)
		}
	}
	w.WantEvents(quiet, "down", paused.Name, 1)
	w.WantEvents(quiet, "down", "", 1)
	for _, b := range others {
		w.WantEvents(news, "suspect", b.Name, 0)
		w.WantEvents(news, "down", b.Name, 0)
	}
}

// askBesidePaused calls all nodes. Each of the others must reply. The result of the paused node must state that its handler may
// have run. An error means that the timeout was too short for the others.
func askBesidePaused(t *testing.T, w *clustertest.Cluster, others []*localcluster.Node, paused *localcluster.Node, timeout time.Duration) error {
	t.Helper()
	began := time.Now()
	var last time.Duration
	byName := map[string]client.NodeVerdict{}
	for v, err := range others[0].Client().MulticallStream(t.Context(), localcluster.EchoMethod, client.Text("hello"), client.Timeout(timeout)) {
		if err != nil {
			return err
		}
		if _, twice := byName[v.Name]; twice {
			t.Errorf("two results for %s", v.Name)
		}
		if byName[v.Name] = v; v.Verdict == client.Replied {
			last = time.Since(began)
		}
	}
	w.LogDuration("a multicall beside a paused node", began, timeout)
	t.Logf("the last reply came after %v", last.Round(time.Microsecond))
	for _, b := range others {
		if v := byName[b.Name]; v.Verdict != client.Replied {
			return fmt.Errorf("%s: %+v, want a reply", b.Name, v)
		}
	}
	if v, asked := byName[paused.Name]; !asked && timeout > 2*time.Second {
		return nil // the other nodes had already declared the node down when this call started
	} else if !slices.Contains([]client.Verdict{client.TimedOut, client.Unreachable, client.Down, client.Lost}, v.Verdict) || v.Executed != client.Maybe {
		t.Errorf("the paused node: %+v, want a failure, executed maybe", v)
	}
	return nil
}

func replied(a *client.Results, want int) error {
	if a.Summary.Replied != want {
		return fmt.Errorf("%d replied, want %d: %+v", a.Summary.Replied, want, a.Summary)
	}
	return nil
}

// busyFor is the duration of the CPU load.
const busyFor = time.Minute

// Starling promises this for a machine with two cores and no other load. Therefore no other test may run.
func TestBesideBusyLoopsNobodyIsDeclaredDown(t *testing.T) {
	w := start(t)
	news := w.WatchMembers(w.Nodes()...)
	stop := busyLoops(t, max(2, runtime.NumCPU()))
	end := time.After(busyFor)
	calls, late := 0, 0
	ticks := time.NewTicker(time.Second)
	defer ticks.Stop()
	for running := true; running; {
		select {
		case <-ticks.C:
			calls++
			limit := client.Timeout(5 * time.Second) // it expires only if a node gets no CPU time for seconds, which is the failure that the test detects
			if a := w.Multicall(w.Nodes()[rand.IntN(clusterSize)], limit); a.Summary.Replied != clusterSize {
				late++
			}
		case <-end:
			running = false
		}
	}
	stop()
	t.Logf("%v with busy loops: %d multicalls, %d of them without all 64 replies", busyFor, calls, late)
	w.WantEvents(news, "down", "", 0)
	suspicions := 0
	for _, n := range news {
		suspicions += len(n.Events("suspect", ""))
	}
	t.Logf("%d suspicions, all refuted", suspicions)
	if late > 0 {
		t.Errorf("%d of %d multicalls lacked replies within 5 s", late, calls)
	}
}

// busyLoops starts n processes that use as much CPU time as possible.
func busyLoops(t *testing.T, n int) (stop func()) {
	t.Helper()
	var all []*exec.Cmd
	for range n {
		c := exec.CommandContext(t.Context(), "sh", "-c", "while :; do :; done")
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		all = append(all, c)
	}
	stop = sync.OnceFunc(func() {
		for _, c := range all {
			_ = c.Process.Kill() // Wait returns after it
			_ = c.Wait()
		}
	})
	t.Cleanup(stop)
	return stop
}
