package delegate

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/base/rendezvous"
	"github.com/starlingmesh/starling/internal/testing/race"
)

// hundred is the size of a cluster in which only some nodes watch. The nodes share no memory, so more of them show no more data races.
var hundred = race.Size(100, 66)

// cluster is a group of nodes with an API server, in virtual time.
type cluster struct {
	t *testing.T

	mu       sync.Mutex // guards the rest
	version  uint64
	pods     map[string]discovery.Candidate
	changed  chan struct{} // closed at each change
	failure  error         // of the API server
	watching int           // nodes whose watch runs
	partial  int           // updates that name their changes
	watches  int           // watches that have been started

	members  []string
	nodes    map[string]*testNode
	sent     int     // candidates in all messages
	messages int     // number of messages
	loss     float64 // share of the messages that are lost
}

type testNode struct {
	c        *cluster
	id       string
	receive  func(string, []byte) // nil: has not joined the channel
	silent   bool                 // its messages are lost
	last     Update
	failures int
	stop     func()
}

// start runs a test with some nodes that know each other.
func start(t *testing.T, nodes int, test func(c *cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, version: 100, pods: map[string]discovery.Candidate{}, changed: make(chan struct{}), nodes: map[string]*testNode{}}
		for i := range 50 {
			c.add(i)
		}
		for i := range nodes {
			c.startNode(fmt.Sprintf("node-%d", i))
		}
		time.Sleep(10 * time.Second)
		test(c)
		for _, id := range (&testNode{c: c}).Members() {
			c.kill(id)
		}
	})
}

func (c *cluster) startNode(id string) {
	n := &testNode{c: c, id: id}
	c.mu.Lock()
	c.nodes[id] = n
	c.members = append(c.members, id)
	c.mu.Unlock()
	ctx, cancel := context.WithCancel(c.t.Context())
	done := make(chan struct{})
	w := Watch{Relay: n, Channel: "test", Log: slog.New(slog.DiscardHandler), Run: c.watch}
	go func() {
		defer close(done)
		w.RunDelegated(ctx, func(u Update) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.checkChanged(&n.last, &u)
			n.last = u
			if u.Err != nil {
				n.failures++
			}
		})
	}()
	n.stop = func() { cancel(); <-done }
}

// checkChanged wants an update to be sorted, and to name each difference from the previous one, if it names any.
func (c *cluster) checkChanged(before, after *Update) {
	if after.Changed == nil {
		return
	}
	c.partial++
	for i := 1; i < len(after.Candidates); i++ {
		if after.Candidates[i-1].Key >= after.Candidates[i].Key {
			c.t.Errorf("%s is out of order", after.Candidates[i].Key)
		}
	}
	for _, pod := range slices.Concat(before.Candidates, after.Candidates) {
		was, is := before.Find(pod.Key), after.Find(pod.Key)
		isSame := was != nil && is != nil && was.Equal(*is)
		if !isSame && !slices.Contains(after.Changed, pod.Key) {
			c.t.Errorf("%s has changed, but the update names only %v", pod.Key, after.Changed)
		}
	}
}

// kill stops a node. The other members notice it after some seconds.
func (c *cluster) kill(id string) {
	read(c, &c.nodes)[id].stop()
	c.mu.Lock()
	delete(c.nodes, id)
	c.mu.Unlock()
	time.AfterFunc(5*time.Second, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.members = slices.DeleteFunc(c.members, func(m string) bool { return m == id })
	})
}

// The methods of discovery.Relay.

func (n *testNode) Self() string { return n.id }

func (n *testNode) Members() []string {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	return slices.Clone(n.c.members)
}

func (n *testNode) Join(_ string, receive func(string, []byte)) (send func([]byte), leave func()) {
	c := n.c
	c.mu.Lock()
	defer c.mu.Unlock()
	n.receive = receive
	return func(data []byte) {
			m, err := decode(data)
			if err != nil {
				c.t.Error(err)
			}
			c.mu.Lock()
			defer c.mu.Unlock()
			c.messages++
			c.sent += len(m.Candidates) + len(m.Removed)
			for id, other := range c.nodes {
				if receive := other.receive; id != n.id && receive != nil && !n.silent && rand.Float64() >= c.loss {
					time.AfterFunc(time.Millisecond+rand.N(50*time.Millisecond), func() { receive(n.id, data) })
				}
			}
		}, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			n.receive = nil
		}
}

