package scenarios

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// In these tests, a confirmed abcast requires the serving instances, and node-3 gets it late or never.

// notes is an application that writes down the requests of the method note, one at a time.
type notes struct {
	app *nodetest.App

	mu     sync.Mutex // guards the rest
	texts  []string
	missed int
}

func takeNotes(n *nodetest.Node) *notes {
	all := &notes{app: n.Connect(client.Options{Handlers: 1})}
	all.app.Serve("note", func(_ context.Context, r *client.Request) (client.Payload, error) {
		all.mu.Lock()
		defer all.mu.Unlock()
		all.texts = append(all.texts, r.Payload.String())
		all.missed += r.Missed
		return client.Payload{}, nil
	})
	return all
}

func (n *notes) String() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return fmt.Sprintf("%s; missed %d", strings.Join(n.texts, " "), n.missed)
}

// withNotes runs a test in a cluster of three such applications.
func withNotes(t *testing.T, test func(t *testing.T, w world, second, third *notes)) {
	t.Helper()
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		takeNotes(w.Node(1))
		second, third := takeNotes(w.Node(2)), takeNotes(w.Node(3))
		w.Sleep(time.Second)
		test(t, w, second, third)
	})
}

// confirmNote begins an abcast of node-1, and returns a function that waits for its results.
func confirmNote(t *testing.T, w world, text string) func() *client.Results {
	t.Helper()
	results := make(chan *client.Results, 1)
	w.Go(func() {
		r, err := w.Node(1).Client().Abcast(t.Context(), "note", client.Text(text),
			client.ConfirmHandler(), client.Require("serving"), client.Timeout(10*time.Second))
		if err != nil {
			t.Error(err)
			r = &client.Results{}
		}
		results <- r
	})
	w.Sleep(7 * time.Millisecond)
	return func() *client.Results { return <-results }
}

func wantNotes(t *testing.T, got *notes, want string) {
	t.Helper()
	if got.String() != want {
		t.Errorf("the application has got %q, want %q", got, want)
	}
}

func TestAnInstanceRunsTheAbcastsOfItsRestartInOrderAndGetsNoGap(t *testing.T) {
	quick.SkipHeavy(t)
	withNotes(t, func(t *testing.T, w world, second, third *notes) {
		w.Node(3).Terminate()
		w.Sleep(restart.Notice / 2)
		waiting := []func() *client.Results{confirmNote(t, w, "a")}
		check(t, w.Node(3).Wait())
		for _, text := range []string{"b", "c", "d"} {
			waiting = append(waiting, confirmNote(t, w, text))
		}
		wantNotes(t, second, "a b c d; missed 0")
		w.Sleep(time.Second)
		w.Node(3).Start()
		for n, results := range waiting {
			r := results()
			if r.Err() != nil || r.Summary.Replied != 3 || (n > 0 && !strings.Contains(fmt.Sprint(r.Waits), "node-3")) {
				t.Errorf("%+v", r)
			}
		}
		w.Sleep(restart.Arrival)
		w.must(w.Node(1), "abcast note e --confirm handler --expect 3")
		wantNotes(t, third, "a b c d e; missed 0")
	})
}

func TestAPlainAbcastNeverOvertakesOneThatWaits(t *testing.T) {
	quick.SkipHeavy(t)
	withNotes(t, func(t *testing.T, w world, _, third *notes) {
		w.Node(3).Stop()
		w.Sleep(restart.Notice)
		results := confirmNote(t, w, "000")
		w.Go(func() {
			for n := range 400 {
				_, _ = w.Node(1).Client().Abcast(t.Context(), "note", client.Text(fmt.Sprintf("%03d", n+1)))
				<-time.After(5 * time.Millisecond)
			}
		})
		w.Node(3).Start()
		r := results()
		w.Sleep(restart.Return)
		third.mu.Lock()
		defer third.mu.Unlock()
		hasRun := r.Summary.ExecutedYes == 3
		if len(third.texts) == 0 || !slices.IsSorted(third.texts) || hasRun != slices.Contains(third.texts, "000") {
			t.Errorf("node-3 has run %v after %+v", third.texts, r)
		}
	})
}

