package local

import (
	"context"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"pgregory.net/rapid"

	_ "github.com/starlingmesh/starling/internal/testing/quick" // -short is the default
	"github.com/starlingmesh/starling/overlay/overlaytest"
	"github.com/starlingmesh/starling/rpc"
	"github.com/starlingmesh/starling/rpc/api/rawsession"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// sessionsModel is the API of one sidecar with applications that connect, make and serve calls, read slowly, send invalid frames and
// disconnect. Only the overlay is fake. Connections are pipes, so that the test can use a fake clock.
type sessionsModel struct {
	rt      *rapid.T
	mesh    *overlaytest.Mesh
	svc     *rpc.Service
	srv     *Server
	pipes   *pipeListener
	stop    func()
	witness *modelApp   // makes a call after each action, which must succeed
	apps    []*modelApp // connected ones, without the witness
	all     []*modelApp // also those that have disconnected
	calls   map[string]*modelCall
	sent    int // messages to the topic
}

const (
	modelQueue   = 16 << 10 // bytes of requests, and of events, that can wait for one application
	modelResults = 32 << 10 // bytes of results that can wait for one application
	modelCalls   = 10       // open calls of one application
)

// pipeListener accepts pipes.
type pipeListener struct {
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.done) })
	return nil
}

func (l *pipeListener) Addr() net.Addr { return &net.UnixAddr{Name: "pipe"} }

func (l *pipeListener) dial() net.Conn {
	here, there := net.Pipe()
	l.conns <- &conn{Conn: there, open: newConnections(1)}
	return here
}

func newSessionsModel(t *testing.T, rt *rapid.T) *sessionsModel {
	t.Helper()
	w := &sessionsModel{
		rt: rt, mesh: overlaytest.NewMesh(echoOrSilence, "a", "b", "c"), calls: map[string]*modelCall{},
		pipes: &pipeListener{conns: make(chan net.Conn), done: make(chan struct{})},
	}
	cfg := rpc.Defaults()
	cfg.MessageMax, cfg.QueueBytes, cfg.EventBytes, cfg.ReplyBytes = modelQueue, modelQueue, modelQueue, modelResults
	cfg.AppCallsMax = modelCalls
	log := slog.New(slog.DiscardHandler)
	svc := rpc.New(w.mesh, cfg)
	w.svc, w.srv = svc, newAPI(w.pipes, "pipe", svc, log)
	ctx, cancel := context.WithCancel(rt.Context())
	var wg sync.WaitGroup
	wg.Go(func() { w.mesh.Run(ctx, svc) })
	wg.Go(func() { _ = w.srv.Run(ctx) })
	w.stop = func() {
		for _, p := range w.all {
			p.pause(false)
			_ = p.conn.Close()
		}
		svc.Close()
		cancel()
		wg.Wait()
	}
	w.witness = w.connect()
	return w
}

// modelApp is an application and what the test knows about it.
type modelApp struct {
	number int
	conn   io.Closer
	stream appStream
	credit int // requests that it handles at the same time

	mu     sync.Mutex
	paused chan struct{} // not nil: it does not read until the channel is closed
	frames []*starlingv1.ServerFrame
	err    error // its session has ended

	sentInvalid  bool // its session must end
	wasPaused    bool // its session may end, because it did not read
	askedTooMuch bool // its session may end, because its results can exceed the limit
	disconnected bool
	served       map[string]bool // methods that it has served
	handling     map[uint32]*modelCall
	lastRequest  uint32
	replied      []uint32 // requests that it has replied to
	calls        map[uint32]*modelCall
	lastID       uint32
	firstMessage int // it subscribed after this number of messages
	received     int // messages, and those that gaps have reported
	lastMessage  int
}

// connect starts a session. Every second one uses gRPC.
func (w *sessionsModel) connect() *modelApp {
	n := len(w.all)
	p := &modelApp{number: n, served: map[string]bool{}, handling: map[uint32]*modelCall{}, calls: map[uint32]*modelCall{}, credit: 1 + n%3}
	w.all = append(w.all, p)
	if n%2 == 0 {
		w.connectGRPC(p)
	} else {
		c, err := rawsession.Upgrade(context.Background(), w.pipes.dial(), 1<<20)
		if err != nil {
			w.rt.Fatal(err)
		}
		p.conn, p.stream = c, &rawApp{Conn: c}
	}
	hello := &starlingv1.Hello{Requests: uint32(p.credit), EventBytes: modelQueue / 2}
	p.send(&starlingv1.ClientFrame{Frame: &starlingv1.ClientFrame_Hello{Hello: hello}})
	go p.read()
	synctest.Wait()
	if f := p.take(); len(f) != 1 || f[0].GetWelcome() == nil {
		w.rt.Fatalf("the first frames are %v, %v; want a Welcome", f, p.err)
	}
	return p
}

func (w *sessionsModel) connectGRPC(p *modelApp) {
	c, err := grpc.NewClient("passthrough:///pipe", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return w.pipes.dial(), nil }))
	if err != nil {
		w.rt.Fatal(err)
	}
	str, err := c.NewStream(context.Background(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, rawsession.Path)
	if err != nil {
		w.rt.Fatal(err)
	}
	p.conn, p.stream = c, grpcApp{str}
}

func (p *modelApp) read() {
	for {
		m, err := p.stream.Recv()
		p.mu.Lock()
		p.frames, p.err = append(p.frames, m.GetFrames()...), err
		paused := p.paused
		p.mu.Unlock()
		if err != nil {
			return
		}
		if paused != nil {
			<-paused
		}
	}
}

// send sends one message. If the session has ended, read gets the reason.
func (p *modelApp) send(frames ...*starlingv1.ClientFrame) {
	_ = p.stream.Send(&starlingv1.SessionRequest{Frames: frames})
}

// take returns the frames that the application has read since the last call.
func (p *modelApp) take() []*starlingv1.ServerFrame {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.paused != nil {
		return nil
	}
	frames := p.frames
	p.frames = nil
	return frames
}

func (p *modelApp) isPaused() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.paused != nil
}

// pause makes the application stop reading, or continue.
func (p *modelApp) pause(on bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case on && p.paused == nil:
		p.paused, p.wasPaused = make(chan struct{}), true
	case !on && p.paused != nil:
		close(p.paused)
		p.paused = nil
	}
}

// disconnect ends the session in an orderly way, or as a process that crashes.
func (w *sessionsModel) disconnect(p *modelApp, orderly bool) {
	p.disconnected = true
	if orderly {
		_ = p.stream.CloseSend()
	} else {
		_ = p.conn.Close()
	}
	p.pause(false)
	w.apps = slices.DeleteFunc(w.apps, func(o *modelApp) bool { return o == p })
	synctest.Wait()
	_ = p.conn.Close()
}
