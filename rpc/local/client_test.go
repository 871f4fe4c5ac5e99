package local

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/starlingmesh/starling/rpc"
	"github.com/starlingmesh/starling/rpc/api/rawsession"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// appStream is the application's end of a session.
type appStream interface {
	Send(m *starlingv1.SessionRequest) error
	Recv() (*starlingv1.SessionResponse, error)
	CloseSend() error
}

// grpcApp is a session over gRPC.
type grpcApp struct{ grpc.ClientStream }

func (g grpcApp) Send(m *starlingv1.SessionRequest) error { return g.SendMsg(m) }

func (g grpcApp) Recv() (*starlingv1.SessionResponse, error) {
	m := &starlingv1.SessionResponse{}
	return m, g.RecvMsg(m)
}

// rawApp is a session without gRPC. After a Goodbye, Recv returns its failure as a gRPC status.
type rawApp struct {
	*rawsession.Conn
	goodbye *starlingv1.Failure
}

func (r *rawApp) Send(m *starlingv1.SessionRequest) error { return r.Conn.Send(m) }

func (r *rawApp) Recv() (*starlingv1.SessionResponse, error) {
	m := &starlingv1.SessionResponse{}
	err := r.Conn.Recv(m)
	if frames := m.GetFrames(); len(frames) > 0 && frames[len(frames)-1].GetGoodbye() != nil {
		r.goodbye = frames[len(frames)-1].GetGoodbye().GetFailure()
	}
	if err != nil && r.goodbye != nil {
		err = status.Error(codes.Code(r.goodbye.GetCode()), r.goodbye.GetMessage())
	}
	return m, err
}

func (r *rawApp) CloseSend() error { return r.Close() }

// app is a connected application without a client library.
type app struct {
	t      testing.TB
	stream appStream
	queued []*starlingv1.ServerFrame
}

// withBothStreams runs a test with sessions over gRPC and without.
func withBothStreams(t *testing.T, test func(t *testing.T, s *sidecar, connect func(*starlingv1.Hello) *app), change ...func(*rpc.Config, *Socket)) {
	t.Helper()
	t.Run("gRPC", func(t *testing.T) {
		s := newSidecar(t, change...)
		test(t, s, s.connectGRPC)
	})
	t.Run("raw", func(t *testing.T) {
		s := newSidecar(t, change...)
		test(t, s, s.connect)
	})
}

// limit returns a context that ends a test that hangs.
func (s *sidecar) limit() context.Context {
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Minute)
	s.t.Cleanup(cancel)
	return ctx
}

func (s *sidecar) connectGRPC(hello *starlingv1.Hello) *app {
	s.t.Helper()
	str, err := s.grpcClient().NewStream(s.limit(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, rawsession.Path)
	if err != nil {
		s.t.Fatal(err)
	}
	return s.greet(grpcApp{str}, hello)
}

func (s *sidecar) connect(hello *starlingv1.Hello) *app {
	s.t.Helper()
	return s.greet(&rawApp{Conn: s.upgrade()}, hello)
}

// upgrade opens a connection for a session without gRPC.
func (s *sidecar) upgrade() *rawsession.Conn {
	s.t.Helper()
	conn, err := dial(s.t.Context(), s.socket)
	if err != nil {
		s.t.Fatal(err)
	}
	c, err := rawsession.Upgrade(s.limit(), conn, 1<<24)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (s *sidecar) greet(str appStream, hello *starlingv1.Hello) *app {
	s.t.Helper()
	a := &app{t: s.t, stream: str}
	a.send(&starlingv1.ClientFrame{Frame: &starlingv1.ClientFrame_Hello{Hello: hello}})
	if f := a.next(); f.GetWelcome().GetName() != "a" {
		s.t.Fatalf("the first frame is %v, want a Welcome", f)
	}
	return a
}

func (a *app) send(frames ...*starlingv1.ClientFrame) {
	a.t.Helper()
	if err := a.stream.Send(&starlingv1.SessionRequest{Frames: frames}); err != nil {
		a.t.Fatal(err)
	}
}

// next returns the next frame.
func (a *app) next() *starlingv1.ServerFrame {
	a.t.Helper()
	for len(a.queued) == 0 {
		m, err := a.stream.Recv()
		if err != nil {
			a.t.Fatal(err)
		}
		a.queued = m.GetFrames()
	}
	f := a.queued[0]
	a.queued = a.queued[1:]
	return f
}

func (a *app) register(methods ...string) {
	a.t.Helper()
	a.send(registerFrame(&starlingv1.Register{Id: 1, Methods: methods}))
	if f := a.next(); f.GetRegistered() == nil || f.GetRegistered().GetFailure() != nil {
		a.t.Fatalf("the response to Register is %v", f)
	}
}

func registerFrame(r *starlingv1.Register) *starlingv1.ClientFrame {
	return &starlingv1.ClientFrame{Frame: &starlingv1.ClientFrame_Register{Register: r}}
}

func startFrame(f *starlingv1.StartCall) *starlingv1.ClientFrame {
	return &starlingv1.ClientFrame{Frame: &starlingv1.ClientFrame_Start{Start: f}}
}

func cancelFrame(id uint32) *starlingv1.ClientFrame {
	return &starlingv1.ClientFrame{Frame: &starlingv1.ClientFrame_Cancel{Cancel: &starlingv1.Cancel{Id: id}}}
}

func creditFrame(bytes int) *starlingv1.ClientFrame {
	return &starlingv1.ClientFrame{Frame: &starlingv1.ClientFrame_Credit{Credit: &starlingv1.Credit{EventBytes: uint32(bytes)}}}
}

func replyFrame(id uint32, text string) *starlingv1.ClientFrame {
	return &starlingv1.ClientFrame{Frame: &starlingv1.ClientFrame_Reply{Reply: &starlingv1.Reply{
		Id: id, Outcome: &starlingv1.Reply_Payload{Payload: &starlingv1.Payload{Body: &starlingv1.Payload_Text{Text: text}}},
	}}}
}
