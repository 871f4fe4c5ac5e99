package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/starlingmesh/starling/bench/load"
)

// A lab has a temporary directory, loopback addresses, and the processes that use them. All processes end with this program, also
// when it is killed: the kernel kills a process when the thread that started it ends (prctl(2), PR_SET_PDEATHSIG). Therefore one
// thread starts all of them and runs until the end.
type lab struct {
	network
	dir      string
	reserved net.Listener // keeps other runs from using the same addresses
	prefix   string       // the first two bytes of the addresses
	networks int          // how many third bytes are in use
	device   *os.File     // delays the packets; nil without a delay
	jobs     chan func()

	mu       sync.Mutex // guards children
	children []*child
}

// newLab creates the directory. Its path is short enough for sockets (107 bytes).
func newLab(n network) (*lab, error) {
	l := &lab{network: n, jobs: make(chan func())}
	var err error
	for i := 1; i < 255 && l.reserved == nil; i++ {
		l.prefix = fmt.Sprintf("127.%d", i)
		l.reserved, err = net.Listen("tcp", l.prefix+".0.1:7827")
	}
	if err != nil {
		return nil, fmt.Errorf("reserve loopback addresses: %w", err)
	}
	if l.dir, err = os.MkdirTemp("/tmp", "starling-bench-"); err != nil {
		return nil, fmt.Errorf("create a temporary directory: %w", err)
	}
	go func() { // runs until close
		runtime.LockOSThread()
		for job := range l.jobs {
			job()
		}
	}()
	if n.isolated() {
		if err := l.onThread(l.isolate); err != nil {
			return nil, errors.Join(err, l.close(false))
		}
	}
	return l, nil
}

// onThread runs a function on the thread that starts the processes.
func (l *lab) onThread(job func() error) error {
	done := make(chan error)
	l.jobs <- func() { done <- job() }
	return <-done
}

// hosts returns addresses that no other system of this run uses.
func (l *lab) hosts(n int) []string {
	l.networks++
	list := make([]string, n)
	for i := range list {
		list[i] = fmt.Sprintf("%s.%d.%d", l.prefix, l.networks, i+1)
	}
	return list
}

// close ends all processes. It removes the directory, unless keep is set.
func (l *lab) close(keep bool) error {
	l.killAll()
	close(l.jobs)
	_ = l.reserved.Close()
	_ = l.device.Close() // it returns an error if there is none
	if keep {
		say("kept: %s", l.dir)
		return nil
	}
	return os.RemoveAll(l.dir)
}

// killAll ends all processes.
func (l *lab) killAll() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.children {
		c.kill()
	}
	l.children = nil
}

// A child is a started process.
type child struct {
	pid int
	log string
	end context.Context // canceled when the process has ended
}

// start runs cmd in its own process group, so that only this program receives Ctrl-C from the terminal. A log file receives
// standard error, and also standard output unless cmd already has one.
func (l *lab) start(path string, cmd *exec.Cmd) (*child, error) {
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
	if err := l.onThread(cmd.Start); err != nil {
		return nil, fmt.Errorf("start %s: %w", cmd.Path, err)
	}
	end, reaped := context.WithCancel(context.Background())
	go func() { // runs until the process ends
		_ = cmd.Wait() // the log contains the reason
		reaped()
	}()
	c := &child{pid: cmd.Process.Pid, log: path, end: end}
	l.mu.Lock()
	l.children = append(l.children, c)
	l.mu.Unlock()
	return c, nil
}

// listens waits until the process accepts connections. If many processes start at once, they cannot connect to each
// other in time.
func (c *child) listens(kind, address string) error {
	for c.end.Err() == nil {
		if conn, err := net.Dial(kind, address); err == nil {
			return conn.Close()
		}
		time.Sleep(10 * time.Millisecond)
	}
	return c.died()
}

// kill ends the process and its descendants.
func (c *child) kill() {
	if c.end.Err() == nil {
		_ = syscall.Kill(-c.pid, syscall.SIGKILL) // an error means that the process has already ended
	}
	<-c.end.Done()
}

// An application is a process that obeys the orders of package load.
type application struct {
	*child
	orders  io.Writer
	results *bufio.Scanner
}

func (l *lab) startApplication(log string, env, command []string) (*application, error) {
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env = env
	orders, err := cmd.StdinPipe()
	if err != nil {
		return nil, fmt.Errorf("create a pipe: %w", err)
	}
	results, out, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("create a pipe: %w", err)
	}
	cmd.Stdout = out
	c, err := l.start(log, cmd)
	_ = out.Close() // the child process has its own copy
	if err != nil {
		return nil, err
	}
	lines := bufio.NewScanner(results)
	lines.Buffer(nil, resultMax)
	return &application{child: c, orders: orders, results: lines}, nil
}

// resultMax is the maximum size of a result, in bytes. The time of each message needs 20.
const resultMax = 64 * mib

// orderLimit is the maximum time for one order. Applications limit the time of their calls themselves.
const orderLimit = 45 * time.Second

// do sends an order and waits for the result.
func (a *application) do(order string, arguments ...any) (load.Result, error) {
	limit := orderLimit
	if order == "ready" {
		limit *= 3 // a large cluster starts slowly
	}
	late := time.AfterFunc(limit, a.kill)
	defer late.Stop()
	var r load.Result
	if _, err := fmt.Fprintln(a.orders, append([]any{order}, arguments...)...); err != nil || !a.results.Scan() {
		if !late.Stop() {
			return r, fmt.Errorf("%s: no result after %v", order, limit)
		}
		a.kill()
		return r, a.died()
	}
	if err := json.Unmarshal(a.results.Bytes(), &r); err != nil {
		return r, fmt.Errorf("read the result %q: %w", a.results.Text(), err)
	}
	if r.Error != "" {
		return r, fmt.Errorf("%s: %s", order, r.Error)
	}
	return r, nil
}

// died waits until the process ends, and returns an error with the end of its log.
func (c *child) died() error {
	<-c.end.Done()
	const most = 2000
	text, _ := os.ReadFile(c.log) // without the log, the error is less detailed but still correct
	return fmt.Errorf("the process has ended (see %s; -keep keeps it):\n%s", c.log, strings.TrimSpace(string(text[max(0, len(text)-most):])))
}
