package scenarios

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

const openRequests = `starling_rpc_open{what="requests"}`

func TestAnApplicationKilledInTheMiddleOfACallIsHandlerGone(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		caller, victim := w.Node(1), w.Node(2)
		var v *client.NodeVerdict
		done := make(chan error)
		go func() {
			var err error
			v, err = caller.Client().Call(t.Context(), victim.Name, nodetest.SleepMethod, client.Text("1h"), client.Timeout(time.Minute))
			done <- err
		}()
		w.awaitMetric(victim, spread, openRequests, 1)
		began := time.Now()
		victim.App().Kill()
		check(t, <-done)
		if took := time.Since(began); v.Verdict != client.HandlerGone || v.Executed != client.Maybe || took > spread || v.Reason == "" {
			t.Errorf("got %+v after %v, want handler_gone with executed maybe at once", v, took)
		}
		if v := w.Verdicts(caller.Multicall())[victim.Name]; v.Verdict != client.NoHandler || v.Executed != client.No {
			t.Errorf("the next call: %s, executed %s", v.Verdict, v.Executed)
		}
		w.Await("all nodes know that it serves nothing", spread, func() error {
			for _, n := range w.Nodes() {
				if list, err := n.Client().Members(t.Context(), client.Serving(nodetest.EchoMethod)); err != nil || len(list) != 2 {
					return fmt.Errorf("%s knows %d members that serve (%w)", n.Name, len(list), err)
				}
			}
			return nil
		})
		victim.Connect(client.Options{}).ServeDefaults()
		w.awaitComplete(spread)
		w.WantVerdicts(caller.Multicall(), nil)
	})
}

func TestAHandlerSlowerThanTheTimeoutIsTimedOutAndCanceled(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		const timeout = 500 * time.Millisecond
		began := time.Now()
		r, err := w.Node(1).Client().Multicall(t.Context(), nodetest.SleepMethod, client.Text("1h"), client.Timeout(timeout))
		check(t, err)
		if took := time.Since(began); took > timeout {
			t.Errorf("the call took %v", took)
		}
		for name, v := range w.Verdicts(r) {
			if v.Verdict != client.TimedOut || v.Executed != client.Maybe || v.Stage != client.Started {
				t.Errorf("%s: %s, executed %s, stage %s (%s); want timed_out, maybe, started", name, v.Verdict, v.Executed, v.Stage, v.Reason)
			}
		}
		for _, n := range w.Nodes() {
			w.awaitMetric(n, spread, openRequests, 0)
		}
	})
}

// The remaining time travels as a floating-point number of seconds. Just above one second, it is often a little too small.
func TestAHandlerThatEndsAtItsDeadlineHasTimedOut(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 1, Config: hasRoutes}, func(t *testing.T, w world) {
		serveSites(w)
		for timeout := 1112 * time.Millisecond; timeout < 1150*time.Millisecond; timeout += time.Millisecond {
			for method, payload := range map[string]string{nodetest.SleepMethod: "1h", "clear": "hang node-1"} {
				v, err := w.Node(1).Client().Call(t.Context(), "node-1", method, client.Text(payload), client.Timeout(timeout))
				if check(t, err); v.Verdict != client.TimedOut {
					t.Errorf("%s with a timeout of %v: %+v", method, timeout, v)
				}
			}
		}
	})
}

func TestACallerThatGivesUpStopsTheHandlers(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		ctx, giveUp := context.WithCancel(t.Context())
		defer giveUp()
		ended := make(chan error, 1)
		go func() {
			_, err := w.Node(1).Client().Multicall(ctx, nodetest.SleepMethod, client.Text("1h"), client.Timeout(time.Minute))
			ended <- err
		}()
		for _, n := range w.Nodes() {
			w.awaitMetric(n, spread, openRequests, 1)
		}
		giveUp()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("the call ended with %v", err)
		}
		for _, n := range w.Nodes() {
			w.awaitMetric(n, spread, openRequests, 0)
		}
	})
}

// wantUnreachable wants one result from each node for a caller that has no connection: a reply from its own application, and
// "unreachable" from the others, within the timeout.
func (w world) wantUnreachable(caller *nodetest.Node) {
	w.t.Helper()
	began := time.Now()
	r := caller.Multicall(client.Timeout(time.Second))
	if took := time.Since(began); took > time.Second {
		w.t.Errorf("the call took %v", took)
	}
	w.WantVerdicts(r, w.Except(caller), client.Unreachable)
	for _, v := range r.Verdicts {
		if v.Name != caller.Name && (v.Executed == client.Yes || v.Reason == "") {
			w.t.Errorf("%+v", v)
		}
	}
}

