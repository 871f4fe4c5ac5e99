package overlay

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// A real node has the real core and replies to each call with its name.
type real struct {
	*Overlay
	handler *recorder
	done    chan protocol.CallDone
	stop    func()
}

func newReal(t testing.TB, name string, contacts ...string) *real {
	t.Helper()
	return startReal(t, testConfig(t, name), contacts...)
}

func startReal(t testing.TB, cfg Config, contacts ...string) *real {
	t.Helper()
	name := cfg.Name
	o, err := New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	r := &real{Overlay: o, handler: &recorder{}, done: make(chan protocol.CallDone, 10)}
	r.handler.do = func(out protocol.Output) {
		switch out := out.(type) {
		case protocol.Dispatch:
			o.Submit(protocol.LocalResult{ID: out.ID, Result: protocol.Result{
				Outcome: protocol.Replied, Executed: protocol.ExecutedYes, Stage: protocol.StageFinished, Payload: []byte(name),
			}})
		case protocol.CallDone:
			r.done <- out
		default:
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- o.Run(ctx, r.handler) }()
	r.stop = func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("%s ended: %v", name, err)
		}
	}
	var list []protocol.Contact
	for _, c := range contacts {
		list = append(list, protocol.Contact{Addrs: []string{c}})
	}
	o.Contacts(list)
	return r
}

func (r *real) awaitMembers(t testing.TB, status protocol.Status, want int) {
	t.Helper()
	count := func() (n int) {
		for _, m := range r.Roster().Members {
			if m.Status == status {
				n++
			}
		}
		return n
	}
	waitUntil(t, func() string {
		return fmt.Sprintf("%s knows %d members %v, want %d; stats %+v", r.Self().Name, count(), status, want, r.Stats())
	}, func() bool { return count() == want })
}

// call calls all nodes and returns the results.
func (r *real) call(t testing.TB, ref uint64) (names []string) {
	t.Helper()
	r.Submit(protocol.StartCall{Ref: ref, Request: protocol.Request{Mode: protocol.ModeCall, Method: "m", Payload: make([]byte, 32)}, Budget: patience})
	select {
	case <-r.done:
	case <-time.After(2 * patience):
		t.Fatal("the call did not end")
	}
	r.handler.mu.Lock()
	defer r.handler.mu.Unlock()
	for _, out := range r.handler.told {
		if v, ok := out.(protocol.CallVerdict); ok && v.Ref == ref {
			names = append(names, fmt.Sprint(string(v.Result.Payload), " ", v.Verdict))
		}
	}
	r.handler.told = nil
	slices.Sort(names)
	return names
}

func TestNodesFormAClusterCallEachOtherAndLeave(t *testing.T) {
	a := newReal(t, "a")
	defer a.stop()
	var nodes []*real
	for _, name := range []string{"b", "c", "d", "e"} {
		n := newReal(t, name, a.Addr().String())
		defer func() {
			if name != "e" {
				n.stop()
			}
		}()
		nodes = append(nodes, n)
	}
	for _, n := range append(nodes, a) {
		n.awaitMembers(t, protocol.StatusAlive, 5)
	}
	for ref, n := range append(nodes, a) {
		if got := fmt.Sprint(n.call(t, uint64(ref+1))); got != "[a replied b replied c replied d replied e replied]" {
			t.Errorf("%s got %s", n.Self().Name, got)
		}
	}
	e := nodes[3]
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := e.Leave(ctx); err != nil {
		t.Error(err)
	}
	e.stop()
	for _, n := range append(nodes[:3], a) {
		n.awaitMembers(t, protocol.StatusLeft, 1)
		n.awaitMembers(t, protocol.StatusAlive, 4)
	}
}

// BenchmarkMulticall calls five nodes in one process, with 32 bytes in both directions.
func BenchmarkMulticall(b *testing.B) {
	var cluster []*real
	for i := range 5 {
		var contacts []string
		if i > 0 {
			contacts = []string{cluster[0].Addr().String()}
		}
		n := newReal(b, fmt.Sprint("n", i), contacts...)
		defer n.stop()
		cluster = append(cluster, n)
	}
	for _, n := range cluster {
		n.awaitMembers(b, protocol.StatusAlive, 5)
	}
	var took []time.Duration
	ref := uint64(1000)
	for b.Loop() {
		ref++
		start := time.Now()
		if got := cluster[0].call(b, ref); len(got) != 5 {
			b.Fatalf("answers %v", got)
		}
		took = append(took, time.Since(start))
	}
	slices.Sort(took)
	b.ReportMetric(float64(took[len(took)/2].Microseconds()), "p50-µs")
	for _, q := range []int{75, 85, 90, 93, 95, 97} {
		b.Logf("p%d %v", q, took[len(took)*q/100])
	}
	b.ReportMetric(float64(took[len(took)*99/100].Microseconds()), "p99-µs")
}
