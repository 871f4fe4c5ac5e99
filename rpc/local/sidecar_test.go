package local

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/starlingmesh/starling/internal/testing/socketdir"
	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/rpc"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// sidecar is the API of node "a" on a real socket. The nodes "b" and "c" are fake.
type sidecar struct {
	t      testing.TB
	mesh   *overlaytest.Mesh
	svc    *rpc.Service
	srv    *Server
	socket string
	stop   func()
}

func newSidecar(tb testing.TB, change ...func(*rpc.Config, *Socket)) *sidecar {
	tb.Helper()
	s := prepareSidecar(tb, change...)
	s.start()
	return s
}

// prepareSidecar returns a sidecar that does not run yet.
func prepareSidecar(tb testing.TB, change ...func(*rpc.Config, *Socket)) *sidecar {
	tb.Helper()
	socket := filepath.Join(socketdir.New(tb), "api.sock")
	s := &sidecar{t: tb, mesh: overlaytest.NewMesh(overlaytest.Echo, "a", "b", "c"), socket: socket}
	cfg, sock := rpc.Defaults(), Socket{Path: s.socket}
	for _, f := range change {
		f(&cfg, &sock)
	}
	log := slog.New(slog.DiscardHandler)
	s.svc = rpc.New(s.mesh, cfg)
	var err error
	if s.srv, err = Listen(tb.Context(), sock, s.svc, log); err != nil {
		tb.Fatal(err)
	}
	return s
}

func (s *sidecar) start() {
	ctx, cancel := context.WithCancel(context.WithoutCancel(s.t.Context()))
	var wg sync.WaitGroup
	var served error
	wg.Go(func() { s.mesh.Run(ctx, s.svc) })
	wg.Go(func() { served = s.srv.Run(ctx) })
	s.stop = sync.OnceFunc(func() {
		s.svc.Close()
		cancel()
		wg.Wait()
		if served != nil {
			s.t.Errorf("server: %v", served)
		}
	})
	s.t.Cleanup(s.stop)
}

// dial connects to a socket. Like a blocking connect, it waits while the queue of the listener is full.
func dial(ctx context.Context, socket string) (net.Conn, error) {
	var d net.Dialer
	for {
		if c, err := d.DialContext(ctx, "unix", socket); !errors.Is(err, syscall.EAGAIN) {
			return c, err
		}
		runtime.Gosched()
	}
}

// post sends a request to RpcService as curl does, and returns the response.
func (s *sidecar) post(method, body string, headers ...string) (int, map[string]any) {
	s.t.Helper()
	return post(s.t, s.socket, "starling.v1.RpcService/"+method, body, headers...)
}

func post(t testing.TB, socket, path, body string, headers ...string) (int, map[string]any) {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx, socket) },
	}}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://localhost/"+path, bytes.NewBufferString(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	resp, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]any{}
	if err := json.Unmarshal(text, &out); err != nil {
		t.Fatalf("%s: HTTP %d with %q, want JSON: %v", path, resp.StatusCode, text, err)
	}
	return resp.StatusCode, out
}

// at returns a value from JSON by names and indexes.
func at(t testing.TB, v any, path ...any) any {
	t.Helper()
	for _, p := range path {
		switch p := p.(type) {
		case string:
			m, _ := v.(map[string]any)
			v = m[p]
		case int:
			l, _ := v.([]any)
			if p >= len(l) {
				t.Fatalf("no element %d in %v", p, v)
			}
			v = l[p]
		}
	}
	return v
}

// grpcClient returns a client of grpc-go without special options.
func (s *sidecar) grpcClient() *grpc.ClientConn {
	s.t.Helper()
	c, err := grpc.NewClient("unix:"+s.socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

// callNode calls a method over gRPC.
func (s *sidecar) callNode(c *grpc.ClientConn, node, method, text string) (*starlingv1.NodeVerdict, error) {
	out := &starlingv1.CallResponse{}
	err := c.Invoke(s.t.Context(), "/starling.v1.RpcService/Call", &starlingv1.CallRequest{
		Target: &starlingv1.CallRequest_Node{Node: node}, Method: method, Timeout: "2m",
		Payload: &starlingv1.Payload{Body: &starlingv1.Payload_Text{Text: text}},
	}, out)
	return out.GetVerdict(), err
}

// serve handles the requests of a method until the test ends.
func (s *sidecar) serve(method string, handler func(*starlingv1.Request) *starlingv1.Reply) {
	s.t.Helper()
	app := s.connect(&starlingv1.Hello{Application: "app"})
	app.register(method)
	go func() {
		for {
			m, err := app.stream.Recv()
			if err != nil {
				return
			}
			for _, f := range m.GetFrames() {
				if r := f.GetRequest(); r != nil {
					reply := handler(r)
					reply.Id = r.GetId()
					_ = app.stream.Send(&starlingv1.SessionRequest{Frames: []*starlingv1.ClientFrame{{Frame: &starlingv1.ClientFrame_Reply{Reply: reply}}}})
				}
			}
		}
	}()
}

func echo(r *starlingv1.Request) *starlingv1.Reply {
	return &starlingv1.Reply{Outcome: &starlingv1.Reply_Payload{Payload: r.GetPayload()}}
}
