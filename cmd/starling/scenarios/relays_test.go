package scenarios

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// withRelays describes a cluster with a complete list, in which calls need relays.
func withRelays() nodetest.Options {
	const nodes = 16
	var contacts []string
	for n := range nodes {
		contacts = append(contacts, fmt.Sprintf(`"10.0.0.%d:7827"`, n+1))
	}
	source := "{kind: static, complete: true, contacts: [" + strings.Join(contacts, ", ") + "]}"
	return nodetest.Options{Nodes: nodes, Config: "tuning: {direct_max: 0}\ndiscovery: {sources: [" + source + "]}"}
}

func TestAListedInstanceThatIsDownDoesNotMakeCallsLarger(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, withRelays(), func(t *testing.T, w world) {
		caller, victim := w.Node(1), w.Node(2)
		// The caller's bytes for each copy. The cluster's total depends on the shape of the tree, which is random.
		size := func() float64 {
			const (
				bytes  = `starling_overlay_bytes_total{direction="out"}`
				copies = `starling_overlay_frames_total{direction="out",message="call"}`
			)
			caller.Multicall() // it builds the tree, and may wait for the victim
			var sizes []float64
			for range 11 {
				before := caller.Metrics()
				caller.Multicall()
				after := caller.Metrics()
				if after[copies] == before[copies] {
					t.Fatal("the caller has counted no copy")
				}
				sizes = append(sizes, (after[bytes]-before[bytes])/(after[copies]-before[copies]))
			}
			slices.Sort(sizes)
			return sizes[len(sizes)/2] // the others may include gossip
		}
		w.Sleep(spread) // only then do replies name the newest member
		healthy := size()
		victim.Kill()
		for _, wait := range []time.Duration{20 * time.Second, time.Minute} {
			w.Sleep(wait)
			if got := size(); got > 1.25*healthy {
				t.Errorf("a copy of a call needs %.0f bytes instead of %.0f", got, healthy)
			}
		}
	})
}

func TestAListedInstanceThatReturnsUnnoticedRunsOnlyWhatItsResultAdmits(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, withRelays(), func(t *testing.T, w world) {
		caller, victim := w.Node(1), w.Node(2)
		victim.Kill()
		w.Sleep(70 * time.Second)
		for _, n := range w.Except(caller, victim) { // calls from before the return arrive after it
			w.Delay(caller, n, time.Second)
		}
		var runs, admitted, denied atomic.Int32
		for n := range 12 {
			w.Go(func() {
				time.Sleep(time.Duration(n) * 100 * time.Millisecond)
				r, err := caller.Client().Multicall(t.Context(), "count", client.Payload{})
				switch {
				case err != nil:
					t.Error(err)
				case w.Verdicts(r)[victim.Name].Executed == client.No:
					denied.Add(1)
				default:
					admitted.Add(1)
				}
			})
		}
		w.Sleep(800 * time.Millisecond)
		victim.Start()
		victim.App().Serve("count", func(context.Context, *client.Request) (client.Payload, error) {
			runs.Add(1)
			return client.Payload{}, nil
		})
		w.Sleep(15 * time.Second)
		t.Logf("%d runs; %d results admit one, and %d do not", runs.Load(), admitted.Load(), denied.Load())
		if denied.Load() == 0 || runs.Load() != admitted.Load() {
			t.Error("the results contradict the handler")
		}
	})
}
