package scenarios

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// The test makes forwarded calls under random faults, and compares their results with the requests that the applications saw.
func TestTheHistoryOfForwardedAndRollingCalls(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 5, Config: hasRoutes}, func(t *testing.T, w world) {
		var mu sync.Mutex
		ran, random := map[string]int{}, rand.New(rand.NewPCG(1, 2))
		for _, n := range w.Nodes() {
			n.ServeHTTP(8080, http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
				call, _ := io.ReadAll(r.Body)
				mu.Lock()
				ran[string(call)+n.Name]++
				fault := random.IntN(30)
				mu.Unlock()
				switch <-time.After(100 * time.Millisecond); fault {
				case 0:
					out.WriteHeader(http.StatusInternalServerError)
				case 1:
					panic(http.ErrAbortHandler)
				case 2:
					<-r.Context().Done()
				}
			}))
		}
		faults, history := rand.New(rand.NewPCG(3, 4)), map[string][]client.NodeVerdict{}
		for i := range 40 {
			batch, failures, victim := 1+faults.IntN(5), 1+faults.IntN(2), w.Node(2+faults.IntN(4))
			call, done := fmt.Sprintf("call %d at ", i), make(chan error)
			options := []client.CallOption{client.Timeout(time.Second), client.Batch(batch), client.MaxFailures(failures)}
			if batch == 5 {
				options = options[:1]
			}
			w.Go(func() {
				r, err := w.Node(1).Client().Multicall(t.Context(), "clear", client.Text(call), options...)
				if err == nil {
					history[call] = r.Verdicts
				}
				done <- err
			})
			w.Sleep(time.Duration(faults.IntN(200)) * time.Millisecond)
			[]func(){func() {}, victim.Restart, victim.Pause, func() { w.Partition(victim) }}[faults.IntN(4)]()
			check(t, <-done)
			victim.Resume()
			w.Heal()
			w.Sleep(3 * time.Second)
			w.awaitComplete(time.Minute)
			wantStop(t, history[call], batch, failures)
		}
		mu.Lock()
		defer mu.Unlock()
		seen := map[string]int{}
		for call, results := range history {
			for _, v := range results {
				seen[string(v.Executed)]++
				seen[string(v.Verdict)]++
				if n := ran[call+v.Name]; n > 1 || v.Executed == client.No && n > 0 || v.Executed == client.Yes && n == 0 {
					t.Errorf("%s%s ran %d times: %+v", call, v.Name, n, v)
				}
			}
		}
		if seen["yes"] == 0 || seen["maybe"] == 0 || seen["not_attempted"] == 0 {
			t.Errorf("the faults had too little effect: %v", seen)
		}
	})
}

// wantStop checks that exactly the batches after the last allowed failure were omitted.
func wantStop(t *testing.T, results []client.NodeVerdict, batch, failuresMax int) {
	t.Helper()
	failures, stopped := 0, false
	for i, v := range results {
		stopped = stopped || i%batch == 0 && failures >= failuresMax
		if stopped != (v.Verdict == client.NotAttempted && strings.Contains(v.Reason, "has stopped")) || len(results) != 5 {
			t.Errorf("batches of %d, stop after %d failures: %s", batch, failuresMax, outcomes(results))
		}
		if !v.OK() {
			failures++
		}
	}
}
