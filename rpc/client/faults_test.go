package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// onNode runs a test with one whole node in virtual time.
func onNode(t *testing.T, config string, test func(t *testing.T, c *nodetest.Cluster, n *nodetest.Node)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 1, Config: config})
		test(t, c, c.Node(1))
	})
}

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// record subscribes to a topic. The function that it returns waits a second, and returns the payloads so far, with "gap" for a gap.
func record(t *testing.T, c *nodetest.Cluster, app *nodetest.App, topic string) func() []string {
	t.Helper()
	events, err := app.Listen(t.Context(), topic)
	succeeds(t, err)
	var mu sync.Mutex
	var got []string
	c.Go(func() {
		for e, err := range events {
			mu.Lock()
			if e.Gap > 0 {
				got = append(got, "gap")
			} else if err == nil {
				got = append(got, e.Payload.String())
			}
			mu.Unlock()
		}
	})
	return func() []string {
		c.Sleep(time.Second)
		mu.Lock()
		defer mu.Unlock()
		return got
	}
}

func TestCallsKeepTheirDeadlineWhileTheSidecarHangs(t *testing.T) {
	onNode(t, "", func(t *testing.T, c *nodetest.Cluster, n *nodetest.Node) {
		app := n.Connect(client.Options{})
		received := record(t, c, n.Client(), "t")
		n.Pause()
		sent := map[string]bool{"last": true}
		for i := range 40 { // the small ones fill the socket within a message
			size := 20_000 // together they need no backpressure, under which a canceled message is not sent
			if i >= 38 {
				size = 4 << 20
			}
			payload := bytes.Repeat([]byte{byte(i)}, size)
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
			began := time.Now()
			_, err := app.Publish(ctx, "t", client.Bytes(payload))
			cancel()
			if took := time.Since(began); !errors.Is(err, context.DeadlineExceeded) || took > 40*time.Millisecond {
				t.Fatalf("message %d: %v after %v", i, err, took)
			}
			if !hasCode(err, "CASTS_TOO_FAST") { // otherwise it has waited behind a full window, and was not sent
				sent[string(payload)] = true
			}
		}
		began := time.Now()
		if err := app.Drain(t.Context()); err == nil || time.Since(began) != 5*time.Second {
			t.Errorf("Drain returned %v after %v", err, time.Since(began))
		}
		n.Resume()
		c.Sleep(2 * time.Second)
		_, err := app.Publish(t.Context(), "t", client.Text("last"))
		succeeds(t, err)
		got := received()
		for _, payload := range got {
			if !sent[payload] && payload != "gap" {
				t.Errorf("a message of %d bytes arrived that was not sent", len(payload))
			}
		}
		if len(got) != len(sent) || len(got) < 10 || got[len(got)-1] != "last" {
			t.Errorf("%d messages arrived", len(got))
		}
	})
}

func TestCloseReturnsAlthoughAHandlerHangs(t *testing.T) {
	onNode(t, "", func(t *testing.T, c *nodetest.Cluster, n *nodetest.Node) {
		app, release := n.Connect(client.Options{}), make(chan struct{})
		defer close(release)
		app.Serve("hang", func(context.Context, *client.Request) (client.Payload, error) {
			<-release
			return client.Payload{}, nil
		})
		succeeds(t, app.Cast(t.Context(), n.Name, "hang", client.Payload{}))
		c.Sleep(time.Second)
		began := time.Now()
		if err := app.Close(); err == nil || time.Since(began) != 5*time.Second {
			t.Errorf("Close returned %v after %v", err, time.Since(began))
		}
	})
}

func TestAwaitPeersIsNotSatisfiedAtItsTimeout(t *testing.T) {
	onNode(t, "", func(t *testing.T, _ *nodetest.Cluster, n *nodetest.Node) {
		if p, err := n.Client().AwaitPeers(t.Context(), 9, client.Timeout(10*time.Millisecond)); err != nil || p.Satisfied || p.Wanted != 9 {
			t.Errorf("await 9: %+v, %v", p, err)
		}
	})
}

func TestVeryLongTimeoutsWork(t *testing.T) {
	onNode(t, "", func(t *testing.T, _ *nodetest.Cluster, n *nodetest.Node) {
		ctx, cancel := context.WithTimeout(t.Context(), 200*365*24*time.Hour)
		defer cancel()
		for _, ctx := range []context.Context{t.Context(), ctx} {
			v, err := n.Client().Call(ctx, n.Name, nodetest.SleepMethod, client.Text("6s"), client.Timeout(math.MaxInt64))
			if err != nil || !v.OK() {
				t.Errorf("Call returned %v, %v", v, err)
			}
			peers, err := n.Client().AwaitPeers(ctx, 1, client.Timeout(math.MaxInt64), client.StableFor(10*time.Second))
			if err != nil || !peers.Satisfied {
				t.Errorf("AwaitPeers returned %v, %v", peers, err)
			}
		}
	})
}

func TestARefusalAffectsNoOtherRegistration(t *testing.T) {
	config := ""
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 1, ConfigOf: func(*nodetest.Node) string { return config }})
		n := c.Node(1)
		app := n.Connect(client.Options{})
		var wg sync.WaitGroup
		for i := range 20 {
			wg.Go(func() {
				name := strings.Repeat("/", i%2) + strconv.Itoa(i)
				_, refused := app.Listen(t.Context(), name)
				for _, err := range []error{refused, app.Handle(t.Context(), name, echo), app.JoinGroup(t.Context(), name)} {
					if (err != nil) != (i%2 == 1) {
						t.Errorf("%s: %v", name, err)
					}
				}
			})
		}
		wg.Wait()
		serves := func(method string) bool {
			v, err := app.Call(t.Context(), n.Name, method, client.Payload{})
			return err == nil && v.OK()
		}
		config = "api: {rules: [{name: '2', serve_uids: [4000000]}]}"
		n.Restart()
		c.Sleep(3 * time.Second)
		if !serves("0") || serves("2") || !serves("18") {
			t.Errorf("after a refusal of 2, the application serves 0: %v, 2: %v, 18: %v", serves("0"), serves("2"), serves("18"))
		}
		config = ""
		n.Restart()
		c.Sleep(3 * time.Second)
		if !serves("2") {
			t.Error("the method does not return when the sidecar allows it again")
		}
	})
}

