package conformance

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// driver is one process of a client library's driver.
type driver struct {
	command    *exec.Cmd
	input      io.WriteCloser
	background []float64 // IDs of commands that were sent with &
	lastID     float64
	ended      chan struct{}

	mu        sync.Mutex // guards the rest
	changed   chan struct{}
	responses map[float64]map[string]any
	saw       []map[string]any
}

func startDriver(folder, program, socket string) (*driver, error) {
	d := &driver{command: exec.Command("./run"), ended: make(chan struct{}), changed: make(chan struct{}), responses: map[float64]map[string]any{}}
	d.command.Dir, d.command.Stderr = folder, os.Stderr
	d.command.Env = append(os.Environ(), "STARLING_SOCKET="+socket, "PROGRAM="+program)
	// Drivers need no TLS, and reading a bundle of certificates can triple the time in which Node starts.
	d.command.Env = append(d.command.Env, "NODE_EXTRA_CA_CERTS=")
	var err error
	if d.input, err = d.command.StdinPipe(); err != nil {
		return nil, err
	}
	output, err := d.command.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := d.command.Start(); err != nil {
		return nil, err
	}
	go d.read(output)
	return d, nil
}

func (d *driver) read(output io.Reader) {
	defer close(d.ended)
	for in := bufio.NewReader(output); ; {
		line, err := in.ReadBytes('\n')
		if err != nil {
			return
		}
		var message map[string]any
		if err := json.Unmarshal(line, &message); err != nil {
			message = map[string]any{"saw": "invalid output", "text": string(line)}
		}
		d.mu.Lock()
		if id, ok := message["id"].(float64); ok {
			d.responses[id] = message
		} else {
			d.saw = append(d.saw, message)
		}
		close(d.changed)
		d.changed = make(chan struct{})
		d.mu.Unlock()
	}
}

// begin sends a command and returns its ID.
func (d *driver) begin(command string, fields map[string]any) float64 {
	d.lastID++
	message := map[string]any{"id": d.lastID, "do": command}
	maps.Copy(message, fields)
	_, _ = fmt.Fprintln(d.input, encode(message)) // if the driver has ended, the response will be missing
	return d.lastID
}

func (d *driver) send(command string, fields map[string]any) map[string]any {
	return d.response(d.begin(command, fields))
}

// wait returns the response to the oldest command in the background.
func (d *driver) wait() map[string]any {
	id := d.background[0]
	d.background = d.background[1:]
	return d.response(id)
}

func (d *driver) response(id float64) map[string]any {
	var response map[string]any
	err := d.until(func() bool { response = d.responses[id]; return response != nil })
	if err != nil {
		return map[string]any{"failure": err.Error()}
	}
	return response
}

// see waits for an observation with the content.
func (d *driver) see(want map[string]any) error {
	next := 0
	err := d.until(func() bool {
		for ; next < len(d.saw); next++ {
			if matches(d.saw[next], want) {
				d.saw = d.saw[next+1:]
				return true
			}
		}
		return false
	})
	if err != nil {
		return fmt.Errorf("%w; the app saw %s", err, encode(d.saw))
	}
	return nil
}

// count compares the number of observations with the content since the last one that see has returned.
func (d *driver) count(number string, content map[string]any) error {
	// The response of another driver may have overtaken what this one has printed.
	if err := check(d.send("sync", nil), nil); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	found := 0
	for _, observation := range d.saw {
		if matches(observation, content) {
			found++
		}
	}
	if strconv.Itoa(found) != number {
		return fmt.Errorf("%d observations", found)
	}
	return nil
}

// until waits until the condition is true. The condition runs while mu is held.
func (d *driver) until(condition func() bool) error {
	timeout := time.After(patience)
	for ended := false; ; {
		d.mu.Lock()
		ok, changed := condition(), d.changed
		d.mu.Unlock()
		if ok {
			return nil
		}
		if ended {
			return errors.New("the driver has ended")
		}
		select {
		case <-changed:
		case <-d.ended:
			ended = true // its last lines may have arrived just before
		case <-timeout:
			return fmt.Errorf("nothing for %v", patience)
		}
	}
}

// pause returns when all threads of the driver have stopped.
func (d *driver) pause() error {
	if err := d.command.Process.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	_, err := syscall.Wait4(d.command.Process.Pid, nil, syscall.WUNTRACED, nil)
	return err
}

func (d *driver) resume() error { return d.command.Process.Signal(syscall.SIGCONT) }

