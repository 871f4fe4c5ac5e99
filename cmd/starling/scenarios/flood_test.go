package scenarios

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// account counts the messages that one application received, and those that were reported as missed.
type account struct {
	mu               sync.Mutex
	received, missed int
}

func (a *account) add(received, missed int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.received += received
	a.missed += missed
}

func (a *account) check(sent int) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.received+a.missed != sent {
		return fmt.Errorf("%d messages received and %d reported as missed, but %d were sent", a.received, a.missed, sent)
	}
	return nil
}

// Several publishers send at full speed, while the receivers process nothing. Their queues are too short for all messages.
func TestEachMessageArrivesOrIsReportedAsMissed(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true, Config: "api: {message_max: 1MiB, queue_bytes: 1MiB, event_bytes: 1MiB}"}, flood)
}

func flood(t *testing.T, w world) {
	ctx, stop := context.WithCancel(t.Context())
	var loops sync.WaitGroup
	defer loops.Wait()
	defer stop()
	blocked := make(chan struct{})
	const publishers, each = 8, 1_000 // more than fit into a queue
	topic, method := make([]account, 3), make([]account, 3)
	for i, n := range w.Nodes() {
		n.Client().Serve("flood", func(_ context.Context, r *client.Request) (client.Payload, error) {
			<-blocked
			method[i].add(1, r.Missed)
			return client.Payload{}, nil
		})
		subscribed := make(chan struct{})
		loops.Go(func() {
			for e := range n.Client().Subscribe(ctx, "flood") {
				if e.Payload.String() == "first" {
					close(subscribed)
					<-blocked
				} else if e.Origin != "" || e.Gap > 1 { // the gap of a new connection has no origin
					topic[i].add(min(1, len(e.Payload.Data)), e.Gap)
				}
			}
		})
		w.Await(n.Name+" has subscribed", time.Second, func() error {
			r, err := n.Client().Publish(ctx, "flood", client.Text("first"), client.ConfirmNode(), client.To(n.Name))
			if err == nil && !r.Verdicts[0].OK() {
				err = fmt.Errorf("%s", r.Verdicts[0].Reason)
			}
			return err
		})
		<-subscribed
	}
	var wg sync.WaitGroup
	for i := range publishers {
		c := w.Nodes()[i%3].Client()
		wg.Go(func() {
			for range each {
				_, err := c.Publish(ctx, "flood", client.Bytes(make([]byte, 512)), client.NoWait(), client.Timeout(time.Minute))
				if err == nil {
					_, err = c.Abcast(ctx, "flood", client.Bytes(make([]byte, 512)), client.NoWait(), client.Timeout(time.Minute))
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	for _, n := range w.Nodes() {
		if err := n.Client().Flush(ctx); err != nil {
			t.Error(err)
		}
	}
	w.Sleep(spread) // all messages arrive
	close(blocked)
	w.Sleep(spread)
	if _, err := w.Node(1).Client().Abcast(ctx, "flood", client.Text("last")); err != nil { // it reports the last missed ones
		t.Fatal(err)
	}
	for i, n := range w.Nodes() {
		w.Await(n.Name+" has an account of all messages", 10*time.Second, func() error { return topic[i].check(publishers * each) })
		w.Await(n.Name+" has an account of all requests", 10*time.Second, func() error { return method[i].check(publishers*each + 1) })
		if topic[i].missed == 0 || method[i].missed == 0 {
			t.Errorf("%s has missed %d messages and %d requests; the test needs full queues", n.Name, topic[i].missed, method[i].missed)
		}
	}
}
