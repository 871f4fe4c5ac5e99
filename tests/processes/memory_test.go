//go:build !race

package processes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect/v2/connecthttp"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/internal/testing/apiclient"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/rpc/api/rawsession"
	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
	"github.com/starlingmesh/starling/rpc/starling/v1/starlingv1connect"
	"github.com/starlingmesh/starling/tests/clustertest"
)

// containerLimit is the memory limit of the sidecar in the Helm chart.
const containerLimit = 128 << 20

const largest = 4 << 20 // api.message_max

// limited starts a cluster whose sidecars have the same memory limit as the container in the Helm chart.
func limited(t *testing.T, nodes int) (*clustertest.Cluster, *clustertest.Limits) {
	t.Helper()
	o := localcluster.Options{Nodes: nodes}
	limits := clustertest.Limit(t, &o, containerLimit)
	return clustertest.Start(t, o), limits
}

// results counts what clients received: verdicts, and reasons of errors.
type results struct {
	mu    sync.Mutex
	count map[string]int
}

func (r *results) add(what string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.count == nil {
		r.count = map[string]int{}
	}
	r.count[what]++
}

// post calls all nodes over HTTP/1.1 and counts each verdict, or the reason of the error. Any other response is a test failure.
func (r *results) post(t *testing.T, b *localcluster.Node, payload string) {
	t.Helper()
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", b.Socket())
	}}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://localhost/starling.v1.RpcService/Multicall",
		strings.NewReader(`{"method":"starling.ping","timeout":"60s","payload":`+payload+`}`))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := transport.RoundTrip(req)
	if err != nil {
		t.Errorf("%s: a request got no response: %v", b.Name, err)
		return
	}
	defer func() { _ = resp.Body.Close() }()
	var said struct {
		Verdicts []struct{ Verdict, Reason string }
		Code     string
		Message  string
	}
	if err := json.NewDecoder(resp.Body).Decode(&said); err != nil {
		t.Errorf("%s: a response is not JSON: %v", b.Name, err)
		return
	}
	if said.Code != "" {
		r.refused(t, said.Code, said.Message)
	}
	for _, v := range said.Verdicts {
		r.add(v.Verdict)
	}
}

// refused counts an error. An error because of memory must contain the name of the limit.
func (r *results) refused(t *testing.T, code, message string) {
	t.Helper()
	r.add(code)
	if !strings.Contains(message, "GOMEMLIMIT") {
		t.Errorf("the error does not name the limit and the remedy: %s: %s", code, message)
	}
}

// stillWorks ends the test unless all sidecars are still running and small calls reach all nodes.
func stillWorks(t *testing.T, w *clustertest.Cluster, limits *clustertest.Limits, after string) {
	t.Helper()
	limits.Check(w.Nodes())
	if t.Failed() {
		t.Fatalf("the test has failed after %s", after)
	}
	for _, b := range w.Nodes() {
		w.Await("a call reaches all nodes after "+after, 5*time.Second, func() error {
			a, err := b.Client().Multicall(t.Context(), "starling.ping", client.Text("hi"))
			if err == nil && a.Summary.Replied != len(w.Nodes()) {
				err = fmt.Errorf("%d of %d replied: %+v", a.Summary.Replied, len(w.Nodes()), a.Failed())
			}
			return err
		})
	}
}

// The payloads are large but allowed, and are sent one after the other. The sidecars have the memory limit of the chart's
// container.
func TestLargePayloadsFitIntoTheContainerOfTheChart(t *testing.T) {
	quick.SkipHeavy(t)
	nodes := 8
	if testing.Short() {
		nodes = 3
	}
	w, limits := limited(t, nodes)
	rows := `{"json":[` + strings.Repeat(`{"id":100000,"ok":true,"name":null},`, 100_000) + `0]}` // 3.4 MiB of small values
	text := `{"text":"` + strings.Repeat("x", largest) + `"}`
	for name, payload := range map[string]string{"JSON": rows, "text": text} {
		var got results
		got.post(t, w.Node(1), payload)
		if got.count["replied"] != nodes {
			t.Errorf("%s: %v", name, got.count)
		}
	}
	a, err := w.Node(2).Client().Multicall(t.Context(), "starling.ping", client.Bytes(make([]byte, largest)), client.Timeout(time.Minute))
	if err != nil || a.Summary.Replied != nodes {
		t.Errorf("SDK: %+v, %v", a, err)
	}
	stillWorks(t, w, limits, "large payloads")
}

// The requests together need more memory than the limit. Each request must get its verdicts, or an error with the name of the
// limit, and no sidecar may end.
func TestManyLargeRequestsAtOnceEndNoSidecar(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes a minute")
	}
	w, limits := limited(t, 5)
	payload := `{"data":"` + strings.Repeat("AAAA", largest/3) + `"}`
	deep := `{"json":` + strings.Repeat(`{"a":[`, 4000) + strings.Repeat(`]}`, 4000) + `}`
	var wg sync.WaitGroup
	var got results
	for range 10 {
		for _, b := range w.Nodes() {
			wg.Go(func() { got.post(t, b, payload) })
			wg.Go(func() { got.post(t, b, deep) })
			wg.Go(func() {
				a, err := b.Client().Multicall(t.Context(), "starling.ping", client.Bytes(make([]byte, largest)), client.Timeout(time.Minute))
				var failed *client.Error
				switch {
				case err == nil:
					for _, v := range a.Verdicts {
						got.add("sdk " + string(v.Verdict))
					}
				case errors.As(err, &failed):
					got.refused(t, failed.Code, failed.Error())
				default:
					t.Errorf("%s: %v", b.Name, err)
				}
			})
		}
	}
	wg.Wait()
	t.Logf("results: %v", got.count)
	stillWorks(t, w, limits, "many large requests at once")
}