// stop ends the driver in an orderly way.
func (d *driver) stop() {
	_ = d.input.Close()
	select {
	case <-d.ended:
	case <-time.After(patience / 2):
	}
	d.kill()
}

func (d *driver) kill() {
	_ = d.command.Process.Kill() // it may have ended
	<-d.ended
	_ = d.command.Wait() // reports the signal
}

// pool has the clusters of one driver. It has no more than scenarios run at once, which -parallel limits.
type pool struct {
	program string

	mu   sync.Mutex
	free []*cluster
}

// take returns a running cluster, which belongs to a scenario until its end.
func (p *pool) take(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{program: p.program}
	p.mu.Lock()
	if last := len(p.free) - 1; last >= 0 {
		c = p.free[last]
		p.free = p.free[:last]
	}
	p.mu.Unlock()
	t.Cleanup(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.free = append(p.free, c)
	})
	c.start(t)
	return c
}

// stop is called after the last scenario.
func (p *pool) stop() {
	for _, c := range p.free {
		c.stop()
	}
}

// cluster is a running `starling dev`.
type cluster struct {
	program string
	command *exec.Cmd
	input   io.WriteCloser
	output  *bufio.Reader
	sockets map[string]string
	left    chan error // has the result of leave
	changed bool       // a scenario has changed it, so the next one gets a new cluster
}

func (c *cluster) start(t *testing.T) {
	t.Helper()
	if c.command != nil && !c.changed {
		return
	}
	c.stop()
	c.changed = false
	c.command = exec.Command(c.program, "dev", "--nodes", "3", "--state-group", "shop=2,3")
	c.command.Stderr = os.Stderr
	var err error
	if c.input, err = c.command.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	output, err := c.command.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.command.Start(); err != nil {
		t.Fatal(err)
	}
	c.output = bufio.NewReader(output)
	text, err := c.read()
	if err != nil {
		t.Fatal(err)
	}
	c.sockets = map[string]string{}
	for _, found := range regexp.MustCompile(`(\S+) +STARLING_SOCKET=(\S+)`).FindAllStringSubmatch(text, -1) {
		c.sockets[found[1]] = found[2]
	}
}

func (c *cluster) stop() {
	if c.command != nil {
		_ = c.input.Close() // this ends it
		_ = c.command.Wait()
	}
}

// order sends a command to `starling dev`.
func (c *cluster) order(command string) error {
	c.changed = true
	if _, err := fmt.Fprintln(c.input, command); err != nil {
		return err
	}
	reply, err := c.read()
	if err == nil && !confirmation.MatchString(reply) {
		return fmt.Errorf("%s: %s", command, reply)
	}
	return err
}

var confirmation = regexp.MustCompile(`^(changed|removed|killed|started|paused|resumed) `)

// leave begins an orderly stop of a sidecar, which waits for leaders and open calls for as long as a scenario does.
func (c *cluster) leave(ctx context.Context, node string) {
	c.changed = true
	left := make(chan error, 1)
	c.left = left
	socket := filepath.Join(filepath.Dir(c.sockets[node]), "admin.sock")
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}
	admin := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	go func() {
		body := strings.NewReader(encode(map[string]string{"drain": patience.String()}))
		request, _ := http.NewRequestWithContext(ctx, http.MethodPost, leaveURL, body) // the URL is valid
		request.Header.Set("Content-Type", "application/json")
		response, err := admin.Do(request)
		if err == nil {
			err = response.Body.Close()
		}
		left <- err
	}()
}

const leaveURL = "http://localhost/starling.v1.AdminService/Leave"

// replace waits until the sidecar of leave has closed its socket, and starts the next one.
func (c *cluster) replace(node string) error {
	if err := <-c.left; err != nil {
		return err
	}
	for end := time.Now().Add(patience); time.Now().Before(end); <-time.After(interval) {
		if _, err := os.Stat(c.sockets[node]); err != nil {
			number := strings.TrimPrefix(node, "node-")
			return errors.Join(c.order("kill "+number), c.order("start "+number))
		}
	}
	return errors.New("the sidecar has not stopped")
}

// read reads until `starling dev` waits for a command.
func (c *cluster) read() (string, error) {
	var text bytes.Buffer
	for !strings.HasSuffix("\n"+text.String(), "\n> ") {
		b, err := c.output.ReadByte()
		if err != nil {
			return "", fmt.Errorf("`starling dev` ended: %w: %s", err, text.String())
		}
		text.WriteByte(b)
	}
	return text.String(), nil
}
