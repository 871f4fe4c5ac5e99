//go:build linux

package deployments

import (
	"context"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// goal is the share of the calls that must succeed during a rolling deployment.
const goal = 0.995

// The intervals between the requests. A request does not wait for the previous one, or a failure that takes a whole
// timeout would count too little.
const (
	probeEvery  = 50 * time.Millisecond // for each instance
	totalEvery  = 100 * time.Millisecond
	reloadEvery = 200 * time.Millisecond

	perSecond = int(instances*time.Second/probeEvery + time.Second/totalEvery + time.Second/reloadEvery)
)

// instrumentation gives each worker its own power of two as its number of users. So a total shows who is in it.
const instrumentation = `

import fcntl, functools, threading, time

time.sleep(%d)

@functools.cache
def worker_bit():
    with open(os.environ["CONFIG"] + ".workers", "a") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        file.write(".")
        file.flush()
        return 1 << os.fstat(file.fileno()).st_size

class Users(set):
    def __len__(self):
        with numbering:
            return worker_bit()

numbering, users = threading.Lock(), Users()

def probe():
    return {"worker": len(users), "discount": config["discount"]}
`

const (
	asgiProbe = `
app.get("/probe")(probe)
`
	wsgiProbe = `
shop = web

def web(environ, respond):
    if environ["PATH_INFO"] != "/probe":
        return shop(environ, respond)
    respond("200 OK", [])
    return [json.dumps(probe()).encode()]
`
)

// instrumented returns an edit that lets a shop start slowly, and show the state of each worker at /probe.
func instrumented(start time.Duration) func(string) string {
	return func(program string) string {
		text := program + fmt.Sprintf(instrumentation, start/time.Second)
		if isASGI(program) {
			return text + asgiProbe
		}
		return text + wsgiProbe
	}
}

// A balancer knows the instances that get new requests.
type balancer struct {
	// sent gets a value for each request while pass waits. It is nil in a test without continuous requests.
	sent chan struct{}

	mu       sync.Mutex // guards the rest
	backends []*backend
}

// A backend is an instance from the moment in which it is healthy until its stop begins.
type backend struct {
	*instance

	requests sync.WaitGroup
	removed  time.Time // zero while it serves
}

func newBalancer(serving []*instance) *balancer {
	b := &balancer{}
	for _, i := range serving {
		b.add(i)
	}
	return b
}

func (b *balancer) add(i *instance) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.backends = append(b.backends, &backend{instance: i})
}

// remove returns when the instance has finished its requests.
func (b *balancer) remove(i *instance) {
	b.mu.Lock()
	at := slices.IndexFunc(b.backends, func(e *backend) bool { return e.instance == i })
	gone := b.backends[at]
	b.backends = slices.Delete(b.backends, at, at+1)
	b.mu.Unlock()
	gone.requests.Wait()
	gone.removed = time.Now()
}

// pass returns when the users have sent a number of requests. That is the clock of a deployment, so that each of its
// phases has calls on a machine of any speed.
func (b *balancer) pass(requests int) {
	for n := 0; b.sent != nil && n < requests; n++ {
		<-b.sent
	}
}

// send passes a request to a random backend.
func (b *balancer) send(request func(*backend)) {
	b.mu.Lock()
	e := b.backends[rand.IntN(len(b.backends))]
	e.requests.Add(1)
	b.mu.Unlock()
	defer e.requests.Done()
	select {
	case b.sent <- struct{}{}:
	default:
	}
	request(e)
}

// An observation is one request of a user, or one reload.
type observation struct {
	backend      *backend
	began, ended time.Time
	err          error

	Worker, Total uint64 // the first of a probe, the second of a total
	Discount      int    // of a probe or a reload
	Complete      bool
}

// A journal has all observations of a deployment.
type journal struct {
	mu                      sync.Mutex // guards the rest
	probes, totals, reloads []*observation
	discount                int
}

// repeat makes a request at intervals until ctx ends, and adds each to a list.
func (j *journal) repeat(
	ctx context.Context, b *balancer, every time.Duration, list *[]*observation, request func(*observation) error,
) {
	var open sync.WaitGroup
	defer open.Wait()
	for tick := time.Tick(every); ctx.Err() == nil; <-tick {
		open.Go(func() {
			b.send(func(e *backend) {
				o := &observation{backend: e, began: time.Now()}
				o.err = request(o)
				o.ended = time.Now()
				j.mu.Lock()
				defer j.mu.Unlock()
				*list = append(*list, o)
			})
		})
	}
}