// A node that is cut off loses all connections and cannot open new ones. A node that is stalled keeps its connections, but
// receives no data.
func TestACallerThatIsCutOffGetsUnreachableForAllOthers(t *testing.T) {
	for _, kind := range []string{"cut", "stall"} {
		t.Run(kind, func(t *testing.T) {
			inCluster(t, nodetest.Options{Nodes: 5}, func(t *testing.T, w world) {
				caller := w.Node(3)
				w.must(caller, "fault "+kind+" * --for 10m")
				began := time.Now()
				w.wantUnreachable(caller)
				w.wantUnreachable(caller)
				w.awaitComplete(hangIsDown-time.Since(began), caller)
				w.wantUnreachable(caller)
				if r := w.Node(1).Multicall(); r.Summary.Replied != 4 {
					t.Errorf("%d of the four others replied: %+v", r.Summary.Replied, r.Verdicts)
				}
				w.must(caller, "fault clear")
				w.awaitComplete(20 * time.Second)
				w.WantVerdicts(caller.Multicall(), nil)
			})
		})
	}
}

func TestMistakesOfCallersAreNamed(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		n := w.Node(1)
		_, err := n.Client().Multicall(t.Context(), nodetest.EchoMethod, client.Bytes(make([]byte, 4<<20+1)))
		wantWords(t, "a payload over the limit", fmt.Sprint(err), "PAYLOAD_TOO_LARGE", "4194305", "4194304", "message_max")
		w.WantVerdicts(n.Multicall(), nil) // the session still works

		r, err := n.Client().Multicall(t.Context(), "demo.ecko", client.Text("hi"))
		check(t, err)
		w.WantVerdicts(r, w.Nodes(), client.NoHandler)
		for _, v := range r.Verdicts {
			wantWords(t, "an unknown method", v.Reason, "demo.ecko", "demo.echo")
			if v.Executed != client.No {
				t.Errorf("%s: executed %s", v.Name, v.Executed)
			}
		}

		_, err = n.Client().Call(t.Context(), "node-33", nodetest.EchoMethod, client.Text("hi"))
		wantWords(t, "an unknown node", fmt.Sprint(err), "NODE_UNKNOWN", "node-33", "did you mean node-3")

		request, err := http.NewRequestWithContext(w.Context(), http.MethodPost, client.URL+"/starling.v1.RpcService/Multicall",
			strings.NewReader(`{"method":"demo.echo","payloda":{"text":"hi"}}`))
		check(t, err)
		response, err := client.HTTPClient(n.Socket()).Do(request)
		check(t, err)
		defer response.Body.Close()
		var answer struct{ Message string }
		check(t, json.NewDecoder(response.Body).Decode(&answer))
		if response.StatusCode != http.StatusBadRequest {
			t.Errorf("an unknown field: HTTP %s", response.Status)
		}
		wantWords(t, "an unknown field", answer.Message, `"payloda"`)
	})
}

// Most nodes have no connection to the caller. The certificates prove their names.
func TestARuleForNodesHoldsInAClusterThatForwardsCalls(t *testing.T) {
	quick.SkipHeavy(t)
	const denied, unaware = "node-9", "node-8"
	authority := newAuthority(t)
	inCluster(t, nodetest.Options{Nodes: 9, NoApps: true, Config: "tuning: {peers: 3}", ConfigOf: func(n *nodetest.Node) string {
		if n.Name == unaware {
			return authority.configOf(n)
		}
		return authority.configOf(n) + "api: {rules: [{name: payments.*, deny_nodes: [node-9]}]}"
	}}, func(t *testing.T, w world) {
		for _, n := range w.Nodes() {
			n.Client().Serve("payments.pay", nodetest.Echo)
		}
		call := func(from int, text string) map[string]client.NodeVerdict {
			r, err := w.Node(from).Client().Multicall(t.Context(), "payments.pay", client.Text(text))
			check(t, err)
			return w.Verdicts(r)
		}
		for name, v := range call(1, "5") {
			if !v.OK() {
				t.Errorf("a node that may call: %s %s: %s", name, v.Verdict, v.Reason)
			}
		}
		for name, v := range call(9, "5") {
			if name != unaware && (v.Verdict != client.Rejected || v.Executed != client.No ||
				!strings.Contains(v.Reason, "node "+denied+" may not call payments.pay, because of api.rules[0]")) {
				t.Errorf("a node that may not call: %s %s, executed %s: %s", name, v.Verdict, v.Executed, v.Reason)
			}
		}
		replied, forwarded := 0, 0
		for name, v := range call(8, strings.Repeat("5", 128<<10)) { // a small call is not forwarded if the caller happens to have links to all nodes
			switch {
			case v.OK():
				replied++
			case v.Executed == client.No && strings.Contains(v.Reason, "use the same api.rules on all nodes"):
				forwarded++
			default:
				t.Errorf("a call of a node without the rule: %s %s, executed %s: %s", name, v.Verdict, v.Executed, v.Reason)
			}
		}
		if replied == 0 || forwarded == 0 {
			t.Errorf("%d nodes got the call from the caller, and %d from others; the test needs both", replied, forwarded)
		}
		wantWords(t, "the audit log", w.Node(1).Log(), `msg="denied by a rule" who="node node-9" action=call name=payments.pay rule=api.rules[0]`)
	})
}
