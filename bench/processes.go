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
	dir      string
	reserved net.Listener // keeps other runs from using the same addresses
	prefix   string       // the first two bytes of the addresses
	networks int          // how many third bytes are in use
	shaped   bool         // the processes have their own network namespace
	jobs     chan func()

	mu       sync.Mutex // guards children
	children []*child
}

// newLab creates the directory. Its path is short enough for sockets (107 bytes).
func newLab(shaped bool) (*lab, error) {
	l := &lab{shaped: shaped, jobs: make(chan func())}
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
	if shaped {
		if err := l.onThread(shape); err != nil {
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

// shape moves the thread, and the processes that it starts, into a new network namespace. There, the connections between nodes share a
// link of 100 Mbit/s with a queue of 20 ms. The connections of applications to their own NATS server are not limited.
func shape() error {
	if err := syscall.Unshare(syscall.CLONE_NEWNET); err != nil {
		return fmt.Errorf("create a network namespace, which needs root: %w", err)
	}
	commands := []string{
		"ip link set lo up mtu 1500",
		"tc qdisc add dev lo root handle 1: htb",
		"tc class add dev lo parent 1: classid 1:1 htb rate 100mbit quantum 1500",
		"tc qdisc add dev lo parent 1:1 bfifo limit 250000",
	}
	for _, port := range []int{starlingPort, natsRoutePort} {
		for _, end := range []string{"sport", "dport"} {
			commands = append(commands, fmt.Sprintf("tc filter add dev lo parent 1: protocol ip u32 match ip %s %d 0xffff flowid 1:1", end, port))
		}
	}
	for _, command := range commands {
		words := strings.Fields(command)
		if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w %s", command, err, out)
		}
	}
	return nil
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
	cmd.Env = append(append(os.Environ(), cmd.Env...), "GOMAXPROCS=1") // as in a container with one core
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

// listens waits until the process accepts connections on a unix socket. If many processes start at once, they cannot connect to each
// other in time.
func (c *child) listens(socket string) error {
	for c.end.Err() == nil {
		if conn, err := net.Dial("unix", socket); err == nil {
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

func (l *lab) startApplication(log string, command []string) (*application, error) {
	cmd := exec.Command(command[0], command[1:]...)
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
	return &application{child: c, orders: orders, results: bufio.NewScanner(results)}, nil
}

// orderLimit is the maximum time for one order. Applications limit the time of their calls themselves.
const orderLimit = 45 * time.Second

// do sends an order and waits for the result.
func (a *application) do(order string, arguments ...any) (load.Result, error) {
	limit := orderLimit
	if order == "ready" {
		limit *= 3 // 32 NATS servers make thousands of TLS handshakes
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
