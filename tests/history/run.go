package history

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/rpc/client"
)

// A Cluster has the sidecars of a run, by name. Its methods end the test if they fail.
type Cluster interface {
	// Add creates a node that discovery lists, in the place of another one unless that name is empty. The sidecar must forward
	// ForwardedMethod to the handler.
	Add(name, replaced string, h http.Handler)
	Start(name string)
	Connect(name string) *client.Client
	Socket(name string) Socket
	Kill(name string)
	// Stop sends SIGTERM to all at once, and waits for their exit.
	Stop(names ...string)
	Pause(name string)
	Resume(name string)
	// Cut drops the packets between two nodes, and Delay delays those in one direction, until Heal.
	Cut(a, b string)
	Delay(from, to string, d time.Duration)
	Heal()
}

// A Socket lets any goroutine connect further applications to one sidecar.
type Socket struct {
	Path    string
	Context context.Context // in which the path leads to the sidecar
}

// dial fails while the sidecar does not run.
func (s Socket) dial(o client.Options) (*client.Client, error) {
	o.Socket, o.Log = s.Path, slog.New(slog.DiscardHandler)
	return client.Dial(s.Context, o)
}

// A Fault is a failure and its repair.
type Fault string

// The faults.
const (
	Kill          Fault = "kill" // and start again under the same name
	Stop          Fault = "stop"
	KillReplace   Fault = "kill-replace" // and start a node with a new name
	StopReplace   Fault = "stop-replace"
	KillTwo       Fault = "kill-two"
	StopTwo       Fault = "stop-two"
	Pause         Fault = "pause"
	Delay         Fault = "delay"
	Partition     Fault = "partition"
	PartitionKill Fault = "partition-kill" // with a restart during the partition
	PartitionStop Fault = "partition-stop"
	Rollout       Fault = "rollout"  // replace each node, as soon as the previous one has joined
	Overload      Fault = "overload" // it needs virtual time, because a busy machine makes applications hang
	Crowd         Fault = "crowd"    // an overload of many workers on one node; it needs virtual time too
)

// Faults are all faults except Overload and Crowd.
var Faults = []Fault{Kill, Stop, KillReplace, StopReplace, KillTwo, StopTwo, Pause, Delay, Partition, PartitionKill, PartitionStop, Rollout}

// A Plan describes a run.
type Plan struct {
	Seed   uint64 // selects victims, times and requests
	Nodes  int    // at least 3
	Faults []Fault
	// Growth is the factor by which the pauses of applications grow after a fault. A larger one saves CPU time. The default is 5.
	Growth int
	// Workers is the size of a Crowd. By default, the seed selects up to 64.
	Workers int
	// FixedKeys makes the applications write only a fixed set of keys, so that the state need not grow.
	FixedKeys bool
	// AfterFault is called when all nodes have joined again. It can be nil.
	AfterFault func()
}

// RandomPlan returns a plan with 3 to 7 nodes. It uses only three kinds of the faults, so that some runs repeat one, and some
// have a network that always works.
func RandomPlan(seed uint64, faults int, from []Fault) Plan {
	random := rand.New(rand.NewPCG(seed, 1))
	p := Plan{Seed: seed, Nodes: pick(random, 3, 3, 4, 5, 5, 7)}
	kinds := []Fault{pick(random, from...), pick(random, from...), pick(random, from...)}
	for range faults {
		p.Faults = append(p.Faults, pick(random, kinds...))
	}
	return p
}

// joinTime limits the wait for a node that joins a working network.
const joinTime = time.Minute

// awayMax is the longest time between the exit of a sidecar and the start of the next one.
const awayMax = 4 * time.Second

type run struct {
	Plan

	t       *testing.T
	cluster Cluster
	began   time.Time
	quiet   chan struct{} // closed when the applications must send nothing more

	// Owned by the goroutine of the test.
	random  *rand.Rand
	added   int
	joining sync.WaitGroup

	mu     sync.Mutex // guards the rest, and the mirrors of the applications
	apps   map[string]*app
	events []Event
	fault  chan struct{} // closed just before the next fault
}

// Run starts the nodes and their applications, causes the faults, waits until all is quiet, and returns the history.
func Run(t *testing.T, c Cluster, p Plan) History {
	t.Helper()
	p.Growth = cmp.Or(p.Growth, 5)
	r := &run{
		Plan: p, t: t, cluster: c, began: time.Now(), quiet: make(chan struct{}), random: rand.New(rand.NewPCG(p.Seed, 2)),
		apps: map[string]*app{}, fault: make(chan struct{}),
	}
	for range p.Nodes {
		r.add("")
	}
	for _, name := range r.names() {
		r.start(name)
	}
	r.joining.Wait()
	for _, f := range p.Faults {
		r.wait(time.Second, 6*time.Second)
		r.cause(f)
		r.joining.Wait()
		if p.AfterFault != nil {
			p.AfterFault()
		}
	}
	r.wait(time.Second, 2*time.Second)
	close(r.quiet)
	wait(t.Context(), reconnectTime+gapTime)
	for _, name := range r.names() {
		r.apps[name].sendLastJobs(t.Context())
	}
	wait(t.Context(), 2*time.Second)
	var stopping sync.WaitGroup
	for _, a := range r.apps {
		a.recordFinal(t.Context())
	}
	for _, a := range r.apps {
		stopping.Go(a.stop)
	}
	stopping.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	return History{Events: slices.Clone(r.events)}
}

