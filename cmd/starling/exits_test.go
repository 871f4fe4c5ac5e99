package main

import (
	"context"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/creack/pty"
	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/cmd/starling/internal/plugin"
	"github.com/starlingmesh/starling/cmd/starling/internal/term"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/internal/testing/socketdir"
)

// sampleArguments has the command lines to try. Another command gets a 1 for each argument that it needs.
var sampleArguments = map[string][]string{
	"abcast":          {"m", "m @-"},
	"await":           {"1"},
	"call":            {"a starling.ping text", "a starling.ping @-"},
	"cast":            {"a m", "a m @-"},
	"check":           {"", "-c $FILE"},
	"config init":     {"--cluster shop"},
	"config show":     {"$FILE"},
	"config validate": {"$FILE"},
	"debug":           {"--cpu 0 -o - -c $FILE"},
	"discover":        {"-c $FILE"},
	"drain":           {"--undo"},
	"handle":          {"m true"},
	"inject":          {"", "-f $FILE"},
	"multicall": {
		"starling.ping", "starling.ping @$FILE", "starling.ping --stream", "starling.ping --batch 1",
		"starling.ping --batch 1 -o json",
	},
	"ping":          {"--count 2 --every 1h"},
	"state add":     {"visits all"},
	"state delete":  {"b k"},
	"state get":     {"flags mode"},
	"state put":     {"b k @-"},
	"state restore": {"$FILE"},
	"state watch":   {"flags", "flags -o json"},
	"top":           {"--interval 100ms"},
}

// eachSample calls try with command lines for all commands, except those that need Kubernetes or supervise other
// processes. file replaces $FILE.
func eachSample(file string, try func(c *cobra.Command, line []string)) {
	eachCommand(func(c *cobra.Command, words []string) {
		others := []string{plugin.Name, "agent", "run", "lead", "dev", "demo"}
		if c.HasSubCommands() || c.Hidden || slices.Contains(others, words[0]) {
			return
		}
		samples, isListed := sampleArguments[strings.Join(words, " ")]
		if !isListed {
			needed, _, _ := strings.Cut(c.Use, " [")
			samples = []string{strings.Repeat("1 ", strings.Count(needed, " "))}
		}
		for _, sample := range samples {
			try(c, slices.Concat(words, strings.Fields(strings.ReplaceAll(sample, "$FILE", file))))
		}
	})
}

// failingFile fails each write.
type failingFile struct {
	err    error
	isUsed bool
}

func (f *failingFile) Write([]byte) (int, error) {
	f.isUsed = true
	return 0, f.err
}

// configureSidecar writes the configuration of a node with the name a, and points the commands to its socket.
func configureSidecar(t *testing.T) string {
	t.Helper()
	dir := socketdir.New(t)
	file, socket := filepath.Join(dir, "config.yaml"), filepath.Join(dir, "api.sock")
	text := "cluster: c\nname: a\nlisten: 127.0.0.1:0\nsecurity: {insecure: true}\napi: {socket: " + socket + "}\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("STARLING_SOCKET", socket)
	t.Setenv("STARLING_ADMIN_SOCKET", "")
	return file
}

func TestEachCommandFailsIfItsResultIsLost(t *testing.T) {
	quick.SkipHeavy(t)
	file := configureSidecar(t)
	agent := exec.CommandContext(t.Context(), "starling", "agent", "-c", file)
	if err := agent.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = agent.Wait() })
	for _, line := range []string{"await 1 --timeout 2m", "state put flags mode on", "members --zone="} {
		closedPipe, fullLog := &failingFile{err: syscall.EPIPE}, &failingFile{err: syscall.ENOSPC}
		if code := run(t.Context(), strings.Fields(line), nil, closedPipe, fullLog); code != term.OK {
			t.Fatalf("%s: exit code %d with a closed pipe and a full log, want 0", line, code)
		}
	}

	printing := 0
	eachSample(file, func(c *cobra.Command, line []string) {
		if c.Name() == "handle" || c.Name() == "subscribe" { // they wait for a message
			return
		}
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		full := &failingFile{err: syscall.ENOSPC}
		var stderr strings.Builder
		code := run(ctx, line, strings.NewReader("a: b\n"), full, &stderr)
		if !full.isUsed {
			return
		}
		printing++
		if code == term.OK || !strings.Contains(stderr.String(), full.err.Error()) {
			t.Errorf("%q: exit code %d, want a failure that names the full disk: %s", line, code, &stderr)
		}
	})
	if printing < 35 {
		t.Errorf("only %d commands have printed a result, want at least 35", printing)
	}
}

