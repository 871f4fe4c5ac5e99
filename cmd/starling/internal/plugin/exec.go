package plugin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"k8s.io/client-go/tools/remotecommand"
	"k8s.io/client-go/util/exec"
	"k8s.io/streaming/pkg/httpstream"

	"github.com/starlingmesh/starling/cmd/starling/internal/term"
)

// exec runs `starling ARGS` in the sidecar of a pod. If the command fails, the error has its exit code.
func (n *namespace) exec(ctx context.Context, pod string, args []string, streams remotecommand.StreamOptions) error {
	r := n.client.Post().Namespace(n.name).Resource("pods").Name(pod).SubResource("exec")
	r.Param("container", sidecarName).Param("command", "/starling")
	for _, arg := range args {
		r.Param("command", arg)
	}
	for name, used := range map[string]bool{
		"stdin": streams.Stdin != nil, "stdout": true, "stderr": streams.Stderr != nil, "tty": streams.Tty,
	} {
		r.Param(name, fmt.Sprint(used))
	}
	if err := r.Error(); err != nil {
		return term.Usagef("%v", err)
	}
	current := socketExecutor{n.config, r.URL()}
	older, err := newSPDYExecutor(n.config, r.URL())
	if err != nil {
		return err
	}
	executor, err := remotecommand.NewFallbackExecutor(current, older, refusesWebSockets)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	streams.Stdout = cancelingWriter{streams.Stdout, cancel}
	err = executor.StreamWithContext(ctx, streams)
	if errors.Is(err, context.Canceled) {
		err = context.Cause(ctx)
	}
	if exited, ok := errors.AsType[exec.CodeExitError](err); ok {
		return term.Exit{Code: exited.Code} // the command has printed the reason
	}
	if err != nil {
		// An error of the connection quotes the URL, whose query has the headers and the payload of a call.
		if query := "?" + r.URL().RawQuery; strings.Contains(err.Error(), query) {
			err = errors.New(strings.ReplaceAll(err.Error(), query, ""))
		}
		return fmt.Errorf("run `starling %s` in the pod %s: %w", args[0], pod, err)
	}
	return nil
}

// cancelingWriter ends a command whose output is lost. client-go would discard the rest, which can be endless.
type cancelingWriter struct {
	to     io.Writer
	cancel context.CancelCauseFunc
}

func (w cancelingWriter) Write(data []byte) (int, error) {
	n, err := w.to.Write(data)
	if err != nil {
		w.cancel(err)
	}
	return n, err
}

// refusesWebSockets reports whether a request failed before the command began, so that it can be repeated with SPDY.
func refusesWebSockets(err error) bool {
	return httpstream.IsUpgradeFailure(err) || httpstream.IsHTTPSProxyError(err)
}

// output returns what a command prints. If the command exits with an error, output returns both.
func (n *namespace) output(ctx context.Context, pod string, args ...string) ([]byte, error) {
	var stdout, stderr bytes.Buffer
	err := n.exec(ctx, pod, args, remotecommand.StreamOptions{Stdout: &stdout, Stderr: &stderr})
	if exit, ok := errors.AsType[term.Exit](err); ok && exit.Err == nil {
		why := cmp.Or(strings.TrimSpace(stderr.String()), fmt.Sprint("exit code ", exit.Code))
		exit.Err = fmt.Errorf("pod %s: %s", pod, why)
		return stdout.Bytes(), exit
	}
	if err != nil {
		return nil, err
	}
	return stdout.Bytes(), nil
}

// query runs a command with JSON output, and decodes the field data of it.
func (n *namespace) query(ctx context.Context, pod string, data any, args ...string) error {
	text, err := n.output(ctx, pod, append(args, "--output=json")...)
	if err != nil && len(text) == 0 { // a failed check or call still has a result
		return err
	}
	if err := json.Unmarshal(text, &struct{ Data any }{data}); err != nil {
		return fmt.Errorf("read the output of `starling %s` in the pod %s: %w", args[0], pod, err)
	}
	return nil
}

// execOnTerminal runs a command with a terminal, so that it gets colors, keys and Ctrl-C.
func (n *namespace) execOnTerminal(ctx context.Context, pod string, args []string, t *term.Raw) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	sizes := &terminalSizes{terminal: t, changed: make(chan os.Signal, 1), done: ctx.Done()}
	sizes.changed <- syscall.SIGWINCH // for the first size
	signal.Notify(sizes.changed, syscall.SIGWINCH)
	defer signal.Stop(sizes.changed)
	streams := remotecommand.StreamOptions{Stdin: t.In, Stdout: t.Out, Tty: true, TerminalSizeQueue: sizes}
	return n.exec(ctx, pod, args, streams)
}

type terminalSizes struct {
	terminal *term.Raw
	changed  chan os.Signal
	done     <-chan struct{}
}

// Next waits for a change of the size. It returns nil after the command.
func (s *terminalSizes) Next() *remotecommand.TerminalSize {
	select {
	case <-s.changed:
		width, height := s.terminal.Size()
		return &remotecommand.TerminalSize{Width: uint16(width), Height: uint16(height)}
	case <-s.done:
		return nil
	}
}
