package history

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
)

const (
	// overloadFor is the time for which the applications publish faster than they process.
	overloadFor = 8 * time.Second
	// A message has overloadSize bytes, and its handler takes overloadWork. Without flow control, overloadMessages of three
	// nodes would overflow a queue.
	overloadSize, overloadWork, overloadMessages = 64 << 10, 100 * time.Millisecond, 200
)

// overload lets every application publish to a topic that all of them process slowly. None may get a gap.
func (r *run) overload() {
	ctx, cancel := context.WithCancel(r.t.Context())
	wait(ctx, reconnectTime+gapTime)
	topic, end := fmt.Sprint("overload.", r.now().Milliseconds()), r.now()+overloadFor
	var subscribers, publishers sync.WaitGroup
	for _, a := range r.apps {
		events, err := a.Listen(ctx, topic)
		if err != nil {
			r.t.Fatalf("%s cannot subscribe: %v", a.name, err)
		}
		a.note(Event{Kind: Subscribed, Subject: topic})
		subscribers.Go(func() {
			for m, err := range events {
				if err != nil {
					return
				}
				a.processSlowly(ctx, topic, m, end)
			}
		})
	}
	for _, a := range r.apps {
		publishers.Go(func() { a.flood(ctx, topic, end) })
	}
	publishers.Wait()
	wait(ctx, 2*gapTime)
	cancel()
	subscribers.Wait()
	for _, a := range r.apps {
		a.note(Event{Kind: Unsubscribed, Subject: topic})
	}
}

func (a *app) flood(ctx context.Context, topic string, end time.Duration) {
	for n := 1; n <= overloadMessages && a.r.now() < end; n++ {
		text := append(fmt.Append(nil, a.name, " ", n, " "), make([]byte, overloadSize)...)
		var options []client.CallOption
		if n%5 == 0 {
			options = append(options, client.ConfirmNode())
		}
		a.request(Event{Kind: Published, Subject: topic, N: n}, func(*Event) error {
			_, err := a.Publish(ctx, topic, client.Payload{Data: text}, options...)
			return err
		})
	}
}

func (a *app) processSlowly(ctx context.Context, topic string, m client.Event, end time.Duration) {
	e := Event{Kind: Received, Subject: topic}
	if _, err := fmt.Sscan(m.Payload.String(), &e.Key, &e.N); err != nil {
		a.r.t.Errorf("%s works, and has lost %d messages of %s: %s", a.name, m.Gap, topic, m.Reason)
		return
	}
	a.note(e)
	if a.r.now() < end {
		wait(ctx, overloadWork)
	}
}