// record sends probes, totals and reloads while a function runs.
func (j *journal) record(w *world, p *platform, b *balancer, during func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	var users sync.WaitGroup
	defer users.Wait()
	defer cancel()
	probe := func(o *observation) error { return o.backend.request("GET /probe", o) }
	count := func(o *observation) error {
		if err := o.backend.request("GET /users", o); err != nil || !o.Complete {
			return fmt.Errorf("the total of %s is incomplete: %w", o.backend.name, err)
		}
		return nil
	}
	reload := func(o *observation) error {
		j.mu.Lock()
		j.discount++
		o.Discount = j.discount
		err := w.setDiscount(o.Discount)
		j.mu.Unlock()
		if err != nil {
			return err
		}
		return o.backend.run(p.reload)
	}
	users.Go(func() { j.repeat(ctx, b, probeEvery/instances, &j.probes, probe) })
	users.Go(func() { j.repeat(ctx, b, totalEvery, &j.totals, count) })
	users.Go(func() { j.repeat(ctx, b, reloadEvery, &j.reloads, reload) })
	during()
}

// falseTotal returns the workers that are missing from a successful total. A worker must be in it if it has answered a
// user before the call, and its stop has not begun before the call's end.
func (j *journal) falseTotal(total *observation) (missing uint64) {
	for _, probe := range j.probes {
		stopped := probe.backend.removed
		if probe.ended.Before(total.began) && (stopped.IsZero() || stopped.After(total.ended)) {
			missing |= probe.Worker &^ total.Total
		}
	}
	return missing
}

// falseReload returns a probe that got an older discount after a successful reload, or nil.
func (j *journal) falseReload(reload *observation) *observation {
	for _, probe := range j.probes {
		if probe.err == nil && probe.began.After(reload.ended) && probe.Discount < reload.Discount {
			return probe
		}
	}
	return nil
}

// judge reports the share of the calls that succeeded, and each false success.
func (j *journal) judge(t *testing.T) {
	t.Helper()
	var seen uint64
	for _, probe := range j.probes {
		seen |= probe.Worker
	}
	falseOnes := map[string]int{}
	for _, total := range j.totals {
		if missing := j.falseTotal(total); total.err == nil && missing != 0 {
			falseOnes["totals"]++
			t.Errorf("%s: a complete total lacks %d serving workers", clock(total), bits.OnesCount64(missing))
		}
	}
	for _, reload := range j.reloads {
		if probe := j.falseReload(reload); reload.err == nil && probe != nil {
			falseOnes["reloads"]++
			t.Errorf("%s: after a successful reload, %s served an old discount", clock(reload), probe.backend.name)
		}
	}
	for kind, calls := range map[string][]*observation{"totals": j.totals, "reloads": j.reloads} {
		failed := slices.DeleteFunc(slices.Clone(calls), func(o *observation) bool { return o.err == nil })
		share := 1 - float64(len(failed))/float64(len(calls))
		t.Logf("%s: %.2f %% of %d succeeded, %d falsely; %d workers served users",
			kind, 100*share, len(calls), falseOnes[kind], bits.OnesCount64(seen))
		if len(failed) > 0 {
			var times []string
			for _, o := range failed {
				times = append(times, clock(o))
			}
			t.Logf("the failed ones began at %s; the first: %v", strings.Join(times, " "), failed[0].err)
		}
		if share < goal || len(calls) == 0 {
			t.Errorf("fewer than %.1f %% of the %s succeeded", 100*goal, kind)
		}
	}
}

func clock(o *observation) string { return o.began.UTC().Format("15:04:05.000") }

func TestARollingDeploymentFailsNoCall(t *testing.T) {
	for _, r := range []struct {
		name  string
		start recipe
	}{
		{"systemd", onSystemd},
		{"compose", onCompose},
		{"compose-with-sidecars", onComposeWithSidecars},
		{"kubernetes", onKubernetes},
	} {
		// Each case needs over 200 calls of each kind, or one failure would miss the goal.
		for _, c := range []struct {
			start  time.Duration
			rounds int
		}{{time.Second, 4}, {10 * time.Second, 2}} {
			t.Run(fmt.Sprintf("%s/%v", r.name, c.start), func(t *testing.T) { deploy(t, r.start, c.start, c.rounds) })
		}
	}
}

// deploy replaces each instance several times, and judges the calls in that time.
func deploy(t *testing.T, start recipe, startTime time.Duration, rounds int) {
	t.Helper()
	w := newWorld(t)
	p := start(w, instrumented(startTime))
	eventually(t, func() error {
		var got total
		if err := p.instances[0].request("GET /users", &got); bits.OnesCount64(got.Total) != instances*workers {
			return fmt.Errorf("the total %b lacks workers: %w", got.Total, err)
		}
		return nil
	})
	b, j := newBalancer(p.instances), &journal{}
	b.sent = make(chan struct{})

	j.record(w, p, b, func() {
		for range rounds {
			for n, old := range p.instances {
				b.pass(2 * perSecond)
				p.instances[n] = p.replace(old, b)
			}
		}
		b.pass(2 * perSecond)
	})

	j.judge(t)
}
