package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/starlingmesh/starling/bench/features"
	"github.com/starlingmesh/starling/bench/process"
)

// A commandAgent obeys orders with the command starling. Its CPU time is that of these processes, without the programs
// that `starling handle` runs.
type commandAgent struct {
	cluster *cluster
	node    int

	running  []*process.Child
	finished time.Duration // the CPU time of the commands that have ended
	arrivals lineCounter
	fifo     *os.File // gets a line for each message that `starling handle` has processed
}

// A lineCounter counts the lines that are written to it.
type lineCounter struct{ atomic.Int64 }

func (c *lineCounter) Write(text []byte) (int, error) {
	c.Add(int64(bytes.Count(text, []byte("\n"))))
	return len(text), nil
}

func (a *commandAgent) obey(o features.Order) (err error) {
	if o.Operation == "await" {
		return a.await(&a.arrivals, o.Count)
	}
	for i := o.First; i < o.First+o.Count && err == nil; i++ {
		err = a.step(o, i)
	}
	return err
}

func (a *commandAgent) step(o features.Order, index int) error {
	const timeout = "--timeout=30s"
	value := "@" + features.VersionFile(o.File, 0)
	switch o.Operation {
	case "serve":
		return a.handle(o.Name, "cat")
	case "register":
		return a.register(o.Numbered(index))
	case "subscribe":
		return a.subscribe(o.Numbered(index))
	case "call":
		return a.run("call", features.Target, o.Name, value, timeout)
	case "multicall":
		return a.run("multicall", o.Name, value, timeout, "--except-self", "--expect", strconv.Itoa(o.Items), "-ojson")
	case "abcast":
		return a.run("abcast", o.Numbered(0), value, "--except-self")
	case "publish":
		return a.run("publish", o.Numbered(0), value)
	case "members":
		return a.run("members", "-ojson")
	case "put":
		key, version := o.Written(index)
		return a.run("state", "put", o.Name, key, "@"+features.VersionFile(o.File, version))
	case "get":
		return a.run("state", "get", o.Name, features.Key(0))
	case "prefix":
		return a.run("state", "list", o.Name, "--prefix", features.Key(0), "-ojson")
	case "list":
		return a.run("state", "list", o.Name, "-ojson")
	case "mirror":
		return a.mirror(o)
	case "watch":
		return a.start(&a.arrivals, "state", "watch", o.Name)
	}
	return fmt.Errorf("the command has no operation %s", o.Operation)
}

func (a *commandAgent) handle(method string, program ...string) error {
	arguments := append([]string{"handle", method, "--content-type", "application/json", "--"}, program...)
	if err := a.start(io.Discard, arguments...); err != nil {
		return err
	}
	return a.run("await", "1", "--serving", method, "--node", nodeName(a.node))
}

func (a *commandAgent) register(method string) (err error) {
	path := a.cluster.file(a.node, ".fifo")
	if err := process.Run("mkfifo " + path); err != nil {
		return err
	}
	// While it is also open for writing, the end of a handler does not end the reading.
	if a.fifo, err = os.OpenFile(path, os.O_RDWR, 0); err != nil {
		return err
	}
	go func() { _, _ = io.Copy(&a.arrivals, a.fifo) }() // runs until stop
	return a.handle(method, "sh", "-c", "cat >/dev/null; echo >"+path)
}

func (a *commandAgent) subscribe(topic string) error {
	if err := a.start(&a.arrivals, "subscribe", topic, "-ojson"); err != nil {
		return err
	}
	return a.until("the subscription", func() (bool, error) {
		var topics strings.Builder
		list, err := a.cluster.startCommand(a.node, &topics, "topics", "--local", topic)
		if err != nil {
			return false, err
		}
		<-list.End.Done()
		return strings.Contains(topics.String(), nodeName(a.node)), nil
	})
}

// mirror ends `starling state watch` when it has printed the entries.
func (a *commandAgent) mirror(o features.Order) error {
	var lines lineCounter
	if err := a.start(&lines, "state", "watch", o.Name); err != nil {
		return err
	}
	defer a.stop()
	return a.await(&lines, o.Items)
}

func (a *commandAgent) await(lines *lineCounter, count int) error {
	defer lines.Add(-int64(count))
	return a.until(fmt.Sprintf("%d lines", count), func() (bool, error) { return lines.Load() >= int64(count), nil })
}

// until waits for a condition that the running commands bring about.
func (a *commandAgent) until(what string, isTrue func() (bool, error)) error {
	for began := time.Now(); time.Since(began) < orderLimit; time.Sleep(2 * time.Millisecond) {
		if ok, err := isTrue(); ok || err != nil {
			return err
		}
		for _, child := range a.running {
			if child.End.Err() != nil {
				return child.Died()
			}
		}
	}
	return fmt.Errorf("waited %v for %s", orderLimit, what)
}

func (a *commandAgent) start(output io.Writer, arguments ...string) error {
	child, err := a.cluster.startCommand(a.node, output, arguments...)
	if err == nil {
		a.running = append(a.running, child)
	}
	return err
}

func (a *commandAgent) run(arguments ...string) error {
	used, err := a.cluster.runCommand(a.node, arguments...)
	a.finished += used
	return err
}

func (a *commandAgent) cpu() (time.Duration, error) {
	used, err := cpuSum(a.running)
	return a.finished + used, err
}

func (a *commandAgent) stop() {
	for _, child := range a.running {
		child.Kill()
		a.finished += child.FinalCPU
	}
	a.running = nil
	_ = a.fifo.Close() // it returns an error if there is none
}

// startCommand starts the command starling with the sidecar of a node.
func (c *cluster) startCommand(node int, output io.Writer, arguments ...string) (*process.Child, error) {
	cmd := exec.Command(c.sidecar, arguments...)
	cmd.Env = []string{"STARLING_SOCKET=" + c.nodes[node].address}
	cmd.Stdout = output
	return c.lab.Start(c.file(node, ".command.log"), cmd)
}

// runCommand also waits for its end, and returns its CPU time.
func (c *cluster) runCommand(node int, arguments ...string) (time.Duration, error) {
	child, err := c.startCommand(node, io.Discard, arguments...)
	if err != nil {
		return 0, err
	}
	<-child.End.Done()
	if !child.Succeeded {
		return 0, errors.Join(fmt.Errorf("starling %s has failed", arguments[0]), child.Died())
	}
	return child.FinalCPU, nil
}
