package localcluster_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/localcluster"
	"github.com/starlingmesh/starling/internal/localcluster/clustertest"
	"github.com/starlingmesh/starling/rpc/client"
)

func withHTTP(_ string, s *localcluster.Settings) { s.ExtraYAML = clustertest.HTTP }

// running waits until the application of a node is handling the given number of requests.
func running(w *clustertest.Cluster, b *localcluster.Node, want float64) {
	w.Await(fmt.Sprintf("%s works on %v requests", b.Name, want), time.Second, func() error {
		if got := w.Metrics(b)[`starling_rpc_open{what="requests"}`]; got != want {
			return fmt.Errorf("%v", got)
		}
		return nil
	})
}

func TestAnApplicationKilledInTheMiddleOfACallIsHandlerGone(t *testing.T) {
	w := clustertest.Start(t, localcluster.Options{Nodes: 3, Change: withHTTP})
	caller, victim := w.Node(1), w.Node(2)
	const budget = time.Minute
	var verdict *client.NodeVerdict
	var failed error
	done := make(chan struct{})
	go func() {
		defer close(done)
		verdict, failed = caller.Client().Call(t.Context(), victim.Name, localcluster.SleepMethod, client.Text("1h"), client.Timeout(budget))
	}()
	running(w, victim, 1)
	began := time.Now()
	victim.KillApp()
	<-done
	w.LogDuration("the verdict on a killed application", began, time.Second)
	if failed != nil {
		t.Fatal(failed)
	}
	if v := verdict; v.Verdict != client.HandlerGone || v.Executed != client.Maybe || v.Elapsed > budget/2 || v.Reason == "" {
		t.Errorf("got %+v, want the verdict handler_gone with executed maybe", v)
	}
	w.Await("nobody serves there any more", time.Second, func() error {
		a := w.Multicall(caller)
		for _, v := range a.Verdicts {
			if v.Name == victim.Name && (v.Verdict != client.NoHandler || v.Executed != client.No) {
				return fmt.Errorf("%s: %s, executed %s", v.Name, v.Verdict, v.Executed)
			}
		}
		return nil
	})
	w.Await("all know that nobody serves there", time.Second, func() error { return w.Serving(2) })
	if err := w.StartApp(victim); err != nil {
		t.Fatal(err)
	}
	if err := w.AwaitAll(w.WaitContext(time.Second), 3); err != nil {
		t.Error(err)
	}
	w.WantVerdicts(w.Multicall(caller), nil)
}

func TestAHandlerSlowerThanTheTimeoutIsTimedOutAndCanceled(t *testing.T) {
	w := clustertest.Start(t, localcluster.Options{Nodes: 3, Change: withHTTP})
	w.GrowingTimeout(500*time.Millisecond, func(timeout time.Duration) error {
		a, err := w.Node(1).Client().Multicall(t.Context(), localcluster.SleepMethod, client.Text("1h"), client.Timeout(timeout))
		if err != nil {
			return err
		}
		for _, v := range a.Verdicts {
			if v.Verdict != client.TimedOut || v.Executed != client.Maybe || v.Stage != client.Started {
				return fmt.Errorf("%s: %s, executed %s, stage %s (%s); want timed_out, maybe, started", v.Name, v.Verdict, v.Executed, v.Stage, v.Reason)
			}
		}
		return nil
	})
	for _, b := range w.Nodes() { // each handler ended when its context was canceled
		running(w, b, 0)
	}
}

func TestACallerThatGivesUpStopsTheHandlers(t *testing.T) {
	w := clustertest.Start(t, localcluster.Options{Nodes: 3, Change: withHTTP})
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	ended := make(chan error, 1)
	go func() {
		_, err := w.Node(1).Client().Multicall(ctx, localcluster.SleepMethod, client.Text("1h"), client.Timeout(time.Minute))
		ended <- err
	}()
	for _, b := range w.Nodes() {
		running(w, b, 1)
	}
	giveUp()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("the call ended with %v", err)
	}
	for _, b := range w.Nodes() { // the handlers end long before their sleep is over
		running(w, b, 0)
	}
}

// fault runs `starling fault` on a node.
func fault(t *testing.T, w *clustertest.Cluster, b *localcluster.Node, args ...string) {
	t.Helper()
	if said, code := w.Run(append([]string{"fault", "--admin-socket", b.AdminSocket()}, args...)...); code != 0 {
		t.Fatalf("starling fault %s: exit code %d: %s", strings.Join(args, " "), code, said)
	}
}

// wantUnreachable wants one result from each node for a caller that has no connection: a reply from its own application, and
// "unreachable" from the others when the timeout expires.
func wantUnreachable(t *testing.T, w *clustertest.Cluster, caller *localcluster.Node, which string) {
	t.Helper()
	var a *client.Results
	w.GrowingTimeout(time.Second, func(timeout time.Duration) error {
		began := time.Now()
		a = w.Multicall(caller, client.Timeout(timeout))
		w.LogDuration(which, began, timeout)
		if a.Summary.Replied != 1 {
			return fmt.Errorf("%s: %d replies, want only the reply of the caller's own application: %+v", which, a.Summary.Replied, a.Verdicts)
		}
		return nil
	})
	w.WantVerdicts(a, w.Except(caller), client.Unreachable)
	for _, v := range a.Verdicts {
		if v.Name != caller.Name && (v.Executed == client.Yes || v.Reason == "") {
			t.Errorf("%+v", v)
		}
	}
}

// A node that is cut off loses all connections and cannot open new ones. A node that is stalled keeps its connections, but
// receives no data.
func TestACallerThatIsCutOffGetsUnreachableForAllOthers(t *testing.T) {
	for _, kind := range []string{"cut", "stall"} {
		t.Run(kind, func(t *testing.T) {
			w := clustertest.Start(t, localcluster.Options{Nodes: 5, Faults: true})
			caller := w.Node(3)
			others := w.Except(caller)
			fault(t, w, caller, kind, "*", "--for", "10m")
			wantUnreachable(t, w, caller, "the first multicall")
			wantUnreachable(t, w, caller, "the second")
			// The others detect that the node is down, and continue without it.
			w.Await("the four others call it down", 6*time.Second, func() error { return w.Complete(4, caller) })
			wantUnreachable(t, w, caller, "one when the others have given it up")
			if a := w.Multicall(others[0]); a.Summary.Replied != 4 {
				t.Errorf("%d of the four others replied: %+v", a.Summary.Replied, a.Verdicts)
			}
			fault(t, w, caller, "clear")
			if err := w.AwaitAll(w.WaitContext(20*time.Second), 5); err != nil {
				t.Fatal(err)
			}
			w.WantVerdicts(w.Multicall(caller), nil)
		})
	}
}
