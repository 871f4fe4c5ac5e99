package history

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starlingmesh/starling/internal/base/chance"
	"github.com/starlingmesh/starling/rpc/client"
)

const (
	// ForwardedMethod is the method that each sidecar must forward to the HTTP handler of its application.
	ForwardedMethod = "forwarded"
	handledMethod   = "handled"
	formOwner       = "owner"
	plainTopic      = "plain"
	mixedTopic      = "mixed" // with confirmations and selections
)

// An app is the application of one node.
type app struct {
	*client.Client

	r       *run
	name    string
	mirrors map[string]*client.Mirror
	cancel  context.CancelFunc
	running sync.WaitGroup
	back    atomic.Int64 // when the sidecar last started or resumed; math.MaxInt64 while it is away
}

func reply(call, node string) string { return call + " at " + node }

// wait reports whether the time has passed before the context ended.
func wait(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

func (a *app) note(e Event) {
	e.Node, e.Begin = a.name, a.r.now()
	a.r.record(e)
}

// request records a request with its outcome.
func (a *app) request(e Event, do func(e *Event) error) {
	e.Node, e.Begin, e.Outcome = a.name, a.r.now(), OK
	switch err := do(&e); {
	case errors.Is(err, client.ErrIncomplete):
		e.Incomplete = true
	case errors.As(err, new(*client.Error)):
		e.Outcome, e.Note = Refused, err.Error()
	case err != nil:
		e.Outcome, e.Note = Unknown, err.Error()
	}
	a.r.record(e)
}

// start begins all activities. None waits for another, so each meets a sidecar that has not joined.
func (a *app) start(ctx context.Context, socket Socket) {
	ctx, a.cancel = context.WithCancel(ctx)
	must := func(err error) bool {
		if err != nil && ctx.Err() == nil {
			a.r.t.Errorf("the application of %s: %v", a.name, err)
		}
		return err == nil
	}
	a.running.Go(func() { must(a.Handle(ctx, handledMethod, a.handle)) })
	a.running.Go(func() { must(a.Bucket(onlineBucket).Hold(ctx, a.name, client.Text("yes"))) })
	a.running.Go(func() { a.lead(ctx, anyRole) })
	a.running.Go(func() { a.lead(ctx, majorityRole, client.Majority()) })
	a.running.Go(func() { a.keepSlowLeader(ctx, socket, a.random("slow leader")) })
	a.repeat(ctx, a.call)
	a.repeat(ctx, a.sendJobs)
	for n := range 1 + a.random("workers").IntN(2) {
		a.running.Go(func() { a.keepWorker(ctx, socket, a.random("worker", n)) })
	}
	for _, topic := range []string{plainTopic, mixedTopic} {
		a.running.Go(func() { must(a.subscribe(ctx, topic)) })
		a.repeat(ctx, func(ctx context.Context, random *rand.Rand, n int) { a.publish(ctx, random, topic, n) })
	}
	a.running.Go(func() { must(a.visit(ctx)) })
	a.repeat(ctx, a.burst)
	a.running.Go(func() {
		for _, bucket := range buckets {
			m, err := a.Bucket(bucket).Mirror(ctx)
			if !must(err) {
				return
			}
			a.r.mu.Lock()
			a.mirrors[bucket] = m
			a.r.mu.Unlock()
			if bucket != onlineBucket {
				a.running.Go(func() { a.follow(ctx, bucket, m) })
			}
		}
	})
	a.repeat(ctx, a.write)
}

func (a *app) stop() {
	a.cancel()
	a.running.Wait()
	_ = a.Close() // its handlers end with their contexts
}

// repeat calls do until the run becomes quiet. The pauses are short after each fault, and then grow.
func (a *app) repeat(ctx context.Context, do func(ctx context.Context, random *rand.Rand, n int)) {
	const shortest = 4 * time.Millisecond
	random := rand.New(rand.NewPCG(a.r.random.Uint64(), 0))
	a.running.Go(func() {
		for n, pause := 1, shortest; ; n++ {
			select {
			case <-ctx.Done():
				return
			case <-a.r.quiet:
				return
			case <-a.r.nextFault():
				pause = shortest
			case <-time.After(upTo(random, pause)):
				pause = min(time.Duration(a.r.Growth)*pause, 4*time.Second)
			}
			do(ctx, random, n)
		}
	})
}

// random returns a generator for one purpose. Its choices do not depend on the order of goroutines.
func (a *app) random(purpose ...any) *rand.Rand {
	return chance.New(a.r.Seed, a.name).For(purpose...).Rand()
}

func upTo(random *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(d)))
}

