// Package process starts the processes of a benchmark, and makes sure that none outlives it. It does not know what they
// are for.
package process

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// A Starter starts processes. They end with this program, also when it is killed: the kernel kills a process when the
// thread that started it ends (prctl(2), PR_SET_PDEATHSIG). Therefore one thread starts all of them and runs until
// Close. They also inherit the network namespace of that thread.
type Starter struct {
	jobs chan func()

	mu       sync.Mutex // guards children
	children []*Child
}

// NewStarter starts the thread.
func NewStarter() *Starter {
	s := &Starter{jobs: make(chan func())}
	go func() { // runs until Close
		runtime.LockOSThread()
		for job := range s.jobs {
			job()
		}
	}()
	return s
}

// OnThread runs a function on the thread that starts the processes.
func (s *Starter) OnThread(job func() error) error {
	done := make(chan error)
	s.jobs <- func() { done <- job() }
	return <-done
}

// Close kills all processes, and ends the thread.
func (s *Starter) Close() {
	s.KillAll()
	close(s.jobs)
}

// KillAll kills all processes.
func (s *Starter) KillAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.children {
		c.Kill()
	}
	s.children = nil
}

// A Child is a started process.
type Child struct {
	PID int
	End context.Context // canceled when the process has ended
	log string

	// These are valid after End.
	FinalCPU  time.Duration // all CPU time that it has used
	Succeeded bool          // its exit code is 0
}

// Start runs cmd in its own process group, so that only this program receives Ctrl-C from the terminal. A log file
// receives standard error, and also standard output unless cmd already has one.
func (s *Starter) Start(path string, cmd *exec.Cmd) (*Child, error) {
	log, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open a log: %w", err)
	}
	defer func() { _ = log.Close() }() // the child process has its own copy
	cmd.Stderr = log
	if cmd.Stdout == nil {
		cmd.Stdout = log
	}
	cmd.Env = slices.Concat(os.Environ(), []string{"GOMAXPROCS=1"}, cmd.Env) // as in a container with one core
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := s.OnThread(cmd.Start); err != nil {
		return nil, fmt.Errorf("start %s: %w", cmd.Path, err)
	}
	end, reaped := context.WithCancel(context.Background())
	c := &Child{PID: cmd.Process.Pid, End: end, log: path}
	go func() { // runs until the process ends
		_ = cmd.Wait() // the log contains the reason
		c.FinalCPU = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
		c.Succeeded = cmd.ProcessState.Success()
		reaped()
	}()
	s.mu.Lock()
	s.children = append(s.children, c)
	s.mu.Unlock()
	return c, nil
}

// Listens waits until the process accepts connections. If many processes start at once, they cannot connect to each
// other in time.
func (c *Child) Listens(kind, address string) error {
	for c.End.Err() == nil {
		if conn, err := net.Dial(kind, address); err == nil {
			return conn.Close()
		}
		time.Sleep(10 * time.Millisecond)
	}
	return c.Died()
}

// Signal sends a signal to the process and its descendants, unless it has ended.
func (c *Child) Signal(signal syscall.Signal) {
	if c.End.Err() == nil {
		_ = syscall.Kill(-c.PID, signal) // an error means that the process has already ended
	}
}

// Kill kills the process and its descendants, and waits until it has ended.
func (c *Child) Kill() {
	c.Signal(syscall.SIGKILL)
	<-c.End.Done()
}

// Died waits until the process ends, and returns an error with the end of its log.
func (c *Child) Died() error {
	<-c.End.Done()
	const most = 2000
	text, _ := os.ReadFile(c.log) // without the log, the error is less detailed but still correct
	last := strings.TrimSpace(string(text[max(0, len(text)-most):]))
	return fmt.Errorf("the process has ended (see %s; -keep keeps it):\n%s", c.log, last)
}

// Run runs commands without quoted arguments one after another, and stops at the first that fails.
func Run(commands ...string) error {
	for _, command := range commands {
		words := strings.Fields(command)
		if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w %s", command, err, out)
		}
	}
	return nil
}
