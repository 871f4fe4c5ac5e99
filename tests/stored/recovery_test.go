package stored

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// A recorder is an application that keeps its requests.
type recorder struct {
	mu       sync.Mutex // guards requests
	requests []client.Request
}

func (r *recorder) serve(app *nodetest.App, methods ...string) {
	for _, method := range methods {
		app.Serve(method, func(_ context.Context, request *client.Request) (client.Payload, error) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.requests = append(r.requests, *request)
			return client.Payload{}, nil
		})
	}
}

func (r *recorder) received() []client.Request {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.requests)
}

// flushes returns the test of a file that owes some instances the recovery flush, because they have missed a purge.
// No other instance may get it.
func flushes(file string, instances ...string) func(*testing.T, sample) {
	return func(t *testing.T, s sample) {
		c := newCluster(t, 4, "recover: {purge: flush}")
		s.copyTo(c.Node(1), file)
		apps := map[string]*recorder{}
		for _, n := range c.Nodes() {
			n.Start()
		}
		// An application that connects before its node has read the marks can also run the recovery at its own start.
		c.Sleep(time.Second)
		for _, n := range c.Nodes() {
			apps[n.Name] = &recorder{}
			apps[n.Name].serve(n.Connect(client.Options{}), "flush", "purge")
		}
		c.Sleep(2 * time.Minute)

		for name, app := range apps {
			var got, want []string
			for _, request := range app.received() {
				got = append(got, request.Method)
			}
			if slices.Contains(instances, name) {
				want = []string{"flush"}
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s has received %v, want %v", name, got, want)
			}
		}
	}
}

func reportsMissedCasts(t *testing.T, s sample) {
	c := newCluster(t, 1, "")
	n := c.Node(1)
	s.copyTo(n, "missed")
	n.Start()

	for method, want := range map[string]int{"job": 4, "mail": 2} {
		var app recorder
		app.serve(n.Connect(client.Options{}), method)
		c.Sleep(time.Second)
		check(t, n.Client().Cast(t.Context(), n.Name, method, client.Payload{}))
		c.Sleep(time.Second)
		if got := app.received(); len(got) != 1 || got[0].Missed != want {
			t.Errorf("%s has received %+v, want one request that reports %d missed ones", method, got, want)
		}
	}
}
