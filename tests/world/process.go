package world

import (
	"context"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/starlingmesh/starling/internal/base/idle"
	"github.com/starlingmesh/starling/internal/base/memnet"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

const (
	// Method is the method of all applications.
	Method = "purge"
	// Recovery is the recovery of Method, and its path behind a route. Its runs are recorded with it as their body.
	Recovery = "flush"
	// UserPort is application.port.
	UserPort = 8000
	// RoutePort is the port of an application behind a route.
	RoutePort = 8080

	// SlowBody makes a process work for slowTime, which keeps a stopping sidecar waiting.
	SlowBody = "slow"
	slowTime = 4 * time.Second
)

// A Process is a worker of an application. It also starts and serves without a sidecar.
type Process struct {
	Machine *Machine
	App     *nodetest.App            // nil while it loads; behind a route, it only makes calls
	Server  *memnet.Host             // only behind a route
	Cache   *client.Cache[time.Time] // if it has one

	StartedAt   time.Time // when it loaded its data
	ConnectedAt time.Time // its first attempt
	Sidecar     int       // the one that existed then
	AdmittedAt  time.Time // when it began to serve
	FreshAt     time.Time // its last recovery before that

	work     time.Duration
	isDead   atomic.Bool
	handling atomic.Int32
}

// A Run is the start of a handler.
type Run struct {
	By *Process
	At time.Time
}

// NewProcess starts a process that does not serve yet. Each of its handlers takes the time work.
func (m *Machine) NewProcess(work time.Duration) *Process {
	p := &Process{Machine: m, work: work}
	m.OnClock(func() { p.StartedAt = time.Now() })
	m.Processes = append(m.Processes, p)
	return p
}

// Admit records that the process serves.
func (p *Process) Admit() {
	p.AdmittedAt = time.Now()
	p.FreshAt = p.LastRecovery()
	p.Machine.Set(func(f *Facts) { f.Serving = append(slices.Clip(f.Serving), p) })
}

// Dismiss records that the process serves no more.
func (p *Process) Dismiss() { p.Machine.Set(func(f *Facts) { f.Serving = Without(f.Serving, p) }) }

// Without returns a copy of some processes that lacks one.
func Without(all []*Process, p *Process) []*Process {
	return slices.DeleteFunc(slices.Clone(all), func(other *Process) bool { return other == p })
}

// Kill ends the process without a warning. It reports whether it was alive.
func (p *Process) Kill() bool {
	if p.isDead.Swap(true) {
		return false
	}
	if p.Server != nil {
		p.Server.Kill()
	}
	if p.App != nil {
		p.Machine.OnClock(p.App.Kill)
	}
	p.Dismiss()
	return true
}

// OpenPort listens at UserPort. The processes of a machine share it.
func (m *Machine) OpenPort() {
	if !m.Listens {
		m.port = m.Node.ServeHTTP(UserPort, http.NotFoundHandler())
		m.Set(func(f *Facts) { f.Listens = true })
	}
}

// ClosePort is the reverse of OpenPort.
func (m *Machine) ClosePort() {
	if m.Listens {
		m.Set(func(f *Facts) { f.Listens = false })
		m.port.Kill()
	}
}

// Handle runs a request, until its work is done or the context ends. Any goroutine can call the methods from here on.
func (p *Process) Handle(ctx context.Context, body string) error {
	if p.isDead.Load() {
		return nil // only the goroutines of a killed process go on
	}
	p.handling.Add(1)
	defer p.handling.Add(-1)
	p.note(body)
	switch {
	case body == SlowBody:
		return idle.Sleep(ctx, slowTime)
	case p.work > 0:
		return idle.Sleep(ctx, p.work)
	default:
		return nil
	}
}

// ServeHTTP is the application behind a route. It finishes a request whose sender has gone.
func (p *Process) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/"+Recovery {
		p.Recover()
	} else if body, err := io.ReadAll(r.Body); err == nil {
		_ = p.Handle(p.Machine.world.t.Context(), string(body)) // it fails only at the end of the test
	}
}

// Recover records a recovery.
func (p *Process) Recover() { p.note(Recovery) }

// IsIdle reports whether no handler runs.
func (p *Process) IsIdle() bool { return p.handling.Load() == 0 }

func (p *Process) note(body string) {
	m := p.Machine
	m.mu.Lock()
	defer m.mu.Unlock()
	m.runs[body] = append(m.runs[body], Run{p, time.Now()})
	m.order = append(m.order, body)
}

// RunsOf returns the runs of the requests with a body, the oldest first.
func (m *Machine) RunsOf(body string) []Run {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.runs[body]
}

// RunOrder returns the bodies of all runs, the oldest first.
func (m *Machine) RunOrder() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.order)
}

// RunsOf is like that of its machine, for this process alone.
func (p *Process) RunsOf(body string) []Run {
	return slices.DeleteFunc(slices.Clone(p.Machine.RunsOf(body)), func(r Run) bool { return r.By != p })
}

// LastRecovery returns the time of the last recovery, or zero.
func (p *Process) LastRecovery() (last time.Time) {
	for _, r := range p.RunsOf(Recovery) {
		last = r.At
	}
	return last
}