// The replies together need more memory than the limit. Those without memory are lost, which their callers know.
func TestManyLargeRepliesAtOnceEndNoSidecar(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes half a minute")
	}
	w, limits := limited(t, 4)
	for _, b := range w.Nodes() {
		if err := b.Client().Handle(t.Context(), "dump", func(context.Context, *client.Request) (client.Payload, error) {
			return client.Bytes(make([]byte, largest)), nil
		}); err != nil {
			t.Fatal(err)
		}
	}
	var wg sync.WaitGroup
	var got results
	for range 10 {
		for _, b := range w.Nodes() {
			wg.Go(func() {
				a, err := b.Client().Multicall(t.Context(), "dump", client.Payload{}, client.Timeout(2*time.Minute))
				if err != nil {
					t.Errorf("%s: %v", b.Name, err)
					return
				}
				for _, v := range a.Verdicts {
					got.add(string(v.Verdict))
					if v.Executed != client.Yes {
						t.Errorf("%s: %s, executed: %s: %s", v.Name, v.Verdict, v.Executed, v.Reason)
					}
				}
			})
		}
	}
	wg.Wait()
	t.Logf("results: %v", got.count)
	stillWorks(t, w, limits, "many large replies at once")
}

// stopping is a connection that sends a limited number of bytes and then no more.
type stopping struct {
	net.Conn
	left   int
	closed <-chan struct{}
}

func (s *stopping) Write(p []byte) (int, error) {
	n := min(len(p), s.left)
	s.left -= n
	if _, err := s.Conn.Write(p[:n]); err != nil || n == len(p) {
		return n, err
	}
	<-s.closed
	return n, net.ErrClosed
}

// The clients send requests that never end, or do not read the responses, on all transports of the socket. There are more clients
// than the memory limit allows.
func TestSilentClientsTakeNoMemoryFromOthers(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes a minute")
	}
	const clients = 100
	w, limits := limited(t, 3)
	b := w.Node(1)
	payload := &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: make([]byte, largest)}}
	request := &starlingv1.MulticallRequest{Method: "starling.ping", Payload: payload}
	start := &starlingv1.SessionRequest{Frames: []*starlingv1.ClientFrame{{Frame: &starlingv1.ClientFrame_Start{Start: &starlingv1.StartCall{
		Id: 1, What: &starlingv1.StartCall_Multicall{Multicall: request},
	}}}}}
	hello := &starlingv1.SessionRequest{Frames: []*starlingv1.ClientFrame{{Frame: &starlingv1.ClientFrame_Hello{Hello: &starlingv1.Hello{}}}}}
	text := strings.Repeat("x", largest)
	post := func(c net.Conn, length int, body string) {
		_, _ = fmt.Fprintf(c, "POST /starling.v1.RpcService/Multicall HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", length, body)
	}
	for name, silent := range map[string]func(*testing.T, func(sends int) net.Conn){
		"half a request over HTTP": func(_ *testing.T, dial func(int) net.Conn) { post(dial(1<<30), 2*len(text), text) },
		"a response over HTTP is not read": func(_ *testing.T, dial func(int) net.Conn) {
			body := `{"method":"starling.ping","payload":{"text":"` + text[:1<<20] + `"}}`
			post(dial(1<<30), len(body), body)
		},
		"half a request over gRPC": func(t *testing.T, dial func(int) net.Conn) {
			_, _ = overGRPC(t, dial(largest-1000)).Multicall(t.Context(), request)
		},
		"half a message of a session over gRPC": func(t *testing.T, dial func(int) net.Conn) {
			s, err := overGRPC(t, dial(largest-1000)).Session(t.Context())
			if err == nil && s.Send(hello) == nil && s.Send(start) == nil {
				_, _ = s.Receive() // the first response
				_, _ = s.Receive()
			}
		},
		"half a message of a session": func(t *testing.T, dial func(int) net.Conn) {
			s, err := rawsession.Upgrade(t.Context(), dial(largest-1000), 1<<20)
			if err == nil && s.Send(hello) == nil {
				_ = s.Send(start)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			for range clients {
				c, err := (&net.Dialer{}).DialContext(t.Context(), "unix", b.Socket())
				if err != nil {
					t.Fatal(err)
				}
				closed := make(chan struct{})
				done := make(chan struct{})
				t.Cleanup(func() {
					_ = c.Close()
					close(closed)
					<-done
				})
				go func() {
					defer close(done)
					silent(t, func(sends int) net.Conn { return &stopping{c, sends, closed} })
				}()
			}
			for range 20 { // while the clients send as much as they can
				stillWorks(t, w, limits, name)
			}
		})
	}
}

// overGRPC returns a gRPC client that uses one connection.
func overGRPC(t *testing.T, c net.Conn) starlingv1connect.RpcServiceClient {
	t.Helper()
	transport := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return c, nil }, Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(transport.CloseIdleConnections)
	return starlingv1connect.NewRpcServiceClient(apiclient.New(&http.Client{Transport: transport}, connecthttp.WithGRPC()))
}
