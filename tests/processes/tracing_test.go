package processes

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/tracing/tracingtest"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/tests/clustertest"
)

// TestATraceConnectsTheCallerWithTheHandlers: node-3 has no tracing. Its handler is a child of the call.
func TestATraceConnectsTheCallerWithTheHandlers(t *testing.T) {
	quick.SkipHeavy(t)
	const (
		overHTTP = "4bf92f3577b34da6a3ce929d0e0e4736"
		withSDK  = "0af7651916cd43dd8448eb211c80319c"
		ignored  = "5b8aa5a2d2c872e8321cf37308d69df2"
		single   = "d4cda95b652f4a1592b449d5929fda1b"
		parent   = "00f067aa0ba902b7"
	)
	t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "10")
	c := tracingtest.New(t)
	w := clustertest.Start(t, localcluster.Options{Nodes: 3, NoApps: true, Change: func(name string, s *localcluster.Settings) {
		s.ExtraYAML = "log: {level: debug}\n"
		if name != "node-3" {
			s.ExtraYAML += "tracing: {endpoint: '" + c.URL + "'}\n"
		}
	}})
	for _, b := range w.Nodes() {
		w.Serve(b, "shop.price", func(_ context.Context, r *client.Request) (client.Payload, error) {
			c.Child(r.Metadata["traceparent"], "handler on "+b.Name)
			return client.Text("1"), nil
		})
	}
	await := func(id, want string) {
		t.Helper()
		w.Await("the trace is complete", 100*time.Millisecond, func() error {
			if got := c.Trace(id); got != want {
				return fmt.Errorf("got\n%s\nwant\n%s", got, want)
			}
			return nil
		})
	}

	post(t, w.Node(1), "Multicall", `{"method": "shop.price", "timeout": "1m"}`, "00-"+ignored+"-"+parent+"-00")
	post(t, w.Node(1), "Multicall", `{"method": "shop.price", "timeout": "1m"}`, "00-"+overHTTP+"-"+parent+"-01")
	await(overHTTP, parent+`
  node-1: multicall shop.price
    handler on node-3
    node-1: shop.price node-1 replied
      node-1: shop.price replied
        handler on node-1
    node-1: shop.price node-2 replied
      node-2: shop.price replied
        handler on node-2
    node-1: shop.price node-3 replied
`)
	await(ignored, parent+"\n  handler on node-1\n  handler on node-2\n  handler on node-3\n")

	post(t, w.Node(1), "Call", `{"method": "shop.price", "node": "node-3", "timeout": "1m"}`, "00-"+single+"-"+parent+"-01")
	w.Await("the call is in the logs", 100*time.Millisecond, func() error {
		logged := map[string]int{} // the lines of this call in all logs, by call ID
		for _, b := range w.Nodes() {
			text, err := os.ReadFile(b.LogFile())
			if err != nil {
				return err
			}
			for _, line := range regexp.MustCompile(`call=(\S+) .*trace=`+single).FindAllStringSubmatch(string(text), -1) {
				logged[line[1]]++
			}
		}
		if len(logged) != 1 || slices.Collect(maps.Values(logged))[0] != 5 {
			return fmt.Errorf("lines by call ID: %v, want 3 lines of the caller and 2 of the target with the same ID", logged)
		}
		return nil
	})

	w.Meet(w.Node(2), w.Node(3))
	w.Node(3).Kill()
	r, err := w.Node(2).Client().Multicall(t.Context(), "shop.price", client.Payload{}, client.Timeout(time.Minute), client.Metadata("traceparent", "00-"+withSDK+"-"+parent+"-01"))
	if err != nil {
		t.Fatal(err)
	}
	lost := slices.IndexFunc(r.Verdicts, func(v client.NodeVerdict) bool { return v.Name == "node-3" })
	if lost < 0 {
		t.Fatalf("node-3 has no result: %+v", r.Verdicts)
	}
	await(withSDK, parent+`
  node-2: multicall shop.price
    node-2: shop.price node-1 replied
      node-1: shop.price replied
        handler on node-1
    node-2: shop.price node-2 replied
      node-2: shop.price replied
        handler on node-2
    node-2: shop.price node-3 `+string(r.Verdicts[lost].Verdict)+` (error)
`)
}

// post makes a call over HTTP with a traceparent.
func post(t *testing.T, b *localcluster.Node, method, body, traceparent string) {
	t.Helper()
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", b.Socket())
	}}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://localhost/starling.v1.RpcService/"+method, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("traceparent", traceparent)
	res, err := transport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }()
	if res.StatusCode != http.StatusOK {
		t.Errorf("status %d", res.StatusCode)
	}
}
