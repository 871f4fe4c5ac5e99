package clustertest

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/internal/testing/freeport"
	"github.com/starlingmesh/starling/internal/testing/poll"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/rpc/client"
)

// HangTimeout is the minimum time that a test waits for an event. Only a hang reaches it, also on the slowest machine.
// The methods of Cluster have a parameter for the time that users can expect on an idle machine. It is logged, and no
// test fails because of it.
const HangTimeout = 3 * time.Minute

// patience returns the time to wait for an event. It is longer than HangTimeout if users can expect a long time.
func patience(bound time.Duration) time.Duration { return max(HangTimeout, 10*bound) }

// SlowDetection is a value for Settings.ExtraYAML. With it, a sidecar that gets no CPU time for a minute is not
// suspected. The end of a process is still detected at once.
const SlowDetection = "tuning: {detection_factor: 30}\n"

// A Cluster is a cluster in a test. Its methods end the test if an expected event does not happen.
type Cluster struct {
	*localcluster.Cluster
	t *testing.T
}

// New creates a cluster that does not run yet. It ends with the test. If the test fails, the ends of the logs are
// shown.
func New(t *testing.T, o localcluster.Options) *Cluster {
	t.Helper()
	if o.Key == "" {
		o.Key = keys.New().Reveal()
	}
	o.Binary = binary
	f, err := localcluster.New(o)
	if err != nil {
		t.Fatal(err)
	}
	w := &Cluster{Cluster: f, t: t}
	t.Cleanup(func() {
		w.checkLogs()
		if err := f.Close(); err != nil {
			t.Errorf("close the cluster: %v", err)
		}
	})
	return w
}

// Start starts a cluster and waits until all nodes know each other. Each node serves the example application, in its
// own process or, with o.NoApps, in this one.
func Start(t *testing.T, o localcluster.Options) *Cluster {
	t.Helper()
	w := New(t, o)
	ctx := w.WaitContext(10 * time.Second)
	if err := w.Start(ctx); err != nil {
		t.Fatal(err)
	}
	if o.NoApps {
		for _, b := range w.Nodes() {
			w.Serve(b, localcluster.EchoMethod, Echo)
		}
	}
	if err := w.AwaitAll(ctx, o.Nodes); err != nil {
		t.Fatal(err)
	}
	return w
}

// Echo is a handler that returns its payload.
func Echo(_ context.Context, r *client.Request) (client.Payload, error) { return r.Payload, nil }

// Serve registers a handler of this process at a node.
func (w *Cluster) Serve(b *localcluster.Node, method string, h client.Handler) {
	w.t.Helper()
	if err := b.Client().Handle(w.t.Context(), method, h); err != nil {
		w.t.Fatalf("%s: %v", b.Name, err)
	}
}

// Node returns the node with a number, from 1.
func (w *Cluster) Node(n int) *localcluster.Node { return w.Nodes()[n-1] }

// Except returns all nodes except some.
func (w *Cluster) Except(without ...*localcluster.Node) []*localcluster.Node {
	var rest []*localcluster.Node
next:
	for _, b := range w.Nodes() {
		for _, x := range without {
			if x == b {
				continue next
			}
		}
		rest = append(rest, b)
	}
	return rest
}

// WaitContext returns a context that ends with the test, or when only a hang can explain the delay.
func (w *Cluster) WaitContext(bound time.Duration) context.Context {
	ctx, cancel := context.WithTimeoutCause(w.t.Context(), patience(bound), fmt.Errorf("no success within %v", patience(bound)))
	w.t.Cleanup(cancel)
	return ctx
}

// Await calls so until it returns nil, and logs how long that took. It ends the test when only a hang can explain the
// delay.
func (w *Cluster) Await(what string, bound time.Duration, so func() error) time.Duration {
	w.t.Helper()
	began := time.Now()
	if err := poll.Within(patience(bound), 10*time.Millisecond, so); err != nil {
		w.t.Fatalf("%s: %v", what, err)
	}
	return w.LogDuration(what, began, bound)
}

// LogDuration logs how long something took, and the time that users can expect on an idle machine.
func (w *Cluster) LogDuration(what string, began time.Time, bound time.Duration) time.Duration {
	w.t.Helper()
	took := time.Since(began)
	w.t.Logf("%s: %v (bound %v)", what, took.Round(time.Millisecond), bound)
	return took
}

// GrowingTimeout repeats a call until it returns nil, each time with twice the timeout, because a slow machine needs
// more time.
func (w *Cluster) GrowingTimeout(timeout time.Duration, call func(timeout time.Duration) error) {
	w.t.Helper()
	for err := call(timeout); err != nil; err = call(timeout) {
		if timeout *= 2; timeout > HangTimeout {
			w.t.Fatal(err)
		}
	}
}

// Run runs the program and returns its output and exit code, or -1 if it had to be killed.
func (w *Cluster) Run(args ...string) (said string, code int) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), HangTimeout)
	defer cancel()
	c := exec.CommandContext(ctx, binary, args...)
	out, err := c.CombinedOutput()
	if c.ProcessState == nil {
		w.t.Fatalf("starling %s: %v", strings.Join(args, " "), err)
	}
	return string(out), c.ProcessState.ExitCode()
}

// Seeds returns a function for Options.Change that gives all nodes the addresses of the first n as a static list.
func Seeds(t *testing.T, n int) func(name string, s *localcluster.Settings) {
	t.Helper()
	listen := map[string]string{}
	var list []string
	for i := range n {
		addr := freeport.Address(t)
		listen[fmt.Sprintf("node-%d", i+1)] = addr
		list = append(list, addr)
	}
	return func(name string, s *localcluster.Settings) {
		s.Sources = fmt.Sprintf("[{kind: static, complete: false, contacts: [%s]}]", strings.Join(list, ", "))
		if addr, ok := listen[name]; ok {
			s.Listen = addr
		}
	}
}

// checkLogs fails the test if a sidecar has panicked or has a data race. After a failure it shows the end of each log.
func (w *Cluster) checkLogs() {
	const most = 1500
	for _, b := range w.Nodes() {
		text, err := os.ReadFile(b.LogFile())
		if err != nil {
			continue // the node was never started
		}
		for _, bad := range []string{"panic: ", "fatal error: ", "DATA RACE"} {
			if at := bytes.Index(text, []byte(bad)); at >= 0 {
				w.t.Errorf("%s: %s", b.Name, text[at:min(len(text), at+4*most)])
			}
		}
		if w.t.Failed() && len(w.Nodes()) <= 8 {
			w.t.Logf("the end of the log of %s:\n%s", b.Name, text[max(0, len(text)-most):])
		}
	}
}
