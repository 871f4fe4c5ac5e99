package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"runtime"
	"time"

	"github.com/starlingmesh/starling/bench/load"
	"github.com/starlingmesh/starling/bench/process"
)

// A lab has a temporary directory, loopback addresses, and the processes that use them.
type lab struct {
	network
	*process.Starter
	dir      string
	reserved net.Listener // keeps other runs from using the same addresses
	prefix   string       // the first two bytes of the addresses
	networks int          // how many third bytes are in use
	device   *os.File     // delays the packets; nil without a delay
}

// newLab creates the directory. Its path is short enough for sockets (107 bytes).
func newLab(n network) (*lab, error) {
	l := &lab{network: n}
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
	l.Starter = process.NewStarter()
	if n.isolated() {
		if err := l.OnThread(l.isolate); err != nil {
			return nil, errors.Join(err, l.close(false))
		}
	}
	return l, nil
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
	l.Close()
	runtime.SetDefaultGOMAXPROCS() // see delay
	_ = l.reserved.Close()
	_ = l.device.Close() // it returns an error if there is none
	if keep {
		say("kept: %s", l.dir)
		return nil
	}
	return os.RemoveAll(l.dir)
}

// An application is a process that obeys the orders of package load.
type application struct {
	*process.Child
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
	c, err := l.Start(log, cmd)
	_ = out.Close() // the child process has its own copy
	if err != nil {
		return nil, err
	}
	lines := bufio.NewScanner(results)
	lines.Buffer(nil, resultMax)
	return &application{Child: c, orders: orders, results: lines}, nil
}

// resultMax is the maximum size of a result, in bytes. The time of each message needs 20.
const resultMax = 64 * mib

// orderLimit is the maximum time for one order. Applications limit the time of their calls themselves.
const orderLimit = 45 * time.Second

// do sends an order and waits for the result.
func (a *application) do(order string, arguments ...any) (load.Result, error) {
	limit := orderLimit
	switch order {
	case "ready", "members", "join", "probe":
		limit *= 3 // a large cluster starts slowly, and a newcomer can dial fake members for a minute
	}
	late := time.AfterFunc(limit, a.Kill)
	defer late.Stop()
	var r load.Result
	if _, err := fmt.Fprintln(a.orders, append([]any{order}, arguments...)...); err != nil || !a.results.Scan() {
		if !late.Stop() {
			return r, fmt.Errorf("%s: no result after %v", order, limit)
		}
		a.Kill()
		return r, a.Died()
	}
	if err := json.Unmarshal(a.results.Bytes(), &r); err != nil {
		return r, fmt.Errorf("read the result %q: %w", a.results.Text(), err)
	}
	if r.Error != "" {
		return r, fmt.Errorf("%s: %s", order, r.Error)
	}
	return r, nil
}