func (r *run) now() time.Duration { return time.Since(r.began) }

// record adds an event that ends now.
func (r *run) record(e Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e.End = r.now()
	r.events = append(r.events, e)
}

func (r *run) names() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(maps.Keys(r.apps))
}

func (r *run) nextFault() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.fault
}

func (r *run) wait(least, most time.Duration) {
	wait(r.t.Context(), least+time.Duration(r.random.Int64N(int64(most-least))))
}

// stir makes all applications send requests, so that some are under way when it returns.
func (r *run) stir() {
	r.mu.Lock()
	close(r.fault)
	r.fault = make(chan struct{})
	r.mu.Unlock()
	r.wait(1, 2*time.Millisecond)
}

// add creates a node with a new name.
func (r *run) add(replaced string) string {
	r.added++
	a := &app{r: r, name: fmt.Sprint("n", r.added), mirrors: map[string]*client.Mirror{}}
	if replaced != "" {
		r.apps[replaced].stop()
		r.record(Event{Kind: Removed, Node: replaced, Begin: r.now()})
	}
	r.cluster.Add(a.name, replaced, a)
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.apps, replaced)
	r.apps[a.name] = a
	return a.name
}

// start starts a sidecar, and its application if that does not run yet.
func (r *run) start(name string) {
	e, a, ctx := Event{Kind: Started, Node: name, Begin: r.now()}, r.apps[name], r.t.Context()
	r.cluster.Start(name)
	a.back.Store(int64(r.now()))
	if a.Client == nil {
		a.Client = r.cluster.Connect(name)
		a.start(ctx, r.cluster.Socket(name))
	}
	r.joining.Go(func() {
		defer func() { r.record(e) }()
		for pause := 10 * time.Millisecond; wait(ctx, pause); pause += pause / 2 {
			s, err := a.Status(ctx)
			if s.GetPhase() == "joined" {
				e.Note = fmt.Sprintf("as %.6s", s.GetSelf().GetNodeId())
				return
			} else if r.now() > e.Begin+joinTime {
				r.t.Errorf("%s has not joined within %v: phase %q, %v", name, joinTime, s.GetPhase(), err)
				return
			}
		}
	})
}

// restart ends some sidecars at the same time, and starts them or their replacements.
func (r *run) restart(how Kind, replace bool, names ...string) {
	r.stir()
	begin := r.now()
	for _, name := range names {
		r.apps[name].back.Store(math.MaxInt64)
	}
	if how == Stopped {
		r.cluster.Stop(names...)
	}
	for _, name := range names {
		if how == Killed {
			r.cluster.Kill(name)
		}
		r.record(Event{Kind: how, Node: name, Begin: begin})
	}
	for _, name := range names {
		if replace {
			name = r.add(name)
		}
		r.wait(1, pick(r.random, 2*time.Millisecond, 100*time.Millisecond, awayMax))
		r.start(name)
	}
}

// disturb separates or delays the smaller part of the nodes while during runs. Sometimes one node still reaches both parts.
func (r *run) disturb(f Fault, order []string, during func()) {
	r.stir()
	size := 1 + r.random.IntN(len(order)/2)
	left, right := order[:size], order[size:]
	if len(right) > 1 && r.random.IntN(4) == 0 {
		right = right[1:]
	}
	e := Event{Kind: Disturbed, Begin: r.now(), Value: fmt.Sprint(f, left, right)}
	delay := time.Duration(pick(r.random, 20, 200, 700)) * time.Millisecond
	if f == Delay {
		e.Note = delay.String()
	}
	for _, a := range left {
		for _, b := range right {
			if f == Delay {
				r.cluster.Delay(a, b, delay)
			} else {
				r.cluster.Cut(a, b)
			}
		}
	}
	during()
	r.cluster.Heal()
	r.record(e)
}

func (r *run) cause(f Fault) {
	order := r.names()
	r.random.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	how := Stopped
	if slices.Contains([]Fault{Kill, KillReplace, KillTwo, PartitionKill}, f) {
		how = Killed
	}
	switch f {
	case Kill, Stop, KillReplace, StopReplace:
		r.restart(how, f == KillReplace || f == StopReplace, order[0])
	case KillTwo, StopTwo:
		r.restart(how, false, order[:2]...)
	case Rollout:
		for _, name := range order {
			r.restart(Stopped, true, name)
			r.joining.Wait()
		}
	case Overload:
		r.overload()
	case Crowd:
		r.crowd(r.apps[order[0]], order[1])
	case Pause:
		r.stir()
		e := Event{Kind: Paused, Node: order[0], Begin: r.now()}
		r.apps[e.Node].back.Store(math.MaxInt64)
		r.cluster.Pause(e.Node)
		r.wait(time.Second/2, 12*time.Second)
		r.cluster.Resume(e.Node)
		r.apps[e.Node].back.Store(int64(r.now()))
		r.record(e)
	case Delay, Partition:
		r.disturb(f, order, func() { r.wait(time.Second/2, 20*time.Second) })
	case PartitionKill, PartitionStop:
		r.disturb(f, order, func() {
			r.wait(time.Second, 9*time.Second)
			r.restart(how, false, pick(r.random, order[0], order[len(order)-1]))
			r.wait(1, 20*time.Second)
		})
	default:
		r.t.Fatalf("there is no fault %q", f)
	}
}
