package client_test

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/starlingmesh/starling/internal/testing/socketdir"
	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/rpc/local"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(withExamples{m}) }

// sidecar is the API server of node "a" in a cluster of three simulated nodes. It can stop and start again on the same socket.
type sidecar struct {
	t      *testing.T
	mesh   *overlaytest.Mesh
	socket string
	stop   func()
}

func newSidecar(t *testing.T, others overlaytest.Others) *sidecar {
	t.Helper()
	socket := filepath.Join(socketdir.New(t), "api.sock")
	s := &sidecar{t: t, mesh: overlaytest.NewMesh(others, "a", "b", "c"), socket: socket}
	s.start()
	t.Cleanup(func() { s.stop() })
	return s
}

func (s *sidecar) start() {
	s.t.Helper()
	stop, err := serve(s.t.Context(), s.mesh, s.socket)
	if err != nil {
		s.t.Fatal(err)
	}
	s.stop = func() {
		if err := stop(); err != nil {
			s.t.Error(err)
		}
	}
}

// serve runs the API server on the socket until stop is called.
func serve(ctx context.Context, mesh *overlaytest.Mesh, socket string) (stop func() error, err error) {
	log := slog.New(slog.DiscardHandler)
	svc := rpc.New(mesh, rpc.Defaults())
	srv, err := local.Listen(ctx, local.Socket{Path: socket}, svc, log)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	var failed error
	wg.Go(func() { mesh.Run(ctx, svc) })
	wg.Go(func() { failed = srv.Run(ctx) })
	return sync.OnceValue(func() error {
		svc.Close()
		cancel()
		wg.Wait()
		return failed
	}), nil
}

