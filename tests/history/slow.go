package history

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/starlingmesh/starling/internal/testing/apiclient"
	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
	"github.com/starlingmesh/starling/rpc/starling/v1/starlingv1connect"
)

// The leaders of slowRole need a majority, and some time to stop. They close and return, as in a deployment. Some use
// the client library, and some a stream of the API, as `starling lead` does.

const (
	slowRole     = "slow"
	slowWindDown = 2 * time.Second
	// noteLost marks the work of a leader that has not chosen to stop.
	noteLost = "lost"
)

func (a *app) keepSlowLeader(ctx context.Context, socket Socket, random *rand.Rand) {
	for wait(ctx, upTo(random, time.Second)) {
		life, end := context.WithTimeout(ctx, upTo(random, time.Minute))
		if random.IntN(2) == 0 {
			a.leadUntilClose(life, socket)
		} else {
			a.leadWithStream(life, socket)
		}
		end()
	}
}

// workSlowly works until ctx ends. life ends when the application does.
func (a *app) workSlowly(ctx, life context.Context) {
	e := Event{Kind: Led, Node: a.name, Subject: slowRole, Begin: a.r.now()}
	<-ctx.Done()
	if life.Err() == nil {
		e.Note = noteLost
	}
	<-time.After(slowWindDown)
	a.r.record(e)
}

// leadUntilClose leaves it to Close to end the role.
func (a *app) leadUntilClose(life context.Context, socket Socket) {
	c, err := socket.dial(client.Options{Application: "leader"})
	if err != nil { // its sidecar is away
		return
	}
	stop := context.AfterFunc(life, func() { _ = c.Close() })
	_ = c.Lead(context.WithoutCancel(life), slowRole, func(ctx context.Context) error {
		a.workSlowly(ctx, life)
		return nil
	}, client.Majority())
	stop()
	_ = c.Close() // also waits for the other call
}

// leadWithStream keeps one request open, also after it has lost the role.
func (a *app) leadWithStream(life context.Context, socket Socket) {
	web := client.HTTPClient(socket.Path)
	defer web.CloseIdleConnections()
	applying, giveBack := context.WithCancel(context.WithoutCancel(socket.Context))
	defer giveBack()
	responses := make(chan *starlingv1.LeadResponse, 1024)
	a.running.Go(func() {
		defer close(responses)
		request := &starlingv1.LeadRequest{Name: slowRole, Majority: true, Resigns: true}
		stream, err := starlingv1connect.NewStateServiceClient(apiclient.New(web)).Lead(applying, request)
		if err != nil {
			return
		}
		defer func() { _ = stream.Close() }() // it has ended
		for r, err := stream.Receive(); err == nil; r, err = stream.Receive() {
			responses <- r
		}
	})
	var stop func() // nil: it does not work
	var expired <-chan time.Time
	for isOpen := true; isOpen; {
		var r *starlingv1.LeadResponse
		select {
		case r, isOpen = <-responses:
			expired = time.After(time.Duration(r.GetValidSeconds() * float64(time.Second)))
		case <-expired:
		case <-life.Done():
			isOpen = false
		}
		switch {
		case r.GetLeading() && stop == nil:
			stop = a.startSlowWork(life)
		case !r.GetLeading() && stop != nil:
			stop()
			stop = nil
		}
		isOpen = isOpen && !r.GetResign()
	}
}

func (a *app) startSlowWork(life context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(life)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		a.workSlowly(ctx, life)
	}()
	return func() {
		cancel()
		<-ended
	}
}

// checkSlowRole checks that two leaders overlap only in a partition, a pause or a crash.
func (c *checker) checkSlowRole() {
	var terms []Event
	for _, e := range c.Of(Led) {
		if e.Subject == slowRole {
			terms = append(terms, e)
		}
	}
	for _, a := range terms {
		for _, b := range terms {
			if b.Begin < a.Begin || b.Begin >= a.End || a.Node == b.Node {
				continue
			}
			// b has begun while a was working.
			hasCrashed := c.had(a.Node, b.Begin-slowWindDown-c.Slack, b.Begin, Killed)
			if !hasCrashed && !c.apart(b.Begin, b.Begin) {
				c.violate("two leaders overlap without a fault", a, b)
			} else if lost, is := c.takesBack(terms, a, b); is {
				c.violate("a leader took the role back from its successor", lost, a, b)
			}
		}
	}
}

// takesBack reports whether the node of the term b has lost the role to the term a in a partition, and begins again
// after it although nothing else has happened.
func (c *checker) takesBack(terms []Event, a, b Event) (lost Event, is bool) {
	for _, f := range c.Of(Disturbed) {
		isOnlyFault := !c.had("", f.End+1, b.Begin, Disturbed) && !c.had("", f.Begin, b.Begin, Killed, Stopped, Paused)
		if a.Begin < f.Begin || a.Begin > f.End || b.Begin < f.End || !isOnlyFault {
			continue
		}
		for _, e := range terms {
			if e.Node == b.Node && e.Note == noteLost && e.Begin < f.Begin && f.Begin < e.End && e.End < f.End {
				return e, true
			}
		}
	}
	return Event{}, false
}
