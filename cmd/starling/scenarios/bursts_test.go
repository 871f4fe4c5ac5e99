package scenarios

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/internal/testing/race"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// chartBudget is the memory budget of a sidecar with the chart's limit of 128 MiB.
const chartBudget = 91 << 20

// A burst has publishers on nodes of their own, and slow workers on node 1.
type burst struct {
	publishers, workers int
	rooms, each, size   int  // each publisher has its own rooms
	apart               bool // each room has one worker instead of all
	toSelf              bool // the publishers subscribe to their rooms, too
	stuck               int  // further workers that process nothing, in rooms of their own
	options             []client.CallOption
}

// test runs the burst in a new cluster with the memory limit of the chart.
func (b burst) test(t *testing.T) {
	// The race detector is slow for each byte. The targets test and all run the full sizes.
	b.publishers, b.rooms = race.Size(b.publishers, 1), race.Size(b.rooms, 2)
	b.size, b.stuck = race.Size(b.size, large), race.Size(b.stuck, 0)
	if b.publishers > 3 {
		skipIfShort(t)
	}
	inCluster(t, nodetest.Options{Nodes: 1 + b.publishers, NoApps: true, Budget: chartBudget}, b.run)
}

// run checks that each subscriber gets each message, and that the publishers see no error.
func (b burst) run(t *testing.T, w world) {
	b.fillStuckWorkers(w)
	readers := b.subscribe(w)
	var all errgroup.Group
	for i := range b.publishers * b.rooms {
		all.Go(func() error {
			for n := range b.each {
				if _, err := b.publisherOf(w, i).Publish(t.Context(), room(i), numbered(n, b.size), b.options...); err != nil {
					return err
				}
			}
			return nil
		})
	}
	check(t, all.Wait())
	for i := range b.publishers {
		check(t, w.Node(2+i).Client().Flush(t.Context())) // with NoWait, it has the errors of the last messages
	}
	w.wantNoFullLink()
	w.Await("all readers have the messages", time.Minute, func() error {
		for _, r := range readers {
			if err := r.has(b.each, false); err != nil {
				return err
			}
		}
		return nil
	})
}

func (b burst) publisherOf(w world, room int) *nodetest.App { return w.Node(2 + room/b.rooms).Client() }

func (b burst) subscribe(w world) (readers []*counter) {
	const pause = 600 * time.Millisecond
	for worker := range b.workers {
		app := w.Node(1).Connect(client.Options{})
		for i := range b.publishers * b.rooms {
			if !b.apart || i%b.workers == worker {
				readers = append(readers, w.count(app, room(i), pause))
			}
			if b.toSelf && worker == 0 {
				readers = append(readers, w.count(b.publisherOf(w, i), room(i), pause))
			}
		}
	}
	return readers
}

func (b burst) fillStuckWorkers(w world) {
	const rooms, each = 50, 6
	for worker := range b.stuck {
		app := w.Node(1).Connect(client.Options{})
		for i := range rooms {
			_, err := app.ListenWith(w.Context(), fmt.Sprint(worker, room(i)), client.SkipWhenSlow())
			check(w.t, err)
		}
		app.Pause()
		for i := range rooms {
			w.publishAll(fmt.Sprint(worker, room(i)), 0, each, large/2)
		}
	}
}

func (w world) wantNoFullLink() {
	for _, n := range w.Nodes() {
		if strings.Contains(n.Log(), "link closed") {
			w.t.Errorf("%s has closed a link to a healthy node", n.Name)
		}
	}
}

func TestSubscribersThatWaitLoseNothingInABurst(t *testing.T) {
	quick.SkipHeavy(t)
	const huge = 500 << 10
	handled := []client.CallOption{client.ConfirmHandler(), client.Timeout(time.Minute)}
	for name, b := range map[string]burst{
		"workers with the same topics":  {publishers: 3, workers: 8, rooms: 5, each: 4, size: huge},
		"workers with their own topics": {publishers: 2, workers: 6, apart: true, rooms: 60, each: 3, size: huge},
		"beside stuck workers":          {publishers: 1, workers: 1, stuck: 3, rooms: 10, each: 6, size: huge},
		"confirmed by the publisher": {
			publishers: 1, workers: 1, toSelf: true, rooms: 120, each: 1, size: huge, options: handled,
		},
		"thousands of topics": {
			publishers: 9, workers: 1, rooms: 280, each: 2, size: 30 << 10, options: []client.CallOption{client.NoWait()},
		},
	} {
		t.Run(name, b.test)
	}
}

