package localcluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// A spawner starts processes that end with this process, also when it is killed: the kernel kills a process when the thread that
// started it ends (prctl(2), PR_SET_PDEATHSIG). Therefore one thread starts all of them and runs until the end.
type spawner struct {
	jobs chan func()
}

func newSpawner() *spawner {
	s := &spawner{jobs: make(chan func())}
	go func() { // runs until close
		runtime.LockOSThread()
		for job := range s.jobs {
			job()
		}
	}()
	return s
}

// close ends the thread. All processes that it started must have ended before.
func (s *spawner) close() { close(s.jobs) }

// A process is a started process.
type process struct {
	pid    int
	gone   context.Context  // canceled when the process has ended
	state  *os.ProcessState // set before that
	paused bool
}

// start runs a program in its own process group, so that only this process receives Ctrl-C from the terminal.
// env adds to the environment of this process.
func (s *spawner) start(logFile string, env []string, name string, args ...string) (*process, error) {
	log, err := os.OpenFile(logFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open the log: %w", err)
	}
	defer func() { _ = log.Close() }() // the child process has its own copy
	cmd := exec.Command(name, args...) //nolint:noctx // it is ended by its group, see signal
	cmd.Env = append(os.Environ(), env...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = procAttr()
	started := make(chan error)
	s.jobs <- func() { started <- cmd.Start() }
	if err := <-started; err != nil {
		return nil, err
	}
	gone, reaped := context.WithCancel(context.Background())
	p := &process{pid: cmd.Process.Pid, gone: gone}
	go func() { // runs until the process ends
		_ = cmd.Wait() // the log contains the reason
		p.state = cmd.ProcessState
		reaped()
	}()
	return p, nil
}

// signal sends a signal to the process and its descendants.
func (p *process) signal(sig syscall.Signal) {
	if p.gone.Err() == nil {
		_ = syscall.Kill(-p.pid, sig) // an error means that the process has already ended
	}
}

// awaitStopped waits until all threads of the process have stopped after SIGSTOP. For some milliseconds after kill(2), the
// process can still respond. Without /proc, it returns at once.
func (p *process) awaitStopped() {
	ticks := time.Tick(time.Millisecond)
	for range 1000 {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.pid)) // the pattern is valid
		running := slices.ContainsFunc(threads, func(name string) bool {
			stat, err := os.ReadFile(name)
			return err == nil && !strings.Contains(string(stat), ") T ")
		})
		if !running {
			return
		}
		<-ticks
	}
}
