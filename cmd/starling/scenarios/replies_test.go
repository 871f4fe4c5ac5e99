package scenarios

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// reportSize is the size of a reply that relays still carry.
const reportSize = 8000

// leadCallsThroughOnePeer delays all other paths of the caller, so that one peer forwards its calls to all nodes.
func (w world) leadCallsThroughOnePeer(caller *nodetest.Node) (relay *nodetest.Node) {
	log := caller.Log()
	others := w.Except(caller)
	relay = others[slices.IndexFunc(others, func(n *nodetest.Node) bool {
		return strings.Count(log, `connected" peer=`+n.Name+" ")%2 == 1 // it was not disconnected since
	})]
	for _, n := range w.Except(caller, relay) {
		w.Delay(caller, n, 20*time.Millisecond)
	}
	return relay
}

// wantReports calls all nodes, and expects a whole reply from each.
func (w world) wantReports(caller *nodetest.Node) {
	r, err := caller.Client().Multicall(w.Context(), "report", client.Payload{}, client.Timeout(30*time.Second))
	if err != nil {
		w.t.Error(err)
		return
	}
	for name, v := range w.Verdicts(r) {
		if v.Verdict != client.Replied || len(v.Payload.Data) != reportSize {
			w.t.Errorf("the result of %s is %s, with %d bytes", name, v.Verdict, len(v.Payload.Data))
		}
	}
}

func dialsForCalls(n *nodetest.Node) (dials float64) {
	for name, value := range n.Metrics() {
		if strings.HasPrefix(name, "starling_overlay_dials_total") && strings.Contains(name, `owner="calls"`) {
			dials += value
		}
	}
	return dials
}

func TestManySmallRepliesPassARelayWithoutHarmingASlowLink(t *testing.T) {
	quick.SkipHeavy(t)
	const calls, budget = 64, 32 << 20
	options := nodetest.Options{Nodes: 24, Config: "tuning: {direct_max: 0}", Budget: budget}
	inCluster(t, options, func(t *testing.T, w world) {
		for _, n := range w.Nodes() {
			n.App().Serve("report", func(context.Context, *client.Request) (client.Payload, error) {
				return client.Bytes(make([]byte, reportSize)), nil
			})
		}
		w.Sleep(15 * time.Second) // until the views are steady
		caller := w.Node(1)
		relay := w.leadCallsThroughOnePeer(caller)
		before := dialsForCalls(caller)
		w.wantReports(caller)
		if dials := dialsForCalls(caller) - before; dials > 0 {
			t.Errorf("the caller has opened %v connections for the replies of one call", dials)
		}

		w.Delay(relay, caller, 200*time.Millisecond) // with the buffer of a connection, that is 20 Mbit per second
		countEnds := func() int { return strings.Count(caller.Log()+relay.Log(), "peer disconnected") }
		ends := countEnds()
		var open atomic.Int32
		open.Store(calls)
		for range calls {
			w.Go(func() {
				defer open.Add(-1)
				w.wantReports(caller)
			})
		}
		var queued, used float64
		for step := 0; open.Load() > 0; step++ {
			w.Sleep(100 * time.Millisecond)
			queued = max(queued, relay.Metrics()["starling_overlay_queued_bytes"])
			used = max(used, caller.Metrics()[`starling_memory_budget_bytes{value="used"}`])
			if step == 0 {
				w.WantVerdicts(caller.Multicall(client.Timeout(time.Second)), nil)
			}
		}
		t.Logf("the relay has queued %.0f bytes, and the caller has used %.0f", queued, used)
		// The relay must pass on about half of the replies, because each call has its 64 KiB.
		if most := float64(calls*len(w.Nodes())*reportSize) * 3 / 4; queued < 1<<20 || queued > most {
			t.Errorf("the relay must queue between 1 MiB and %.0f bytes", most)
		}
		if used == 0 || used > budget/4 { // less than all replies together
			t.Errorf("the caller must use at most a quarter of its budget of %d bytes", budget)
		}
		if countEnds() > ends || dialsForCalls(caller) == before {
			t.Errorf("%d links have ended, or the caller has fetched no reply", countEnds()-ends)
		}
	})
}
