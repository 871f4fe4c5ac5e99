package history

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
)

const (
	// busyTopic has bursts, and subscribers that come and go. So its messages change between broadcasts and routes.
	busyTopic = "busy"
	// A burst has burstSize messages. The first one is padded to busySize bytes, which makes the topic busy at little cost.
	burstSize, busySize = 5, 32 << 10
)

// burst publishes some messages without waiting for each, and then one that may have a confirmation or a selection.
func (a *app) burst(ctx context.Context, random *rand.Rand, n int) {
	if random.IntN(3) > 0 {
		return
	}
	var sent []Event
	var err error
	for i := 0; i < burstSize-1 && err == nil; i++ {
		e := Event{Kind: Published, Node: a.name, Subject: busyTopic, N: n*burstSize + i, Begin: a.r.now(), Outcome: OK}
		text := fmt.Append(nil, a.name, " ", e.N, " ")
		if i == 0 {
			text = append(text, make([]byte, busySize)...)
		}
		_, err = a.Publish(ctx, busyTopic, client.Payload{Data: text}, client.NoWait())
		sent = append(sent, e)
	}
	err = errors.Join(err, a.Flush(ctx))
	for _, e := range sent {
		if err != nil {
			e.Outcome, e.Note = Unknown, err.Error()
		}
		a.r.record(e)
	}
	a.publish(ctx, random, busyTopic, n*burstSize+burstSize-1)
}

// visit subscribes to busyTopic again and again, for about half of the time. The request may time out only if the sidecar was away.
func (a *app) visit(ctx context.Context) error {
	random := a.random("visit")
	for wait(ctx, upTo(random, 20*time.Second)) {
		stay, leave := context.WithTimeout(ctx, upTo(random, 25*time.Second))
		begin := a.r.now()
		err := a.subscribe(stay, busyTopic)
		a.note(Event{Kind: Unsubscribed, Subject: busyTopic})
		left := stay.Err() != nil
		excused := errors.Is(err, context.DeadlineExceeded) && int64(begin) < a.back.Load()
		if leave(); !left && !excused {
			return err
		}
	}
	return nil
}
