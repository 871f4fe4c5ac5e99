package client_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/sock"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// breaking is a connection that closes after a number of written bytes. 0 means no limit.
type breaking struct {
	net.Conn
	left *atomic.Int64
}

func (b breaking) Write(p []byte) (int, error) {
	if left := b.left.Load(); left > int64(len(p)) {
		b.left.Add(-int64(len(p)))
	} else if left > 0 {
		b.left.Store(0)
		n, _ := b.Conn.Write(p[:left]) // it fails in any case
		return n, errors.Join(net.ErrClosed, b.Close())
	}
	return b.Conn.Write(p)
}

// numbered returns a text that can be recognized if it is complete. Some are larger than the buffer of a socket.
func numbered(id int) string {
	if id%16 == 0 {
		return strings.Repeat(fmt.Sprint(id, " "), 80_000)
	}
	return fmt.Sprint(id, " ")
}

func TestFaultsAtRandomPointsBreakNoPromise(t *testing.T) {
	for seed := range uint64(8) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			onNode(t, "api: {app_calls_max: 16}", func(t *testing.T, c *nodetest.Cluster, n *nodetest.Node) {
				randomFaults(t, c, n, rand.New(rand.NewPCG(seed, 0)))
			})
		})
	}
}

// randomFaults makes calls while their contexts end, the sidecar hangs, and the connection breaks within a message.
func randomFaults(t *testing.T, c *nodetest.Cluster, n *nodetest.Node, random *rand.Rand) {
	const steps, handlers = 200, 2
	var left atomic.Int64
	app, err := client.Dial(t.Context(), client.Options{Handlers: handlers, Dial: func(context.Context) (net.Conn, error) {
		conn, err := sock.DialUnix(c.Context(), n.Socket())
		return breaking{conn, &left}, err
	}})
	succeeds(t, err)
	defer app.Close()
	var runs [steps]atomic.Int32
	ran := func(text string) {
		number, _, _ := strings.Cut(text, " ")
		if id, err := strconv.Atoi(number); err != nil || text != numbered(id) || runs[id].Add(1) > 1 {
			t.Errorf("%.20q has arrived twice, or was not sent", text)
		}
	}
	published := record(t, c, n.Client(), "t")
	succeeds(t, app.Handle(t.Context(), "echo", func(_ context.Context, r *client.Request) (client.Payload, error) {
		ran(r.Payload.String())
		return r.Payload, nil
	}))
	var executed [steps]client.Executed
	var registered [steps]bool
	var wg sync.WaitGroup
	for id := range steps {
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(random.Int64N(1<<random.IntN(33))+1))
		kind := random.IntN(4)
		wg.Go(func() {
			defer cancel()
			var err error
			executed[id] = client.Maybe
			switch payload := client.Text(numbered(id)); kind {
			case 0:
				var v *client.NodeVerdict
				if v, err = app.Call(ctx, n.Name, "echo", payload); err == nil {
					executed[id] = v.Executed
					if v.OK() && v.Payload.String() != numbered(id) {
						t.Errorf("call %d has the reply %.20q", id, v.Payload)
					}
				}
			case 1:
				if _, err = app.Publish(ctx, "t", payload); err == nil {
					executed[id] = client.Yes
				}
			case 2:
				registered[id] = app.Handle(ctx, fmt.Sprint("m", id), echo) == nil
			default:
				_ = app.Handle(ctx, "/refused", echo) // it must not affect the others
			}
			if refused, ok := errors.AsType[*client.Error](err); ok && refused != nil {
				executed[id] = client.No
			}
		})
		switch random.IntN(30) {
		case 0:
			left.Store(1 + random.Int64N(1<<random.IntN(18)))
		case 1:
			n.Pause()
		case 2, 3, 4, 5:
			n.Resume()
		}
		c.Sleep(time.Duration(random.Int64N(int64(10 * time.Millisecond))))
	}
	left.Store(0)
	n.Resume()
	wg.Wait()
	c.Sleep(2 * time.Second)
	for _, text := range published() {
		ran(text)
	}
	for id, claim := range executed {
		if claim != client.Maybe && (claim == client.Yes) != (runs[id].Load() == 1) {
			t.Errorf("%d has executed: %s, and ran %d times", id, claim, runs[id].Load())
		}
		v, err := app.Call(t.Context(), n.Name, fmt.Sprint("m", id), client.Payload{})
		if err != nil || v.OK() != registered[id] || !v.OK() && v.Executed != client.No {
			t.Errorf("m%d was registered: %v, and has the result %v, %v", id, registered[id], v, err)
		}
	}
}