func TestConfirmedMessagesOfSeveralNodesDoNotOverflowASubscriber(t *testing.T) {
	quick.SkipHeavy(t)
	options := []client.CallOption{client.ConfirmHandler(), client.Timeout(time.Minute)}
	burst{publishers: 3, workers: 1, rooms: 40, each: 1, size: 500 << 10, options: options}.test(t)
}

func TestWorkersHoldBackPublishersBeforeTheirSharedMemoryIsFull(t *testing.T) {
	options := []client.CallOption{client.ConfirmNode(), client.Timeout(time.Minute)}
	b := burst{
		publishers: 9, workers: 6, apart: true, toSelf: true, rooms: 21, each: 4, size: 200 << 10, options: options,
	}
	b.test(t)
}

// The limits of the client library apply to each application alone.
func TestConfirmedMessagesOfSeveralApplicationsCloseNoLink(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 2, NoApps: true}, func(t *testing.T, w world) {
		readers := w.countRooms(w.Node(2).Client(), race.Size(120, 12), 0)
		var apps []*nodetest.App
		for range 4 {
			apps = append(apps, w.Node(1).Connect(client.Options{}))
		}
		var all errgroup.Group
		for i := range readers {
			all.Go(func() error {
				_, err := apps[i%len(apps)].Publish(t.Context(), room(i), numbered(0, 500<<10), client.ConfirmHandler())
				return err
			})
		}
		check(t, all.Wait())
		w.wantNoFullLink()
		w.awaitAll(1, false, readers...)
	})
}

func TestLargeConfirmedMessagesWithAShortTimeoutPassANodeThatHangs(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true}, func(t *testing.T, w world) {
		const messages = 5 // more than a window
		healthy := w.count(w.Node(2).Client(), "t", 0)
		w.Node(3).Pause()
		for n := range messages {
			_, err := w.Node(1).Client().Publish(t.Context(), "t", numbered(n, 1<<20),
				client.ConfirmHandler(), client.Timeout(200*time.Millisecond))
			check(t, err)
		}
		w.awaitAll(messages, false, healthy)
	})
}

func TestABurstOfLargeCallsClosesNoLink(t *testing.T) {
	quick.SkipHeavy(t)
	for name, targets := range map[string]client.CallOption{"one": client.To("node-2"), "all": client.ExceptSelf()} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, nodetest.Options{Nodes: 3, NoApps: true}, func(t *testing.T, w world) {
				for _, n := range w.Nodes() {
					w.handle(n, "m", 0)
				}
				var all errgroup.Group
				for range race.Size(120, 4) {
					all.Go(func() error {
						r, err := w.Node(1).Client().Multicall(t.Context(), "m", numbered(0, 500<<10), targets)
						if err == nil && !r.Complete() {
							return fmt.Errorf("the results are %v", r.Verdicts)
						}
						return err
					})
				}
				check(t, all.Wait())
				w.wantNoFullLink()
			})
		})
	}
}

// Its queue must not count as memory for which the others hold back their publishers.
func TestAStoppedWorkerDoesNotSlowDownTheOthersOnItsNode(t *testing.T) {
	quick.SkipHeavy(t)
	b := burst{publishers: 1, workers: 4, rooms: race.Size(20, 2), each: race.Size(12, 1), size: 500 << 10}
	measure := func(hasStopped bool) (took time.Duration) {
		inCluster(t, nodetest.Options{Nodes: 2, NoApps: true, Budget: chartBudget}, func(t *testing.T, w world) {
			if hasStopped {
				app := w.Node(1).Connect(client.Options{})
				w.countRooms(app, b.rooms, 0)
				app.Pause()
			}
			began := time.Now()
			b.run(t, w)
			took = time.Since(began)
		})
		return took
	}
	without, with := measure(false), measure(true)
	t.Logf("the burst took %v, and %v beside a stopped worker", without, with)
	if with > without+2*stall {
		t.Error("the stopped worker has slowed down the others")
	}
}
