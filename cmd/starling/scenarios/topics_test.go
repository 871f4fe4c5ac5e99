package scenarios

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// gapMark stands for a gap among the messages that a reader has received.
const gapMark = "gap"

// reader records the events of a topic, or the requests for a method.
type reader struct {
	mu  sync.Mutex
	got []string
}

func (r *reader) add(text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.got = append(r.got, strings.TrimSpace(text))
}

// take returns what has arrived since the last call.
func (r *reader) take() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	got := r.got
	r.got = nil
	return got
}

func (r *reader) addAll(events iter.Seq2[client.Event, error]) {
	for e, err := range events {
		if e.Gap > 0 {
			r.add(gapMark)
		} else if err == nil {
			r.add(e.Payload.String())
		}
	}
}

func readTopic(c *nodetest.Cluster, n *nodetest.Node, topic string) *reader {
	r := &reader{}
	c.Go(func() { r.addAll(n.Client().Subscribe(c.Context(), topic)) })
	c.Sleep(time.Millisecond)
	return r
}

func publishText(t *testing.T, n *nodetest.Node, text string, opts ...client.CallOption) {
	t.Helper()
	if _, err := n.Client().Publish(t.Context(), "prices", client.Text(text), opts...); err != nil {
		t.Fatalf("%s publishes %.20q: %v", n.Name, text, err)
	}
}

func wantEvents(t *testing.T, who string, r *reader, want ...string) {
	t.Helper()
	got := slices.CompactFunc(r.take(), func(a, b string) bool { return a == gapMark && b == gapMark })
	if !slices.Equal(got, want) {
		t.Errorf("%s received %q, want %q", who, got, want)
	}
}

// waysToPublish has options with which a message of node-3 reaches node-1.
var waysToPublish = map[string][]client.CallOption{
	"plain":       nil,
	"confirmed":   {client.ConfirmNode()},
	"handled":     {client.ConfirmHandler()},
	"except self": {client.ExceptSelf()},
	"selected":    {client.To("node-1")},
}

func TestAllKindsOfMessagesKeepTheirOrder(t *testing.T) {
	quick.SkipHeavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 3, NoApps: true})
		var readers [3]*reader
		for i, n := range c.Nodes() {
			readers[i] = readTopic(c, n, "prices")
		}
		var want [3][]string
		kinds, random := []string{"plain", "confirmed", "handled", "except self", "selected"}, rand.New(rand.NewPCG(1, 2))
		for i := range 100 {
			kind, text := kinds[random.IntN(len(kinds))], strconv.Itoa(i)
			publishText(t, c.Node(3), text+strings.Repeat(" ", random.IntN(2)*100_000), waysToPublish[kind]...)
			for j, gets := range []bool{true, kind != "selected", kind != "selected" && kind != "except self"} {
				if gets {
					want[j] = append(want[j], text)
				}
			}
		}
		c.Sleep(15 * time.Second)
		for i, r := range readers {
			wantEvents(t, c.Node(i+1).Name, r, want[i]...)
		}
	})
}

func TestAMessageDuringAPartitionArrivesOrHasAGap(t *testing.T) {
	quick.SkipHeavy(t)
	for kind, opts := range waysToPublish {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.Start(t, nodetest.Options{Nodes: 3, NoApps: true})
				r := readTopic(c, c.Node(1), "prices")
				c.Partition(c.Node(3))
				c.Sleep(20 * time.Second)
				publishText(t, c.Node(3), "missed", opts...)
				r.take()
				c.Heal()
				c.Await("the partition has ended", time.Minute, func() error { return c.Complete(3) })
				publishText(t, c.Node(3), "after", client.ConfirmNode(), client.Timeout(time.Second))
				c.Sleep(10 * time.Second)
				got := r.take()
				at := slices.Index(got, "after")
				if at < 1 || slices.Contains(got[at+1:], "missed") {
					t.Errorf("the subscriber received %q", got)
				}
			})
		})
	}
}

// The call cannot reach its target, although no node is down.
func TestAGapTakesThePlaceOfABodyThatIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 3, NoApps: true})
		r, other := readTopic(c, c.Node(1), "prices"), readTopic(c, c.Node(2), "prices")
		publishText(t, c.Node(3), "before")
		c.Sleep(time.Second)
		c.Delay(c.Node(3), c.Node(1), 300*time.Millisecond)
		publishText(t, c.Node(3), "late", client.To("node-1"), client.ConfirmNode(), client.Timeout(50*time.Millisecond))
		publishText(t, c.Node(3), "after")
		c.Sleep(time.Second)
		wantEvents(t, "the target", r, "before", gapMark, "after")
		wantEvents(t, "the other node", other, "before", "after")
	})
}

func TestTheLastMessagesOfASenderThatEndsHaveAGap(t *testing.T) {
	quick.SkipHeavy(t)
	for name, end := range map[string]func(*nodetest.Node){"stopped": (*nodetest.Node).Stop, "killed": (*nodetest.Node).Kill} {
		for _, apart := range []time.Duration{0, 20 * time.Second} {
			t.Run(fmt.Sprint(name, " after ", apart), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := nodetest.Start(t, nodetest.Options{Nodes: 3, NoApps: true})
					r := readTopic(c, c.Node(1), "prices")
					publishText(t, c.Node(3), "before")
					c.Sleep(time.Second)
					c.Partition(c.Node(3))
					c.Sleep(apart)
					r.take()
					publishText(t, c.Node(3), "missed")
					end(c.Node(3))
					c.Sleep(20 * time.Second)
					if apart > 0 { // otherwise the gap needs no successor
						c.Heal()
						c.Node(3).Start()
						c.Sleep(10 * time.Second)
					}
					wantEvents(t, "the subscriber", r, gapMark)
				})
			})
		}
	}
}

