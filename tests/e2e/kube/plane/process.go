package plane

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/starlingmesh/starling/internal/testing/poll"
)

// A Process is one server. Its methods must be called from one goroutine.
type Process struct {
	name string
	argv []string
	log  string // path of the log file
	jobs chan<- func()

	pid  int
	gone context.Context // canceled when the process has ended
}

// spawner starts a thread that runs the functions from the returned channel until the channel is closed. The kernel kills the
// processes that these functions have started when the thread ends (prctl(2), PR_SET_PDEATHSIG). Therefore, servers also end if
// the test is killed.
func spawner() chan<- func() {
	jobs := make(chan func())
	go func() {
		runtime.LockOSThread()
		for job := range jobs {
			job()
		}
	}()
	return jobs
}

// Start starts the process in its own process group. It can be called again after Stop or Kill.
func (p *Process) Start() error {
	if p.gone != nil && p.gone.Err() == nil {
		return fmt.Errorf("%s is already running", p.name)
	}
	log, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("open the log of %s: %w", p.name, err)
	}
	defer func() { _ = log.Close() }() // the child process has its own copy
	c := exec.Command(p.argv[0], p.argv[1:]...)
	c.Stdout, c.Stderr = log, log
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	started := make(chan error)
	p.jobs <- func() { started <- c.Start() }
	if err := <-started; err != nil {
		return fmt.Errorf("start %s: %w", p.name, err)
	}
	gone, reaped := context.WithCancel(context.Background())
	go func() { // runs until the process ends
		_ = c.Wait() // the log contains the reason
		reaped()
	}()
	p.pid, p.gone = c.Process.Pid, gone
	return nil
}

// Kill ends the process with SIGKILL and waits until it has ended.
func (p *Process) Kill() { p.end(syscall.SIGKILL) }

// Stop ends the process with SIGTERM, or with SIGKILL after five seconds.
func (p *Process) Stop() {
	p.signal(syscall.SIGCONT) // a paused process does not handle SIGTERM
	p.signal(syscall.SIGTERM)
	if p.gone == nil {
		return
	}
	select {
	case <-p.gone.Done():
	case <-time.After(5 * time.Second):
		p.Kill()
	}
}

// Pause stops the process with SIGSTOP. Its connections stay open, but it does not respond.
func (p *Process) Pause() { p.signal(syscall.SIGSTOP) }

// Resume continues a paused process.
func (p *Process) Resume() { p.signal(syscall.SIGCONT) }

// PID returns the process ID.
func (p *Process) PID() int { return p.pid }

func (p *Process) end(sig syscall.Signal) {
	p.signal(sig)
	if p.gone != nil {
		<-p.gone.Done()
	}
}

func (p *Process) signal(sig syscall.Signal) {
	if p.gone != nil && p.gone.Err() == nil {
		_ = syscall.Kill(-p.pid, sig) // an error means that the process has already ended
	}
}

// await waits until ready returns nil. If the server ends before, it returns an error with the end of the log.
func (p *Process) await(ctx context.Context, most time.Duration, ready func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	defer context.AfterFunc(p.gone, cancel)()
	err := poll.Until(ctx, 50*time.Millisecond, func() error { return ready(ctx) })
	switch {
	case err == nil:
		return nil
	case p.gone.Err() != nil:
		return fmt.Errorf("%s ended before it was ready%s", p.name, p.lastWords())
	default:
		return fmt.Errorf("%s is not ready after %v: %w%s", p.name, most, err, p.lastWords())
	}
}

// lastWords returns the end of the log, for an error message.
func (p *Process) lastWords() string {
	const most = 3000
	text, err := os.ReadFile(p.log)
	if err != nil || len(text) == 0 {
		return ""
	}
	return "; " + filepath.Base(p.log) + " ends with\n" + strings.TrimSpace(string(text[max(0, len(text)-most):]))
}