// work runs a call, and reports whether it succeeded. Some calls are slow, and some fail.
func (a *app) work(ctx context.Context, call string) bool {
	a.note(Event{Kind: Ran, Key: call})
	random := a.random("work", call)
	if random.IntN(10) == 0 {
		wait(ctx, upTo(random, time.Second))
	}
	return random.IntN(20) > 0
}

func (a *app) handle(ctx context.Context, r *client.Request) (client.Payload, error) {
	if !a.work(ctx, r.Payload.String()) {
		return client.Payload{}, errors.New("bad luck")
	}
	return client.Text(reply(r.Payload.String(), a.name)), nil
}

// ServeHTTP serves ForwardedMethod.
func (a *app) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	call, err := io.ReadAll(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	if !a.work(r.Context(), string(call)) {
		if a.random("abort", string(call)).IntN(2) == 0 {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(http.StatusInternalServerError)
	}
	w.Header().Set("Content-Type", "text/plain")
	fmt.Fprint(w, reply(string(call), a.name))
}

func pick[T any](random *rand.Rand, from ...T) T { return from[random.IntN(len(from))] }

func (a *app) call(ctx context.Context, random *rand.Rand, n int) {
	e := Event{
		Kind: Called, Key: fmt.Sprint(a.name, "/", n), Subject: pick(random, handledMethod, handledMethod, ForwardedMethod),
		Value: pick(random, "multicall", "multicall", "stream", "rolling", "abcast", formOwner),
	}
	payload := client.Text(e.Key)
	opts := []client.CallOption{client.Timeout(time.Duration(pick(random, 50, 500, 2000, 5000)) * time.Millisecond)}
	a.request(e, func(e *Event) error {
		send := a.Multicall
		switch e.Value {
		case formOwner:
			v, err := a.Call(ctx, "", e.Subject, payload, append(opts, client.OwnerOf(e.Key))...)
			if v != nil {
				e.Results = append(e.Results, *v)
			}
			return err
		case "stream":
			for v, err := range a.MulticallStream(ctx, e.Subject, payload, opts...) {
				if err != nil {
					return err
				}
				e.Results = append(e.Results, v)
			}
			return nil
		case "rolling":
			e.Batch, e.Failures = 1+random.IntN(3), 1+random.IntN(2)
			opts = append(opts, client.Batch(e.Batch), client.MaxFailures(e.Failures))
			if random.IntN(2) == 0 { // so that sidecars restart between two batches
				opts = append(opts, client.Pause(time.Second))
			}
		case "abcast":
			send, opts = a.Abcast, append(opts, client.ConfirmHandler())
		}
		r, err := send(ctx, e.Subject, payload, opts...)
		if err == nil {
			e.Results, e.Incomplete = slices.Concat(r.Verdicts, r.Extra), r.Snapshot.Incomplete != ""
		}
		return err
	})
}

func (a *app) subscribe(ctx context.Context, topic string) error {
	events, err := a.Listen(ctx, topic)
	if err != nil {
		return err
	}
	a.note(Event{Kind: Subscribed, Subject: topic})
	for m, err := range events {
		if err != nil {
			return err
		}
		e := Event{Kind: Gap, Subject: topic, Key: m.Origin, Note: m.Reason}
		if m.Gap == 0 {
			e.Kind = Received
			if _, err := fmt.Sscan(m.Payload.String(), &e.Key, &e.N); err != nil {
				return err
			}
		}
		a.note(e)
	}
	return nil
}

func (a *app) publish(ctx context.Context, random *rand.Rand, topic string, n int) {
	e, opts := Event{Kind: Published, Subject: topic, N: n}, []client.CallOption{client.Timeout(time.Second)}
	if topic != plainTopic {
		switch e.Value = pick(random, "unconfirmed", "node confirms", "handler confirms"); e.Value {
		case "node confirms":
			opts = append(opts, client.ConfirmNode())
		case "handler confirms":
			opts = append(opts, client.ConfirmHandler())
		}
		switch random.IntN(4) {
		case 0:
			e.Except, opts = a.name, append(opts, client.ExceptSelf())
		case 1:
			names := a.r.names()
			e.To = slices.Compact([]string{pick(random, names...), pick(random, names...)})
			opts = append(opts, client.To(e.To...))
		}
	}
	a.request(e, func(*Event) error {
		_, err := a.Publish(ctx, topic, client.Text(a.name+" "+strconv.Itoa(n)), opts...)
		return err
	})
}

func (a *app) mirror(bucket string) *client.Mirror {
	a.r.mu.Lock()
	defer a.r.mu.Unlock()
	return a.mirrors[bucket]
}

func (a *app) follow(ctx context.Context, bucket string, m *client.Mirror) {
	for key := range m.Changes(ctx) {
		value, _ := m.Value(key)
		a.note(Event{Kind: Saw, Subject: bucket, Key: key, Value: value.String()})
	}
}

func (a *app) write(ctx context.Context, random *rand.Rand, n int) {
	id := fmt.Sprint(a.name, "/", n)
	e := pick(random,
		Event{Kind: Put, Subject: itemsBucket, Key: id, Value: id},
		Event{Kind: Put, Subject: settingsBucket, Key: strconv.Itoa(random.IntN(8)), Value: id},
		Event{Kind: Added, Subject: countsBucket, Key: strconv.Itoa(random.IntN(4))},
	)
	m := a.mirror(e.Subject)
	if e.Subject == itemsBucket && a.r.FixedKeys {
		e.Subject, e.Key, m = settingsBucket, "0", nil
	} else if e.Subject == itemsBucket && m != nil && random.IntN(3) == 0 {
		if keys := slices.Sorted(maps.Keys(m.All())); len(keys) > 0 {
			e = Event{Kind: Deleted, Subject: itemsBucket, Key: pick(random, keys...)}
		}
	}
	a.request(e, func(e *Event) (err error) {
		switch b := a.Bucket(e.Subject); e.Kind {
		case Added:
			var sum int64
			sum, err = b.Add(ctx, e.Key, 1)
			e.N = int(sum)
		case Deleted:
			err = b.Delete(ctx, e.Key)
		default:
			err = b.Put(ctx, e.Key, client.Text(e.Value))
		}
		if e.HasMirror = m != nil; e.HasMirror {
			value, _ := m.Value(e.Key)
			e.Mirrored = value.String()
		}
		return err
	})
}

func (a *app) lead(ctx context.Context, role string, opts ...client.CallOption) {
	random := a.random("lead", role)
	for wait(ctx, 10*time.Millisecond) {
		err := a.Lead(ctx, role, func(ctx context.Context) error {
			e := Event{Kind: Led, Node: a.name, Subject: role, Begin: a.r.now()}
			wait(ctx, upTo(random, 30*time.Second))
			<-time.After(windDownTime)
			a.r.record(e)
			return nil
		}, opts...)
		if err != nil && ctx.Err() == nil {
			a.r.t.Errorf("%s leads: %v", a.name, err)
			return
		}
	}
}

// recordFinal records the entries of the sidecar and of the mirrors.
func (a *app) recordFinal(ctx context.Context) {
	for _, bucket := range buckets {
		entries, err := a.Bucket(bucket).Entries(ctx)
		m := a.mirror(bucket)
		if err != nil || m == nil {
			a.r.t.Errorf("%s reads %s at the end: %v; has a mirror: %t", a.name, bucket, err, m != nil)
			continue
		}
		for place, list := range map[string][]client.Entry{"sidecar": entries, "mirror": slices.Concat(slices.Collect(maps.Values(m.All()))...)} {
			e := Event{Kind: Final, Subject: bucket, Key: place, Entries: map[string]string{}}
			for _, entry := range list {
				e.Entries[entry.Key] += entry.Value.String()
			}
			a.note(e)
		}
	}
}