func TestAPublisherInALoopIsSlowedDown(t *testing.T) {
	const count = 1500
	for _, config := range []string{"", "api: {casts_per_second: 100}", "api: {app_calls_max: 4}"} {
		onNode(t, config, func(t *testing.T, c *nodetest.Cluster, n *nodetest.Node) {
			app, received := n.Connect(client.Options{}), record(t, c, n.Client(), "t")
			var reused []byte
			for i := range count {
				reused = strconv.AppendInt(reused[:0], int64(i), 10)
				_, err := app.Publish(t.Context(), "t", client.Bytes(reused), client.NoWait())
				succeeds(t, err)
			}
			succeeds(t, app.Flush(t.Context()))
			var wg sync.WaitGroup
			for range count {
				wg.Go(func() {
					if _, err := app.Publish(t.Context(), "t", client.Text("x")); err != nil {
						t.Errorf("%q: %v", config, err)
					}
				})
			}
			wg.Wait()
			got := received()
			if len(got) != 2*count {
				t.Fatalf("%q: %d of %d messages arrived", config, len(got), 2*count)
			}
			for i := range count {
				if got[i] != strconv.Itoa(i) {
					t.Fatalf("%q: message %d is %s", config, i, got[i])
				}
			}
		})
	}
}

func TestASubscriptionThatIsNotReadKeepsALimitedNumberOfMessages(t *testing.T) {
	onNode(t, "", func(t *testing.T, c *nodetest.Cluster, n *nodetest.Node) {
		const count, pairs, size = 1500, 30, 1000 // the sidecar counts neither metadata nor the memory of a tiny message
		app := n.Connect(client.Options{})
		events, err := app.ListenWith(t.Context(), "stuck", client.SkipWhenSlow())
		succeeds(t, err)
		other := record(t, c, app, "other")
		var metadata []client.CallOption
		for i := range pairs {
			metadata = append(metadata, client.Metadata(strconv.Itoa(i), strings.Repeat("x", size)))
		}
		for i := range count + 1 {
			topic := "stuck"
			if i == count {
				topic = "other"
			}
			_, err := app.Publish(t.Context(), topic, client.Payload{}, metadata...)
			succeeds(t, err)
		}
		if got := other(); len(got) != 1 || got[0] != "" {
			t.Errorf("another topic received %q", got)
		}
		kept := 0
		for e, err := range events {
			succeeds(t, err)
			if kept++; e.Gap > 0 || kept == count {
				break
			}
		}
		if bytes := kept * pairs * size; bytes > 32<<20 || bytes < 16<<20 {
			t.Errorf("%d messages with %d bytes were kept before the gap", kept, bytes)
		}
	})
}

func TestDecodeStrictNeverRoundsAnInteger(t *testing.T) {
	type id[T any] struct{ ID T }
	payload := client.Text(`{"ID": 9007199254740993, "other": [9007199254740993]}`)
	for _, target := range []any{new(any), new(map[string]any), new(id[any]), new(id[*float64])} {
		if err := payload.DecodeStrict(target); err == nil || !strings.Contains(err.Error(), "9007199254740993") {
			t.Errorf("%T: %v", target, err)
		}
	}
	var exact id[int64]
	if err := payload.DecodeStrict(&exact); err != nil || exact.ID != 1<<53+1 {
		t.Errorf("got %d, %v", exact.ID, err)
	}
	floats := []any{float64(1 << 60), 1.2345678901234567e18, 0.1234567890123456, "9007199254740993"}
	payload, err := client.JSON(floats)
	var got any
	if err := errors.Join(err, payload.DecodeStrict(&got)); err != nil || fmt.Sprint(got) != fmt.Sprint(floats) {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestAnOptionalMirrorBeginsEmptyAndFillsLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.Start(t, nodetest.Options{Nodes: 2})
		writer := c.Node(1)
		reader := c.Node(2)
		app := reader.Connect(client.Options{})
		succeeds(t, writer.Client().Bucket("flags").Put(c.Context(), "sale", client.Text("on")))
		var mirrors []*client.Mirror
		create := func(wait time.Duration) {
			t.Helper()
			began := time.Now()
			m := app.Bucket("flags").OptionalMirror(t.Context())
			if took := time.Since(began); took != wait || m.Incomplete() == "" || len(m.All()) > 0 {
				t.Errorf("after %v the mirror has %v, incomplete %q; want nothing after %v", took, m.All(), m.Incomplete(), wait)
			}
			mirrors = append(mirrors, m)
		}
		reader.Kill()
		c.Cut(writer, reader)
		reader.Start()
		c.Sleep(2 * time.Second) // the client has reconnected, and the sidecar waits for its peer
		create(time.Second)
		create(0)
		reader.Kill()
		c.Sleep(time.Second)
		create(0)
		c.Heal()
		reader.Start()
		c.Await("the mirrors are filled", time.Minute, func() error {
			for i, m := range mirrors {
				if sale, _ := m.Value("sale"); sale.String() != "on" || m.Incomplete() != "" {
					return fmt.Errorf("mirror %d has %q, incomplete %q", i, sale, m.Incomplete())
				}
			}
			return nil
		})
	})
}
