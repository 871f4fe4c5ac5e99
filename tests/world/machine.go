package world

import (
	"net/netip"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starlingmesh/starling/internal/base/memnet"
	"github.com/starlingmesh/starling/internal/testing/apiclient"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
	"github.com/starlingmesh/starling/rpc/starling/v1/starlingv1connect"
)

// A Machine has a disk, a sidecar and the processes of an application. A replacement is another machine.
type Machine struct {
	Facts // the present ones

	Node      *nodetest.Node
	Saved     []netip.Addr // the contacts that its next sidecar gets
	Processes []*Process   // all that have ever started

	world *World
	port  *memnet.Host // the listener at UserPort

	clock    atomic.Int64 // the nanoseconds by which it is ahead
	hasClock atomic.Bool

	mu    sync.Mutex       // guards the rest
	runs  map[string][]Run // by the body of the request
	order []string         // the bodies of all runs
}

// Set is World.Change for the facts of one machine.
func (m *Machine) Set(edit func(*Facts)) { m.world.Change(func() { m.edit(edit) }) }

func (m *Machine) edit(edit func(*Facts)) {
	edit(&m.Facts)
	m.ChangedAt = time.Now()
	m.HasHadUsers = m.HasHadUsers || m.HasUsers
	if m.world.options.IsLogged {
		m.world.t.Logf("%v: %+v", time.Since(m.world.Began), m.Facts)
	}
}

// Start starts a sidecar.
func (m *Machine) Start() {
	m.world.t.Helper()
	number := m.world.NextNumber()
	m.Set(func(f *Facts) {
		f.Contacts = m.Saved
		f.Sidecar = number
		f.StartedAt = time.Now()
		f.RunsSince = time.Now()
		f.IsDrained = false
		f.HasLeft = false
		f.SaysEnd = false
	})
	m.world.Source.starting = m.Facts
	m.OnClock(m.Node.Start)
}

// Terminate sends SIGTERM to the sidecar, unless it stops already or there is none.
func (m *Machine) Terminate() {
	if m.Sidecar != 0 && !m.IsStopping {
		m.Resume()
		m.NoteStop()
		m.OnClock(m.Node.Terminate)
	}
}

// Stop terminates the sidecar, and waits until it has exited.
func (m *Machine) Stop() {
	m.Terminate()
	m.Wait()
}

// Wait waits until the sidecar has exited.
func (m *Machine) Wait() {
	m.world.t.Helper()
	if err := m.Node.Wait(); err != nil {
		m.world.t.Fatal(err)
	}
	m.NoteExit()
}

// StopBy lets a function stop the sidecar, such as one that does what `starling run` does.
func (m *Machine) StopBy(stop func()) {
	m.NoteStop()
	stop()
	m.NoteExit()
}

// NoteStop records that the sidecar was asked to stop.
func (m *Machine) NoteStop() {
	m.Set(func(f *Facts) {
		f.IsStopping = true
		f.SaysEnd = !f.Serves()
	})
}

// NoteExit records that the sidecar has exited by itself.
func (m *Machine) NoteExit() { m.noteEnd(true) }

// Kill ends the sidecar without a warning, if there is one.
func (m *Machine) Kill() {
	m.noteEnd(false) // first, so that the model of gossip sends nothing more
	m.OnClock(m.Node.Kill)
}

func (m *Machine) noteEnd(hasLeft bool) {
	if m.Sidecar != 0 {
		m.Set(func(f *Facts) {
			f.Sidecar = 0
			f.HasLeft = hasLeft
			f.IsStopping = false
			f.IsStalled = false
		})
	}
}

// Pause gives the sidecar no more CPU time.
func (m *Machine) Pause() {
	m.Node.Pause()
	m.Set(func(f *Facts) { f.IsStalled = true })
}

// Resume ends a pause, if there is one.
func (m *Machine) Resume() {
	if m.IsStalled {
		m.OnClock(m.Node.Resume)
		m.Set(func(f *Facts) {
			f.IsStalled = false
			f.RunsSince = time.Now()
		})
	}
}

// Drain runs `starling drain`.
func (m *Machine) Drain() { m.drain(&starlingv1.DrainRequest{}) }

// Announce runs `starling drain --terminating`, as the preStop hook of the chart does.
func (m *Machine) Announce() { m.drain(&starlingv1.DrainRequest{Terminating: true}) }

func (m *Machine) drain(request *starlingv1.DrainRequest) {
	if m.Runs() && !m.IsStopping {
		m.Set(func(f *Facts) { f.IsDrained = true })
		m.sendDrain(request)
	}
}

// Undrain ends a drain, even if the machine has no sidecar that could get the undo.
func (m *Machine) Undrain() {
	if m.Runs() {
		m.sendDrain(&starlingv1.DrainRequest{Undo: true})
	}
	m.Set(func(f *Facts) { f.IsDrained = false })
}

func (m *Machine) sendDrain(request *starlingv1.DrainRequest) {
	var err error
	m.asAdmin(func(admin adminClient) { _, err = admin.Drain(m.world.Context(), request) })
	if err != nil {
		m.world.t.Errorf("starling drain on %s: %v", m.Name, err)
	}
}

// Forget runs `starling forget --force` on the machine. Its node may refuse.
func (m *Machine) Forget(name string) error {
	var err error
	request := &starlingv1.ForgetMemberRequest{Nodes: []string{name}, Force: true}
	m.asAdmin(func(admin adminClient) { _, err = admin.ForgetMember(m.world.Context(), request) })
	if err != nil {
		return err
	}
	for _, other := range m.world.Machines {
		if other.Name == name {
			other.Set(func(f *Facts) { f.ForgottenAt = time.Now() })
		}
	}
	return nil
}

type adminClient = starlingv1connect.AdminServiceClient

// asAdmin runs a command that uses the admin socket.
func (m *Machine) asAdmin(command func(adminClient)) {
	web := client.HTTPClient(filepath.Join(m.Node.Dir(), "admin.sock"))
	defer web.CloseIdleConnections()
	m.OnClock(func() { command(starlingv1connect.NewAdminServiceClient(apiclient.New(web))) })
}
