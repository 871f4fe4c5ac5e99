package history

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
)

// One node gets many workers, as behind a web server. They are flooded with abcasts of all sizes, and then reply to
// multicalls with all that their node may return, also while one of them is stuck.

const (
	// payloadMax is the default of api.message_max.
	payloadMax = 4 << 20
	// crowdWork is the time that a worker needs for an abcast. It is slower than their sender.
	crowdWork = 2 * time.Millisecond
	// Each worker serves these methods.
	floodMethod, reportMethod = "crowd.flood", "crowd.report"
	// healthyReport is the multicall before a worker hangs.
	healthyReport = "healthy"
)

// floods are the sizes of the abcasts, and how many of each are sent.
var floods = []struct{ size, count int }{{payloadMax, 2}, {10_000, 200}, {16, 200}}

// A crowd is the workers of one node.
type crowd struct {
	r         *run
	node      string
	replySize int

	mu       sync.Mutex // guards the rest
	received []int      // by worker: the abcasts that it has had, in order and without a loss before them
	ran      map[string]int
}

// crowd lets the application of one node call the workers of another one.
func (r *run) crowd(caller *app, node string) {
	ctx, cancel := context.WithCancel(r.t.Context())
	wait(ctx, reconnectTime+gapTime)
	count := r.Workers
	if count == 0 {
		count = pick(r.random, 2, 8, 16, 64)
	}
	// The replies are together at the limit, so that their framing exceeds it.
	c := &crowd{r: r, node: node, replySize: payloadMax / count, received: make([]int, count), ran: map[string]int{}}
	var workers []*client.Client
	for n := range count {
		workers = append(workers, c.startWorker(ctx, n))
	}
	wait(ctx, gapTime)
	c.flood(ctx, caller)
	for _, call := range []string{healthyReport, "hangs", "waits"} {
		c.report(ctx, caller, call)
	}
	cancel()
	for _, worker := range workers {
		_ = worker.Close() // the stuck one has dropped requests
	}
}

// startWorker connects a worker. The first one hangs in its second report, and so gets no further one.
func (c *crowd) startWorker(ctx context.Context, n int) *client.Client {
	worker, err := c.r.cluster.Socket(c.node).dial(client.Options{Application: "crowd", Handlers: 1})
	if err != nil {
		c.r.t.Fatalf("a worker cannot connect to %s: %v", c.node, err)
	}
	flooded := func(ctx context.Context, r *client.Request) (client.Payload, error) {
		wait(ctx, crowdWork)
		c.mu.Lock()
		defer c.mu.Unlock()
		if r.Missed == 0 && string(r.Payload.Data[:8]) == numbered(c.received[n]) {
			c.received[n]++
		}
		return client.Payload{}, nil
	}
	report := func(_ context.Context, r *client.Request) (client.Payload, error) {
		c.mu.Lock()
		c.ran[r.Payload.String()]++
		c.mu.Unlock()
		if n == 0 && r.Payload.String() != healthyReport {
			<-ctx.Done()
		}
		return client.Payload{Data: make([]byte, c.replySize)}, nil
	}
	for method, handler := range map[string]client.Handler{floodMethod: flooded, reportMethod: report} {
		if err := worker.Handle(ctx, method, handler); err != nil {
			c.r.t.Fatalf("a worker of %s cannot serve %s: %v", c.node, method, err)
		}
	}
	return worker
}

func numbered(n int) string { return fmt.Sprintf("%08d", n) }

func (c *crowd) flood(ctx context.Context, caller *app) {
	sent := 0
	caller.request(Event{Kind: Flooded, To: []string{c.node}}, func(e *Event) error {
		for _, f := range floods {
			for range f.count {
				data := make([]byte, f.size)
				copy(data, numbered(sent))
				if _, err := caller.Abcast(ctx, floodMethod, client.Payload{Data: data}, client.NoWait()); err != nil {
					return err
				}
				sent++
			}
		}
		err := caller.Flush(ctx)
		wait(ctx, 2*gapTime)
		c.mu.Lock()
		defer c.mu.Unlock()
		e.N = sent
		e.Counts = append(e.Counts, c.received...)
		return err
	})
}

func (c *crowd) report(ctx context.Context, caller *app, call string) {
	caller.request(Event{Kind: Surveyed, Key: call, To: []string{c.node}, N: len(c.received)}, func(e *Event) error {
		results, err := caller.Multicall(ctx, reportMethod, client.Text(call), client.To(c.node))
		if err != nil {
			return err
		}
		for _, v := range results.Verdicts {
			v.Payload = client.Payload{} // the history must not keep it
			e.Results = append(e.Results, v)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		e.Counts = []int{c.ran[call]}
		return nil
	})
}

// checkCrowds needs no excuses, because no other fault happens at that time.
func (c *checker) checkCrowds() {
	for _, e := range c.Of(Flooded) {
		for _, received := range e.Counts {
			if received != e.N || e.Outcome != OK {
				c.violate("a worker has lost an abcast", e)
				break
			}
		}
		if len(e.Counts) == 0 {
			c.violate("an abcast to many workers has failed", e)
		}
	}
	for _, e := range c.Of(Surveyed) {
		executed := 0
		for _, v := range e.Results {
			if v.Executed == client.Yes {
				executed++
			}
		}
		switch {
		// A result that waits for a stuck worker can arrive too late. Then one result stands for all.
		case len(e.Results) != e.N && (len(e.Results) != 1 || e.Key == healthyReport):
			c.violate("a worker has no result", e)
		case executed*e.N/len(e.Results) > e.Counts[0]:
			c.violate("a worker did not run although its result is yes", e)
		}
	}
}
