package processes

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"reflect"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/creack/pty"
	"golang.org/x/term"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/tests/clustertest"
)

// console is a terminal in which a command runs.
type console struct {
	terminal, tty *os.File
	before        *term.State

	mu   sync.Mutex // guards text
	text bytes.Buffer
}

func newConsole(t *testing.T) *console {
	t.Helper()
	terminal, tty, err := pty.Open()
	if err != nil {
		t.Skipf("no pseudo terminals here: %v", err)
	}
	c := &console{terminal: terminal, tty: tty}
	if c.before, err = term.GetState(int(tty.Fd())); err != nil {
		t.Fatal(err)
	}
	var reading sync.WaitGroup
	reading.Go(func() {
		buffer := make([]byte, 64<<10)
		for {
			n, err := terminal.Read(buffer)
			if err != nil {
				return
			}
			c.mu.Lock()
			c.text.Write(buffer[:n])
			c.mu.Unlock()
		}
	})
	t.Cleanup(func() { _ = tty.Close(); reading.Wait(); _ = terminal.Close() })
	return c
}

func (c *console) resize(t *testing.T, lines, columns int) {
	t.Helper()
	if err := pty.Setsize(c.terminal, &pty.Winsize{Rows: uint16(lines), Cols: uint16(columns)}); err != nil {
		t.Fatal(err)
	}
}

func (c *console) press(t *testing.T, key string) {
	t.Helper()
	if _, err := c.terminal.WriteString(key); err != nil {
		t.Fatal(err)
	}
}

func (c *console) all() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.text.String()
}

// screen returns the lines of the last complete update.
func (c *console) screen() []string {
	updates := strings.Split(c.all(), "\x1b[H")
	for i := len(updates) - 1; i > 0; i-- {
		if text, _, complete := strings.Cut(updates[i], "\x1b[J"); complete {
			return strings.Split(text, "\r\n")
		}
	}
	return nil
}

func TestTopUpdatesAndRestoresTheTerminal(t *testing.T) {
	quick.SkipHeavy(t)
	w := clustertest.Start(t, localcluster.Options{Nodes: 3})
	for _, end := range []string{"q", "\x03", "SIGTERM"} {
		c := newConsole(t)
		c.resize(t, 24, 200)
		command := exec.CommandContext(t.Context(), clustertest.Binary(), "top", "--socket", w.Node(1).Socket(), "--interval", "100ms")
		command.Stdin, command.Stdout, command.Stderr = c.tty, c.tty, c.tty
		command.Env = append(os.Environ(), "TERM=xterm")
		command.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
		if err := command.Start(); err != nil {
			t.Fatal(err)
		}
		await := func(what string, so func(lines []string) bool) {
			t.Helper()
			w.Await(what, time.Second, func() error {
				if lines := c.screen(); !so(lines) {
					return fmt.Errorf("the screen shows %q", lines)
				}
				return nil
			})
		}
		await("all nodes", func(lines []string) bool { return len(lines) == 6 && strings.Contains(lines[5], "node-3") })
		c.press(t, "n")
		await("another order", func(lines []string) bool { return strings.Contains(lines[1], "sorted by name") })
		c.resize(t, 4, 30)
		await("a smaller screen", func(lines []string) bool {
			return len(lines) == 4 && strings.Contains(lines[1], "rows 1 to 1 of 3") && strings.Contains(lines[3], "node-1")
		})

		w.Node(1).Kill()
		await("that the sidecar does not respond", func(lines []string) bool { return strings.HasPrefix(lines[1], "no new data: ") })
		if err := w.Restart(w.WaitContext(10*time.Second), w.Node(1)); err != nil {
			t.Fatal(err)
		}
		await("data of the new process", func(lines []string) bool { return strings.HasPrefix(lines[1], "rows ") })

		want := 0
		if end != "SIGTERM" {
			c.press(t, end)
		} else if want = 130; command.Process.Signal(syscall.SIGTERM) != nil {
			t.Fatal("top has ended")
		}
		if err := command.Wait(); command.ProcessState.ExitCode() != want {
			t.Errorf("after %q: %v, want exit code %d", end, err, want)
		}
		if after, err := term.GetState(int(c.tty.Fd())); err != nil || !reflect.DeepEqual(after, c.before) {
			t.Errorf("after %q, the terminal has other settings than before (%v)", end, err)
		}
		w.Await("the normal screen and the cursor are back", time.Second, func() error {
			if text := c.all(); !strings.HasSuffix(text, "\x1b[?7h\x1b[?25h\x1b[?1049l") {
				return fmt.Errorf("the output ends with %q", text[max(0, len(text)-40):])
			}
			return nil
		})
	}
}