// watch is the watch of one node. It sees a change up to 50 ms later than another node.
func (c *cluster) watch(ctx context.Context, report func(Update)) {
	c.mu.Lock()
	c.watching++
	c.watches++
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		c.watching--
		c.mu.Unlock()
	}()
	for {
		time.Sleep(rand.N(50 * time.Millisecond))
		c.mu.Lock()
		u := Update{Version: c.version, Err: c.failure}
		for _, key := range slices.Sorted(maps.Keys(c.pods)) {
			u.Candidates = append(u.Candidates, c.pods[key])
		}
		changed := c.changed
		c.mu.Unlock()
		report(u)
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// locked calls f while no node uses the cluster.
func (c *cluster) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// read returns the current value of a field.
func read[T any](c *cluster, field *T) (value T) {
	c.locked(func() { value = *field })
	return value
}

// change changes the state of the API server.
func (c *cluster) change(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.version++
	f()
	close(c.changed)
	c.changed = make(chan struct{})
}

func pod(i int) discovery.Candidate {
	return discovery.Candidate{Key: fmt.Sprintf("pod-%d", i), Addrs: []string{fmt.Sprintf("10.0.%d.%d:7827", i/200, i%200+1)}, Ready: discovery.Yes}
}

func (c *cluster) add(i int)    { c.change(func() { c.pods[pod(i).Key] = pod(i) }) }
func (c *cluster) remove(i int) { c.change(func() { delete(c.pods, pod(i).Key) }) }

// wantAllCurrent checks that each node has reported the current pods.
func (c *cluster) wantAllCurrent() {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, n := range c.nodes {
		if got := len(n.last.Candidates); got != len(c.pods) || slices.ContainsFunc(n.last.Candidates, func(p discovery.Candidate) bool { return !c.pods[p.Key].Equal(p) }) {
			c.t.Errorf("%s reported %d pods, want the %d current ones", id, got, len(c.pods))
		}
	}
}

func (c *cluster) wantWatching(want int) {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.watching != want {
		c.t.Errorf("%d of %d nodes watch, want %d", c.watching, len(c.nodes), want)
	}
}

// ordered returns the live members in the order in which they watch.
func (c *cluster) ordered() []*testNode {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.SortedFunc(maps.Values(c.nodes), func(a, b *testNode) int {
		if rendezvous.Rank(a.id) > rendezvous.Rank(b.id) {
			return -1
		}
		return 1
	})
}

func TestUpTo64NodesAllWatch(t *testing.T) {
	start(t, 64, func(c *cluster) {
		c.add(100)
		time.Sleep(time.Second)
		c.wantWatching(64)
		c.wantAllCurrent()
		if messages := read(c, &c.messages); messages > 0 {
			t.Errorf("they sent %d messages", messages)
		}
	})
}

func TestEightOfAHundredNodesWatch(t *testing.T) {
	start(t, hundred, func(c *cluster) {
		c.wantWatching(8)
		c.wantAllCurrent()
		started := read(c, &c.watches)
		c.locked(func() { c.sent = 0 })
		changes := race.Size(200, 50)
		for i := range changes {
			c.add(100 + i)
			time.Sleep(25 * time.Millisecond)
		}
		time.Sleep(time.Second)
		c.wantAllCurrent()
		if read(c, &c.partial) == 0 {
			t.Error("no update names its changes, so each node compares all pods")
		}
		sent := read(c, &c.sent)
		t.Logf("each change was sent %.1f times", float64(sent)/float64(changes))
		if sent > 3*changes {
			t.Errorf("each change was sent %.1f times, want at most 3", float64(sent)/float64(changes))
		}
		if watches := read(c, &c.watches); watches > started {
			t.Errorf("%d nodes watched for a moment, want none: no message was lost", watches-started)
		}
	})
}

func TestNoChangeIsLostWhenNodesFailAndMessagesAreLost(t *testing.T) {
	start(t, race.Size(90, 70), func(c *cluster) {
		c.locked(func() { c.loss = 0.05 })
		for i := range race.Size(60, 20) {
			c.add(100 + i)
			if i%3 == 0 {
				c.remove(i / 3)
			}
			if i%5 == 2 {
				time.Sleep(30 * time.Millisecond) // the first node may have sent the change, or not
				c.kill(c.ordered()[rand.N(8)].id)
			}
			time.Sleep(400 * time.Millisecond)
		}
		c.locked(func() { c.loss = 0 })
		time.Sleep(time.Minute)
		c.wantAllCurrent()
		c.wantWatching(8)
	})
}

func TestOthersTakeOverFromSilentNodes(t *testing.T) {
	start(t, hundred, func(c *cluster) {
		first := c.ordered()[:8]
		silence := func(silent bool) {
			c.mu.Lock()
			defer c.mu.Unlock()
			for _, n := range first {
				n.silent = silent
			}
		}
		silence(true)
		c.add(100)
		time.Sleep(15 * time.Second)
		c.wantWatching(16) // the silent ones, too
		c.add(101)
		time.Sleep(time.Second)
		c.wantAllCurrent()
		silence(false)
		time.Sleep(time.Minute)
		c.wantWatching(8)
		c.add(102)
		time.Sleep(time.Second)
		c.wantAllCurrent()
	})
}

func TestNoOtherNodeWatchesWhileTheAPIServerFails(t *testing.T) {
	start(t, hundred, func(c *cluster) {
		started := read(c, &c.watches)
		c.change(func() { c.failure = errors.New("connection refused") })
		time.Sleep(race.Size(2*time.Minute, 30*time.Second))
		if watches := read(c, &c.watches); watches != started {
			t.Errorf("%d more watches were started", watches-started)
		}
		c.locked(func() {
			for id, n := range c.nodes {
				if n.last.Err == nil || !strings.Contains(n.last.Err.Error(), "connection refused") {
					t.Errorf("%s reported %v", id, n.last.Err)
				}
			}
		})
		c.wantAllCurrent()
		c.change(func() { c.failure = nil })
		c.add(100)
		time.Sleep(10 * time.Second)
		c.wantAllCurrent()
		c.locked(func() {
			for id, n := range c.nodes {
				if n.last.Err != nil {
					t.Errorf("%s still reports %v", id, n.last.Err)
				}
			}
		})
	})
}

func TestTheFirstPodsReachAllNodes(t *testing.T) {
	start(t, hundred, func(c *cluster) {
		for i := range 50 {
			c.remove(i)
		}
		time.Sleep(time.Second)
		c.wantAllCurrent()
		c.add(0)
		time.Sleep(time.Second)
		c.wantAllCurrent()
	})
}

func TestTheOrderOfMessagesDoesNotMatter(t *testing.T) {
	now := time.Now()
	moved := pod(1)
	moved.Addrs = []string{"10.9.9.9:7827"}
	messages := []message{
		{Version: 10, Candidates: []discovery.Candidate{pod(1), pod(2)}},
		{Version: 20, Candidates: []discovery.Candidate{moved}, Removed: []string{pod(2).Key}},
		{Version: 30, Candidates: []discovery.Candidate{pod(3)}},
		{Version: 40, Removed: []string{pod(3).Key}},
		{Version: 50, Candidates: []discovery.Candidate{pod(3)}},
	}
	want := table{}
	for _, m := range messages {
		want.apply(now, m.Version, m.Candidates, m.Removed)
	}
	for range 100 {
		rand.Shuffle(len(messages), func(i, j int) { messages[i], messages[j] = messages[j], messages[i] })
		got := table{}
		for _, m := range messages {
			got.apply(now, m.Version, m.Candidates, m.Removed)
		}
		if got.hash() != want.hash() || !reflect.DeepEqual(got.candidates(), want.candidates()) {
			t.Fatalf("got %v, want %v", got.candidates(), want.candidates())
		}
	}
}

func TestMessagesAreDecodedAsTheyWereEncoded(t *testing.T) {
	c := pod(1)
	c.Labels, c.Host, c.Serving, c.Terminating = map[string]string{"zone": "a"}, "cart-0", discovery.No, discovery.Yes
	m := message{Version: 7, Hash: 1 << 63, Err: "403", Candidates: []discovery.Candidate{c}, Removed: []string{"x"}}
	if got, err := decode(m.encode()); err != nil || !reflect.DeepEqual(got, m) {
		t.Errorf("%+v became %+v (%v)", m, got, err)
	}
}

func FuzzDecode(f *testing.F) {
	m := message{Version: 7, Candidates: []discovery.Candidate{pod(1)}}
	f.Add(m.encode())
	f.Fuzz(func(_ *testing.T, data []byte) {
		m, err := decode(data)
		if err != nil {
			return
		}
		t := table{}
		t.apply(time.Now(), m.Version, m.Candidates, m.Removed)
		t.hash()
	})
}
