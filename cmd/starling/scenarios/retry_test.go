package scenarios

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// Calls begin in each phase of an orderly stop. A second stop comes before the application has reconnected.
func TestARetryRunsOnceOnAnInstanceWhoseSidecarRestarts(t *testing.T) {
	quick.SkipHeavy(t)
	for restarts := range 3 {
		t.Run(fmt.Sprint(restarts, " restarts"), func(t *testing.T) {
			inCluster(t, nodetest.Options{Nodes: 2}, func(t *testing.T, w world) {
				r := &retrier{t: t, from: w.Node(1).App(), to: w.Node(2).Name, returns: restarts > 0}
				target := w.Node(2)
				r.from.Serve("charge", nodetest.Echo)
				target.App().Serve("charge", r.handle)
				w.Sleep(spread)
				var calls sync.WaitGroup
				for n := range 40 {
					delay := time.Duration(n) * restart.Notice / 3
					calls.Go(func() { r.multicall(delay, time.Minute) })
					if r.returns {
						calls.Go(func() { r.call(delay) })
					} else {
						calls.Go(func() { r.multicall(delay, time.Second) })
					}
				}
				target.Stop()
				for n := range restarts {
					if n > 0 {
						target.App().Pause()
						w.Sleep(restart.RetryMax) // the sidecar joins
						target.Stop()
						target.App().Resume()
					}
					w.Sleep(restart.Start / 2) // a paused application delays the exit
					target.Start()
				}
				calls.Wait()
			})
		})
	}
}

// A retrier makes calls with the retry option, and checks where they ran.
type retrier struct {
	t       *testing.T
	from    *nodetest.App
	to      string
	returns bool
	ran     sync.Map // by payload
}

func (r *retrier) handle(_ context.Context, request *client.Request) (client.Payload, error) {
	if _, again := r.ran.LoadOrStore(request.Payload.String(), true); again {
		r.t.Errorf("the %s ran twice", request.Payload)
	}
	return client.Payload{}, nil
}

func (r *retrier) multicall(delay, timeout time.Duration) {
	<-time.After(delay)
	name := fmt.Sprint("multicall of ", timeout, " after ", delay)
	results, err := r.from.Multicall(r.t.Context(), "charge", client.Text(name),
		client.RetryIfNotExecuted(), client.Timeout(timeout))
	if _, ran := r.ran.Load(name); err != nil || (results.Err() == nil) != ran || (r.returns && !ran) {
		r.t.Errorf("the %s: ran %v, error %v, results %+v", name, ran, err, results)
	}
}

func (r *retrier) call(delay time.Duration) {
	<-time.After(delay)
	name := fmt.Sprint("call after ", delay)
	v, err := r.from.Call(r.t.Context(), r.to, "charge", client.Text(name),
		client.RetryIfNotExecuted(), client.Timeout(time.Minute))
	if err != nil || !v.OK() {
		r.t.Errorf("the %s: error %v, result %+v", name, err, v)
	}
}
