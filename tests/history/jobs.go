package history

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
)

// Each node has workers for jobs, which stop and return all the time, as in a deployment of the application alone. Jobs
// arrive as casts and as calls.

const (
	jobMethod = "job"
	jobTime   = 100 * time.Millisecond // at most
	// restartTime is how long a sender may take to learn of the next process of a node.
	restartTime = 3 * time.Second
	// The forms of a job.
	formCast, formCall = "cast", "call"
)

// keepWorker starts a worker again each time it has stopped. The last one stays until ctx ends.
func (a *app) keepWorker(ctx context.Context, socket Socket, random *rand.Rand) {
	for wait(ctx, upTo(random, 2*time.Second)) {
		worker, err := socket.dial(client.Options{Application: "worker", Handlers: 1 + random.IntN(2)})
		if err != nil { // its sidecar is away
			continue
		}
		if worker.Handle(ctx, jobMethod, a.doJob) == nil {
			select {
			case <-a.r.nextFault(): // then most requests are under way
				wait(ctx, upTo(random, 4*jobTime))
			case <-ctx.Done():
			}
			_ = worker.Drain(ctx) // a failure shows in the history
		}
		_ = worker.Close()
	}
}

func (a *app) doJob(ctx context.Context, r *client.Request) (client.Payload, error) {
	e := Event{Kind: Worked, Node: a.name, Key: r.Payload.String(), N: r.Missed, Begin: a.r.now(), Outcome: Unknown}
	if wait(ctx, upTo(a.random("job", e.Key), jobTime)) {
		e.Outcome = OK
	}
	a.r.record(e)
	return client.Payload{}, nil
}

// sendJobs sends some jobs to one node.
func (a *app) sendJobs(ctx context.Context, random *rand.Rand, n int) {
	node, form := pick(random, a.r.names()...), pick(random, formCast, formCast, formCall)
	for i := range 1 + random.IntN(3) {
		a.sendJob(ctx, node, form, fmt.Sprint(a.name, "/", n, "/", i))
	}
}

func (a *app) sendJob(ctx context.Context, node, form, job string) {
	a.request(Event{Kind: Ordered, Key: job, Value: form, To: []string{node}}, func(e *Event) error {
		if form == formCast {
			return a.Cast(ctx, node, jobMethod, client.Text(job))
		}
		v, err := a.Call(ctx, node, jobMethod, client.Text(job))
		if v != nil {
			e.Results = append(e.Results, *v)
		}
		return err
	})
}

// sendLastJobs gives each node a request that can report what it has missed.
func (a *app) sendLastJobs(ctx context.Context) {
	for _, node := range a.r.names() {
		a.sendJob(ctx, node, formCast, a.name+"/last/"+node)
	}
}

// checkJobs checks that no accepted job disappears in an orderly stop without a report. It looks only at the time after
// the last other fault, which can lose jobs and their counts.
func (c *checker) checkJobs() {
	var orderlyFrom time.Duration
	for _, f := range c.Of(Killed, Paused, Disturbed) {
		orderlyFrom = max(orderlyFrom, f.End+reconnectTime)
	}
	worked, missed := map[string]Event{}, map[string]int{}
	for _, e := range c.Of(Worked) {
		if earlier, exists := worked[e.Key]; exists {
			c.violate("a job ran twice", earlier, e)
		}
		worked[e.Key] = e
		missed[e.Node] += e.N
	}
	lost := map[string][]Event{}
	for _, e := range c.Of(Ordered) {
		isDropped := len(e.Results) > 0 && e.Results[0].Verdict == client.HandlerGone
		switch w, hasBegun := worked[e.Key]; {
		case e.Begin < orderlyFrom || e.Outcome != OK:
		case isDropped, hasBegun && w.Outcome != OK && e.Value == formCast && !c.had(w.Node, w.Begin, w.End, Stopped):
			c.violate("a worker that stopped dropped a job", e, w)
		case !hasBegun && e.Value == formCast && !c.isOnlyLogged(e):
			lost[e.To[0]] = append(lost[e.To[0]], e)
		}
	}
	for node, jobs := range lost {
		if len(jobs) > missed[node] {
			reported := Event{Kind: Worked, Node: node, N: missed[node]}
			c.violate("accepted casts disappeared without a report", append(jobs, reported)...)
		}
	}
}

// isOnlyLogged reports whether no application can learn of the loss of a cast. Its target does not return, or its
// sender has stopped before it could notify the next process of the target.
func (c *checker) isOnlyLogged(cast Event) bool {
	target := cast.To[0]
	wasAway := c.had(target, cast.Begin-2*awayMax-restartTime, cast.End+time.Second+c.Slack, Stopped)
	return c.had(target, 0, never, Removed) || wasAway && c.had(cast.Node, cast.Begin, never, Stopped)
}