func TestChildrenKeepTheTerminal(t *testing.T) {
	quick.SkipHeavy(t)
	terminal, tty, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer terminal.Close()
	defer tty.Close()

	var stderr strings.Builder
	c := exec.CommandContext(t.Context(), "starling", "run", "-c", configureSidecar(t), "--",
		"starling", "lead", "role", "--", "test", "-t", "1")
	c.Stdout = tty
	c.Stderr = &stderr
	if err := c.Run(); err != nil {
		t.Errorf("%v; want a terminal as the output of the child:\n%s", err, &stderr)
	}
}

// silentInput calls a function that never returns data.
type silentInput func()

func (wait silentInput) Read([]byte) (int, error) {
	wait()
	return 0, io.EOF
}

// listenSilently opens the sockets of a sidecar that never responds, and calls asked when a request arrives.
func listenSilently(t *testing.T, asked func()) {
	t.Helper()
	dir := socketdir.New(t)
	t.Setenv("STARLING_SOCKET", filepath.Join(dir, "api.sock"))
	t.Setenv("STARLING_ADMIN_SOCKET", "")
	var serving sync.WaitGroup
	t.Cleanup(serving.Wait)
	for _, name := range []string{"api.sock", "admin.sock"} {
		l, err := net.Listen("unix", filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		serving.Go(func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				defer conn.Close()
				if n, _ := conn.Read(make([]byte, 1)); n > 0 {
					asked()
				}
			}
		})
	}
}

// The signal arrives as soon as a command waits for the sidecar, for standard input or for a named pipe.
func TestASignalEndsEachCommandThatWaits(t *testing.T) {
	quick.SkipHeavy(t)
	eachSample("$FILE", func(c *cobra.Command, line []string) {
		t.Run(c.Name(), func(t *testing.T) {
			// An interrupted command can still open its pipe, which must not interrupt the next one.
			pipe := filepath.Join(t.TempDir(), "pipe")
			for at := range line {
				line[at] = strings.ReplaceAll(line[at], "$FILE", pipe)
			}
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			listenSilently(t, interrupt)
			stall := func() {
				interrupt()
				<-t.Context().Done()
			}
			stallReader(t, pipe, stall)

			var stderr strings.Builder
			code := run(ctx, line, silentInput(stall), io.Discard, &stderr)

			want := term.Interrupted
			if ctx.Err() == nil || slices.Contains([]string{"events", "subscribe", "watch"}, c.Name()) {
				want = term.OK // it has not waited, or a signal is its normal end
			}
			if code != want {
				t.Errorf("%q: exit code %d, want %d: %s", line, code, want, &stderr)
			}
		})
	})
}

// stallReader creates a named pipe. When a reader opens it, the pipe stays empty until stall returns.
func stallReader(t *testing.T, pipe string, stall func()) {
	t.Helper()
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	var writing sync.WaitGroup
	writing.Go(func() {
		w, _ := os.OpenFile(pipe, os.O_WRONLY, 0)
		defer w.Close()
		stall()
	})
	t.Cleanup(func() {
		r, _ := os.OpenFile(pipe, os.O_RDONLY|syscall.O_NONBLOCK, 0) // releases a writer that is still waiting
		defer r.Close()
		writing.Wait()
		_ = os.Remove(pipe)
	})
}