func TestAnOrderlyRestartOfTheSenderCausesNoGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 3, NoApps: true})
		r := readTopic(c, c.Node(1), "prices")
		publishText(t, c.Node(3), "before")
		c.Node(3).Stop()
		c.Node(3).Start()
		c.Await("the node is back", 10*time.Second, func() error { return c.Complete(3) })
		publishText(t, c.Node(3), "after")
		c.Sleep(15 * time.Second)
		wantEvents(t, "the subscriber", r, "before", "after")
	})
}

// The new process first meets only a node that has missed the message, and gets it later.
func TestARestartedReceiverDeliversNoMessageAgain(t *testing.T) {
	quick.SkipHeavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 3, NoApps: true})
		r := readTopic(c, c.Node(2), "prices")
		c.Partition(c.Node(3))
		c.Sleep(10 * time.Second)
		publishText(t, c.Node(1), "once")
		c.Sleep(time.Second)
		c.Node(2).Kill()
		c.Heal()
		c.Partition(c.Node(1))
		c.Node(2).Start()
		c.Sleep(8 * time.Second)
		c.Heal()
		c.Await("the partition has ended", 20*time.Second, func() error { return c.Complete(3) })
		publishText(t, c.Node(1), "after")
		c.Sleep(10 * time.Second)
		if got := slices.DeleteFunc(r.take(), func(e string) bool { return e == gapMark }); !slices.Equal(got, []string{"once", "after"}) {
			t.Errorf("the subscriber received %q", got)
		}
	})
}

func TestMessagesOfANodeThatStartedBehindAPartitionHaveAGap(t *testing.T) {
	quick.SkipHeavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 2, NoApps: true})
		r := readTopic(c, c.Node(1), "prices")
		late, other := c.Add("late"), c.Add("other")
		c.Partition(late, other)
		late.Start()
		other.Start()
		c.Sleep(time.Minute)
		publishText(t, late, "missed")
		c.Sleep(2 * time.Minute)
		c.Heal()
		c.Await("the partition has ended", 3*time.Minute, func() error { return c.Complete(4) })
		c.Sleep(10 * time.Second)
		wantEvents(t, "the subscriber", r, gapMark)
	})
}

func TestCastsOfAnySizeKeepTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 2, NoApps: true})
		r := &reader{}
		c.Node(2).Connect(client.Options{Application: "one at a time", Handlers: 1}).Serve("count", func(_ context.Context, q *client.Request) (client.Payload, error) {
			r.add(q.Payload.String())
			return client.Payload{}, nil
		})
		var want []string
		for i := range 40 {
			want = append(want, strconv.Itoa(i))
			if err := c.Node(1).Client().Cast(t.Context(), "node-2", "count", client.Text(want[i]+strings.Repeat(" ", (i+1)%2*200_000))); err != nil {
				t.Fatal(err)
			}
		}
		c.Sleep(time.Second)
		wantEvents(t, "the handler", r, want...)
	})
}

func TestManySubscriptionsSurviveARestartOfTheSidecar(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 1})
		app, last := c.Node(1).App(), &reader{}
		if _, err := app.Listen(c.Context(), "/wrong"); err == nil {
			t.Error("an invalid topic was accepted")
		}
		for i := range 1500 {
			if _, err := app.Listen(c.Context(), fmt.Sprint("room.", i)); err != nil {
				t.Fatal(err)
			}
		}
		events, err := app.Listen(c.Context(), "prices")
		if err != nil {
			t.Fatal(err)
		}
		publishText(t, c.Node(1), "before the loop")
		c.Go(func() { last.addAll(events) })
		c.Sleep(time.Second)
		c.Node(1).Restart()
		c.Sleep(5 * time.Second)
		publishText(t, c.Node(1), "after")
		c.Sleep(time.Second)
		wantEvents(t, "the subscriber", last, "before the loop", gapMark, "after")
		if v, err := app.Call(t.Context(), "node-1", nodetest.EchoMethod, client.Text("hi")); err != nil || v.Payload.String() != "hi" {
			t.Errorf("the application does not serve: %+v, %v", v, err)
		}
	})
}

// The receiver fetches the messages of all processes at the same time.
func TestMessagesKeepTheirOrderAcrossRestartsOfTheSender(t *testing.T) {
	quick.SkipHeavy(t)
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 4, NoApps: true})
		r := readTopic(c, c.Node(1), "prices")
		c.Partition(c.Node(1))
		c.Sleep(10 * time.Second)
		for i := range 4 {
			c.Node(3).Restart()
			c.Sleep(3 * time.Second)
			publishText(t, c.Node(3), strconv.Itoa(i))
			c.Sleep(100 * time.Millisecond)
		}
		c.Heal()
		c.Sleep(30 * time.Second)
		got := slices.DeleteFunc(r.take(), func(e string) bool { return e == gapMark })
		if !slices.IsSorted(got) || !slices.Contains(got, "3") {
			t.Errorf("the subscriber received %q", got)
		}
	})
}
