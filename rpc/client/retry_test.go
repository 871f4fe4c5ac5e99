package client_test

import (
	"sync"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/client"
)

// attempts counts the requests to each node. No handler runs on node b until its third request, and node c is lost in each.
type attempts struct {
	mu sync.Mutex
	of map[string]int
}

func (a *attempts) reply(m *protocol.Member, r *protocol.Request) (protocol.CallVerdict, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.of[m.Entry.Name]++
	switch {
	case m.Entry.Name == "c":
		return protocol.CallVerdict{Verdict: protocol.Lost, Executed: protocol.ExecutedMaybe, Stage: protocol.StageReceived}, true
	case a.of["b"] < 3:
		return protocol.CallVerdict{Verdict: protocol.NoHandler, Executed: protocol.ExecutedNo, Stage: protocol.StageFinished}, true
	default:
		return overlaytest.Echo(m, r)
	}
}

func (a *attempts) want(t *testing.T, want map[string]int) {
	t.Helper()
	a.mu.Lock()
	defer a.mu.Unlock()
	for node, n := range want {
		if a.of[node] != n {
			t.Errorf("node %s received %d requests, want %d", node, a.of[node], n)
		}
	}
	clear(a.of)
}

func TestOnlyNodesWhoseHandlerDidNotRunAreAskedAgain(t *testing.T) {
	a := &attempts{of: map[string]int{}}
	c := newSidecar(t, a.reply).dial()
	retry := []client.CallOption{client.To("b", "c"), client.RetryIfNotExecuted(), client.Timeout(time.Minute)}
	r, err := c.Multicall(t.Context(), "m", client.Text("hi"), retry...)
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Verdicts) != 2 || r.Verdicts[0].Payload.String() != "hi" || r.Verdicts[1].Verdict != client.Lost || r.Summary.Replied != 1 || r.Summary.ExecutedMaybe != 1 {
		t.Errorf("got %+v", r)
	}
	a.want(t, map[string]int{"b": 3, "c": 1})
	if v, err := c.Call(t.Context(), "b", "m", client.Text("hi"), retry...); err != nil || v.Verdict != client.Replied {
		t.Errorf("got %+v, %v", v, err)
	}
	a.want(t, map[string]int{"b": 3})
	if v, err := c.Call(t.Context(), "c", "m", client.Text("hi"), retry...); err != nil || v.Verdict != client.Lost {
		t.Errorf("got %+v, %v", v, err)
	}
	a.want(t, map[string]int{"c": 1})
	if v, err := c.Call(t.Context(), "b", "m", client.Text("hi")); err != nil || v.Verdict != client.NoHandler {
		t.Errorf("without the option: %+v, %v", v, err)
	}
	a.want(t, map[string]int{"b": 1})
}