func (s *sidecar) dial() *client.Client {
	s.t.Helper()
	c, err := client.Dial(s.t.Context(), client.Options{Socket: s.socket})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

func echo(_ context.Context, r *client.Request) (client.Payload, error) { return r.Payload, nil }

func awaitSubscriber(t *testing.T, c *client.Client) {
	t.Helper()
	for {
		r, err := c.Publish(t.Context(), "t", client.Text("first"), client.ConfirmHandler(), client.To("a"))
		if err != nil {
			t.Fatal(err)
		}
		if r.Verdicts[0].Verdict == client.Delivered {
			return
		}
	}
}

func TestSubscribersReceiveMessagesInOrder(t *testing.T) {
	s := newSidecar(t, overlaytest.Echo)
	c := s.dial()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	const loops = 2 // both receive every message
	var got [loops]chan client.Event
	var wg sync.WaitGroup
	for i := range got {
		got[i] = make(chan client.Event, 100)
		wg.Go(func() {
			for e, err := range c.Subscribe(ctx, "t") {
				if err != nil {
					t.Error(err)
				}
				if e.Payload.String() != "first" || len(got[i]) == 0 { // a full channel would block the confirmations
					got[i] <- e
				}
			}
		})
	}
	awaitSubscriber(t, c)
	for _, received := range got { // both loops are subscribed when both have a message
		for len(received) == 0 {
			awaitSubscriber(t, c)
		}
	}
	for _, text := range []string{"1", "2", "3"} {
		if _, err := c.Publish(t.Context(), "t", client.Text(text), client.Metadata("k", text)); err != nil {
			t.Fatal(err)
		}
	}
	for _, received := range got {
		e := <-received
		for e.Payload.String() == "first" {
			e = <-received
		}
		for _, want := range []string{"1", "2", "3"} {
			if e.Payload.String() != want || e.Origin != "a" || e.Gap != 0 || e.Metadata["k"] != want {
				t.Errorf("got %+v, want %s", e, want)
			}
			if want != "3" {
				e = <-received
			}
		}
	}
	cancel()
	wg.Wait()
}

func TestTheClientReconnectsToARestartedSidecar(t *testing.T) {
	s := newSidecar(t, overlaytest.Echo)
	c := s.dial()
	if err := c.Handle(t.Context(), "m", echo); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	events := make(chan client.Event, 10)
	changes := make(chan client.MemberChange, 10)
	var wg sync.WaitGroup
	wg.Go(func() {
		for e, err := range c.Subscribe(ctx, "t") {
			if err == nil {
				events <- e
			}
		}
	})
	wg.Go(func() {
		for change, err := range c.Watch(ctx) {
			if err == nil {
				changes <- change
			}
		}
	})
	awaitSubscriber(t, c)
	if e := <-events; e.Payload.String() != "first" {
		t.Fatalf("got %+v", e)
	}
	for range 3 {
		if change := <-changes; change.Event != "up" {
			t.Errorf("the watch begins with %+v", change)
		}
	}
	if err := c.Handle(t.Context(), "stop", func(ctx context.Context, _ *client.Request) (client.Payload, error) {
		s.stop()
		<-ctx.Done()
		return client.Payload{}, nil
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Call(t.Context(), "a", "stop", client.Payload{}, client.Timeout(time.Minute)); err == nil {
		t.Error("a call during which the sidecar stopped returned no error")
	}
	s.stop() // waits until the stop in the handler has ended
	down := overlaytest.Member(3, "c")
	down.Status = protocol.StatusDown
	s.mesh.Change(protocol.ChangeDown, down)
	s.start()
	for { // until the method is registered again
		v, err := c.Call(t.Context(), "a", "m", client.Text("hi"))
		if err == nil && v.Verdict == client.Replied {
			break
		}
		if err == nil && v.Verdict != client.NoHandler {
			t.Fatalf("got %+v", v)
		}
	}
	if e := <-events; e.Gap == 0 || !strings.Contains(e.Reason, "lost") {
		t.Errorf("the subscriber received %+v, want a gap", e)
	}
	for change := range changes { // the watcher receives the change that it missed
		if change.Event == "down" && change.Member.Name == "c" {
			break
		}
	}
	cancel()
	wg.Wait()
}

func TestMembers(t *testing.T) {
	s := newSidecar(t, overlaytest.Echo)
	c := s.dial()
	list, err := c.Members(t.Context())
	if err != nil || len(list) != 3 || !list[0].Self || list[1].Name != "b" {
		t.Errorf("members: %+v, %v", list, err)
	}
	var up []string
	for change, err := range c.Watch(t.Context()) {
		if err != nil || change.Event != "up" {
			t.Fatalf("%+v, %v", change, err)
		}
		if up = append(up, change.Member.Name); len(up) == 3 {
			s.mesh.Change(protocol.ChangeUp, overlaytest.Member(4, "d"))
		}
		if len(up) == 4 {
			break
		}
	}
	if !slices.Equal(up, []string{"a", "b", "c", "d"}) {
		t.Errorf("the watch reported %q, want all members and then the new one", up)
	}
	if p, err := c.AwaitPeers(t.Context(), 4); err != nil || !p.Satisfied || p.Alive != 4 {
		t.Errorf("await 4: %+v, %v", p, err)
	}
	status, err := c.Status(t.Context())
	if err != nil || status.GetSelf().GetName() != "a" || status.GetAlive() != 4 || !status.GetMajority() {
		t.Errorf("status: %+v, %v", status, err)
	}
}

func TestOwnerIsTheNodeThatACallByKeySelects(t *testing.T) {
	s := newSidecar(t, overlaytest.Echo)
	c := s.dial()
	if err := c.Handle(t.Context(), "m", echo); err != nil {
		t.Fatal(err)
	}
	if err := c.JoinGroup(t.Context(), "g"); err != nil {
		t.Fatal(err)
	}
	for _, opts := range [][]client.CallOption{{client.Serving("m")}, {client.Serving("m"), client.InGroup("g")}} {
		owner, err := c.Owner(t.Context(), "k", opts...)
		for err != nil && t.Context().Err() == nil { // the member list gets what a node serves a moment after Handle
			owner, err = c.Owner(t.Context(), "k", opts...)
		}
		if err != nil || owner.Name != "a" {
			t.Fatalf("the owner is %+v, %v; only a serves the method", owner, err)
		}
		if v, err := c.Call(t.Context(), "", "m", client.Text("hi"), append(opts, client.OwnerOf("k"))...); err != nil || v.Name != owner.Name {
			t.Errorf("the call went to %+v, %v", v, err)
		}
	}
	_, err := c.Owner(t.Context(), "k", client.InGroup("empty"))
	var rejected *client.Error
	if !errors.As(err, &rejected) || rejected.Code != "NO_OWNER" {
		t.Errorf("the owner in an empty group: %v", err)
	}
}

func TestDialWaitsForTheSidecar(t *testing.T) {
	s := newSidecar(t, overlaytest.Echo)
	s.stop()
	if _, err := client.Dial(t.Context(), client.Options{Socket: s.socket}); err == nil || !strings.Contains(err.Error(), s.socket) {
		t.Errorf("without Wait: got %v", err)
	}
	dialed := make(chan error, 1)
	go func() {
		c, err := client.Dial(t.Context(), client.Options{Socket: s.socket, Wait: true})
		if err == nil {
			err = c.Close()
		}
		dialed <- err
	}()
	s.start()
	if err := <-dialed; err != nil {
		t.Error(err)
	}
}

func TestCallsOnAClosedClientFail(t *testing.T) {
	s := newSidecar(t, overlaytest.Echo)
	c := s.dial()
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	if _, err := c.Multicall(t.Context(), "m", client.Payload{}); !errors.Is(err, client.ErrClosed) {
		t.Errorf("got %v", err)
	}
}

func TestDrainBeforeCloseLosesNoReply(t *testing.T) {
	s := newSidecar(t, overlaytest.Echo)
	caller := s.dial()
	for range 50 {
		app := s.dial()
		started, release := make(chan struct{}), make(chan struct{})
		if err := app.Handle(t.Context(), "m", func(context.Context, *client.Request) (client.Payload, error) {
			close(started)
			<-release
			return client.Text("done"), nil
		}); err != nil {
			t.Fatal(err)
		}
		called := make(chan client.Verdict, 1)
		go func() {
			v, err := caller.Call(t.Context(), "a", "m", client.Payload{}, client.Timeout(time.Minute))
			if err != nil {
				t.Error(err)
				v = &client.NodeVerdict{}
			}
			called <- v.Verdict
		}()
		<-started
		time.AfterFunc(time.Millisecond, func() { close(release) }) // it always expires, while Drain waits
		if err := errors.Join(app.Drain(t.Context()), app.Close()); err != nil {
			t.Fatal(err)
		}
		if v := <-called; v != client.Replied {
			t.Fatalf("the verdict of the call is %v", v)
		}
	}
}