func TestAPlainAbcastAtAnyMomentOfARestartFailsNoneThatWaits(t *testing.T) {
	quick.SkipHeavy(t)
	for after := time.Duration(0); after < restart.Reconnect; after += restart.Reconnect / 8 {
		t.Run(after.String(), func(t *testing.T) {
			withNotes(t, func(t *testing.T, w world, _, third *notes) {
				w.Node(3).Stop()
				w.Sleep(2 * time.Second) // the application then tries to connect only rarely
				results := confirmNote(t, w, "first")
				w.Node(3).Start()
				w.Sleep(after)
				w.must(w.Node(1), "abcast note second")
				r := results()
				w.Sleep(restart.Return)
				hasRun := strings.Contains(third.String(), "first")
				if (r.Err() == nil) != hasRun || len(r.Failed()) > 0 || hasRun == slices.Contains(r.LeftOut, "node-3") {
					t.Errorf("node-3 has got %q after %+v", third, r)
				}
			})
		})
	}
}

func TestAnInstanceThatAnAbcastGivesUpGetsItsGap(t *testing.T) {
	quick.SkipHeavy(t)
	withNotes(t, func(t *testing.T, w world, second, third *notes) {
		w.Node(3).Stop()
		w.Sleep(restart.Notice)
		third.app.Pause()
		results := confirmNote(t, w, "a")
		w.Node(3).Start()
		w.Sleep(restart.RetryMax)
		_, err := w.Node(1).Client().Abcast(t.Context(), "note", client.Text("b"),
			client.To("node-3"), client.ConfirmHandler())
		check(t, err)
		if r := results(); !lacksOnlyThird(r) {
			t.Errorf("%+v", r)
		}
		third.app.Resume()
		w.Sleep(restart.Arrival)
		w.must(w.Node(1), "abcast note c --confirm handler")
		wantNotes(t, second, "a c; missed 0")
		wantNotes(t, third, "c; missed 1")
	})
}

func TestAnAbcastIsUnknownAfterAScaleInThatStopsTheSidecarFirst(t *testing.T) {
	withNotes(t, func(t *testing.T, w world, _, _ *notes) {
		w.Node(3).Stop()
		r := confirmNote(t, w, "a")()
		if !lacksOnlyThird(r) || r.Summary.Elapsed > restart.Return+time.Second {
			t.Errorf("%+v", r)
		}
	})
}

func TestAnAbcastReachesSidecarsThatStopTogetherWithItsOwn(t *testing.T) {
	withNotes(t, func(t *testing.T, w world, second, third *notes) {
		w.Node(1).Client() // connects before the stop
		w.Node(2).Terminate()
		w.Node(3).Terminate()
		w.Sleep(restart.Notice / 3)
		w.Node(1).Terminate()
		w.Sleep(restart.Notice / 2)
		if r := confirmNote(t, w, "a")(); r.Err() != nil || r.Summary.Replied != 3 {
			t.Errorf("%+v", r)
		}
		wantNotes(t, second, "a; missed 0")
		wantNotes(t, third, "a; missed 0")
	})
}

func TestABurstOfAbcastsReachesPresentInstancesWhileOneIsAwaited(t *testing.T) {
	quick.SkipHeavy(t)
	for count, size := range map[int]int{600: 10, 12: 1 << 20} {
		t.Run(fmt.Sprint(count), func(t *testing.T) {
			withNotes(t, func(t *testing.T, w world, second, _ *notes) {
				w.Node(3).Stop()
				sender := w.Node(1).Client()
				var burst sync.WaitGroup
				defer burst.Wait()
				for range count {
					burst.Go(func() {
						r, err := sender.Abcast(t.Context(), "note", client.Text(strings.Repeat("x", size)),
							client.ConfirmHandler(), client.Require("serving"))
						if err != nil || !lacksOnlyThird(r) {
							t.Errorf("%v, %+v", err, r)
						}
					})
					w.Sleep(time.Millisecond)
				}
				w.Sleep(restart.Return / 4)
				second.mu.Lock()
				defer second.mu.Unlock()
				if len(second.texts) != count {
					t.Errorf("node-2 has run %d of %d abcasts", len(second.texts), count)
				}
			})
		})
	}
}

// lacksOnlyThird reports whether a call is unknown because it has left out node-3.
func lacksOnlyThird(r *client.Results) bool {
	return r.Outcome == client.OutcomeUnknown && slices.Equal(r.LeftOut, []string{"node-3"})
}
