package localcluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/starlingmesh/starling/internal/base/idle"
	"github.com/starlingmesh/starling/rpc/client"
)

// A Node is one sidecar, its example application, and a connection to its socket.
type Node struct {
	Name string

	dir     string
	id      string // node ID of the current sidecar
	address string // address for connections from other sidecars
	sidecar *process
	app     *process
	client  *client.Client
}

func (b *Node) file(kind string) string { return filepath.Join(b.dir, b.Name+"."+kind) }

// Socket returns the path of the socket for applications.
func (b *Node) Socket() string { return filepath.Join(b.dir, b.Name, "api.sock") }

// AdminSocket returns the path of the socket for operators.
func (b *Node) AdminSocket() string { return filepath.Join(b.dir, b.Name, "admin.sock") }

// Client returns a connection of this program to the sidecar.
func (b *Node) Client() *client.Client { return b.client }

// connect waits for the socket of the sidecar, and reads its node ID and the address that the kernel has selected.
func (b *Node) connect(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	gone := context.AfterFunc(b.sidecar.gone, func() { cancel(errors.New("the sidecar exited; the end of its log follows")) })
	defer gone()
	if b.client == nil {
		c, err := client.Dial(ctx, client.Options{Socket: b.Socket(), Application: "starling dev", Wait: true})
		if err != nil {
			return fmt.Errorf("%s: %w%s", b.Name, errors.Join(err, context.Cause(ctx)), b.lastWords("log"))
		}
		b.client = c
	}
	status, err := b.client.Status(ctx)
	for err != nil && context.Cause(ctx) == nil { // a client that was connected to the previous process needs a moment to reconnect
		if idle.Sleep(ctx, 20*time.Millisecond) == nil {
			status, err = b.client.Status(ctx)
		}
	}
	if err != nil {
		return fmt.Errorf("%s: %w%s", b.Name, err, b.lastWords("log"))
	}
	b.id = status.GetSelf().GetNodeId()
	if addresses := status.GetSelf().GetAddresses(); len(addresses) > 0 {
		b.address = addresses[0]
	}
	return nil
}

// lastWords returns the end of a log, for an error message.
func (b *Node) lastWords(kind string) string {
	const most = 2000
	text, err := os.ReadFile(b.file(kind))
	if err != nil || len(text) == 0 {
		return ""
	}
	return "\n" + string(bytes.TrimSpace(text[max(0, len(text)-most):]))
}

// reportExit calls report if a process of the node has exited, or exits before ctx ends.
func (b *Node) reportExit(ctx context.Context, report func(error)) {
	var appGone <-chan struct{}
	if b.app != nil {
		appGone = b.app.gone.Done()
	}
	select {
	case <-ctx.Done():
	case <-b.sidecar.gone.Done():
		report(fmt.Errorf("the sidecar of %s has exited (%v)%s", b.Name, b.sidecar.state, b.lastWords("log")))
	case <-appGone:
		report(fmt.Errorf("the application of %s has exited (%v)%s", b.Name, b.app.state, b.lastWords("app.log")))
	}
}

// Kill ends the sidecar with SIGKILL.
func (b *Node) Kill() { b.sidecar.signal(syscall.SIGKILL); <-b.sidecar.gone.Done() }

// Pause stops the sidecar with SIGSTOP. It returns when all threads have stopped.
func (b *Node) Pause() {
	b.sidecar.signal(syscall.SIGSTOP)
	b.sidecar.awaitStopped()
	b.sidecar.paused = true
}

// Resume continues a paused sidecar.
func (b *Node) Resume() { b.sidecar.signal(syscall.SIGCONT); b.sidecar.paused = false }

// Paused reports whether Pause has stopped the sidecar, and it still exists.
func (b *Node) Paused() bool { return b.sidecar.paused && b.Running() }

// Stop ends the sidecar with SIGTERM. It returns when the sidecar has left the cluster and ended.
func (b *Node) Stop() { b.sidecar.signal(syscall.SIGTERM); <-b.sidecar.gone.Done() }

// Running reports whether the process of the sidecar exists.
func (b *Node) Running() bool { return b.sidecar.gone.Err() == nil }

// PID returns the process ID of the sidecar.
func (b *Node) PID() int { return b.sidecar.pid }

// Address returns the address at which other sidecars connect to this one.
func (b *Node) Address() string { return b.address }

// ConfigFile returns the path of the configuration file.
func (b *Node) ConfigFile() string { return b.file("yaml") }

// LogFile returns the path of the log file.
func (b *Node) LogFile() string { return b.file("log") }

// stop ends all processes of the node.
func (b *Node) stop() {
	for _, p := range []*process{b.app, b.sidecar} {
		if p != nil {
			p.signal(syscall.SIGKILL) // SIGKILL also ends stopped processes
			<-p.gone.Done()
		}
	}
	if b.client != nil {
		_ = b.client.Close() // an error does not matter, because the sidecar has ended
	}
}

// PeakMemory returns the maximum resident memory of the sidecar so far, in bytes, or 0 if the system does not report
// it.
func (b *Node) PeakMemory() int {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", b.sidecar.pid)) // the process may have ended
	for line := range strings.Lines(string(text)) {
		var kib int
		if _, err := fmt.Sscanf(line, "VmHWM: %d kB", &kib); err == nil {
			return kib << 10
		}
	}
	return 0
}
