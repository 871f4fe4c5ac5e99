package scenarios

import (
	"context"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// withRoutes runs a test on two nodes with a route for the method work. Only node-1 has its application.
func withRoutes(
	t *testing.T, keys string, test func(t *testing.T, w world, start func() (stop func()), runs *atomic.Int32),
) {
	o := twoContacts(true)
	o.Config += "\nforward: [{method: work, url: 'http://127.0.0.1:8080/'" + keys + "}," +
		" {method: flush, url: 'http://127.0.0.1:8080/flush'}]"
	inCluster(t, o, func(t *testing.T, w world) {
		var runs atomic.Int32
		w.Node(1).ServeHTTP(8080, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		count := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { runs.Add(1) })
		w.Sleep(spread)
		test(t, w, func() func() { return w.Node(2).ServeHTTP(8080, count).Kill }, &runs)
	})
}

func (w world) later(d time.Duration, do func()) {
	w.Go(func() {
		<-time.After(d)
		do()
	})
}

func TestAMulticallWaitsForTheApplicationOfARouteAndRunsOnce(t *testing.T) {
	for _, flags := range []string{
		"", " --stream", " --batch 1", " --min-replies 2", " --require serving", " --node node-2",
	} {
		withRoutes(t, "", func(t *testing.T, w world, start func() func(), runs *atomic.Int32) {
			w.later(2*time.Second, func() { start() })

			took := w.wantRun("multicall work"+flags, true)

			w.Sleep(time.Minute)
			if isExcused := strings.Contains(flags, "serving"); isExcused && (took > spread || runs.Load() != 0) {
				t.Errorf("an excused instance was awaited for %v, and ran %d times", took, runs.Load())
			} else if !isExcused && (took > 3*time.Second || runs.Load() != 1) {
				t.Errorf("%q: took %v and ran %d times, want one run soon after two seconds", flags, took, runs.Load())
			}
		})
	}
}

func TestADeadApplicationOfARouteDelaysCallsOnlyForOneTimeout(t *testing.T) {
	withRoutes(t, "", func(t *testing.T, w world, start func() func(), _ *atomic.Int32) {
		for _, outage := range []string{"first", "second"} {
			if took := w.wantRun("multicall work", false, "no_handler", "raise the timeout"); took < 4*time.Second {
				t.Errorf("the first call of the %s outage failed after %v", outage, took)
			}
			w.Sleep(spread)
			if took := w.wantRun("multicall work", false, "no_handler"); took > spread/10 {
				t.Errorf("a later call of the %s outage took %v", outage, took)
			}
			stop := start()
			w.wantRun("multicall work", true)
			stop()
		}
	})
}

func TestNeitherAnAbcastNorACallWithARepetitionIsSentAgain(t *testing.T) {
	for command, keys := range map[string]string{
		"abcast work --confirm handler": "",
		"multicall work":                ", recover: flush, repeat: true",
	} {
		withRoutes(t, keys, func(t *testing.T, w world, _ func() func(), _ *atomic.Int32) {
			if took := w.wantRun(command, false, "no_handler"); took > spread/10 {
				t.Errorf("%s took %v", command, took)
			}
		})
	}
}

func TestAMulticallBetweenTheStopsOfAnApplicationAndItsSidecarWaitsForBoth(t *testing.T) {
	inCluster(t, twoContacts(true), func(_ *testing.T, w world) {
		n := w.Node(2)
		n.App().Kill()
		var call sync.WaitGroup
		call.Go(func() { w.wantRun("multicall demo.echo", true, "2 of 2 replied") })
		w.Sleep(spread / 10)
		n.Stop()
		n.Start()
		connectApp(n)
		call.Wait()
	})
}

// When the caller resumes, the news of both sidecars races with the start of the call. Only some orders are dangerous.
func TestAStalledCallerDoesNotAskTheNextSidecarAtAnAddressTwice(t *testing.T) {
	const config = "discovery: {sources: [{kind: static, contacts: [10.0.0.1, 10.0.0.2, 10.0.0.3], complete: true}]}"
	for range 16 {
		inCluster(t, nodetest.Options{Nodes: 3, Config: config}, func(t *testing.T, w world) {
			for _, n := range w.Nodes() {
				n.App().Serve("job", nodetest.Echo)
			}
			w.Sleep(15 * time.Second)
			w.Node(1).Pause()
			var call sync.WaitGroup
			call.Go(func() { _, _ = w.Node(1).Client().Multicall(w.Context(), "job", client.Text("")) })
			w.Node(2).Stop()
			next := w.AddAt("next", netip.MustParseAddrPort(w.Node(2).Address()).Addr())
			next.Start()
			var runs atomic.Int32
			next.Connect(client.Options{}).Serve("job", func(context.Context, *client.Request) (client.Payload, error) {
				runs.Add(1)
				return client.Payload{}, nil
			})
			w.Sleep(time.Second)

			w.Node(1).Resume()

			call.Wait()
			if runs.Load() > 1 {
				t.Errorf("the job has run %d times", runs.Load())
			}
		})
	}
}

func TestACallThatIsAskedAgainEndsWhenItsCallerCancelsIt(t *testing.T) {
	withRoutes(t, "", func(t *testing.T, w world, start func() func(), runs *atomic.Int32) {
		ctx, cancel := context.WithCancel(w.Context())
		w.later(spread, cancel)
		if _, err := w.Node(1).Client().Multicall(ctx, "work", client.Text("")); err == nil {
			t.Error("the canceled call has results")
		}
		w.Sleep(spread / 10)
		start()
		w.Sleep(time.Minute)
		if runs.Load() != 0 {
			t.Error("the request ran after its caller had gone")
		}
	})
}

func TestCallsThatWaitForACrashedApplicationLeaveRoomForOthers(t *testing.T) {
	crashes := map[string]func(w world){
		"work":              func(world) {},
		nodetest.EchoMethod: func(w world) { w.Node(2).App().Kill() },
	}
	for method, crash := range crashes {
		withRoutes(t, "", func(t *testing.T, w world, _ func() func(), _ *atomic.Int32) {
			crash(w)
			app := w.Node(1).Client()
			var calls sync.WaitGroup
			for range 700 { // more than a session can have open
				calls.Go(func() { _, _ = app.Multicall(w.Context(), method, client.Text("")) })
				w.Sleep(time.Second / 250)
			}
			began := time.Now()
			r, err := app.Multicall(w.Context(), "starling.ping", client.Text(""))
			if err != nil || r.Err() != nil || time.Since(began) > spread/10 {
				t.Errorf("beside calls to %s, a ping took %v, and had the error %v", method, time.Since(began), err)
			}
			calls.Wait()
		})
	}
}
