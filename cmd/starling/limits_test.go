package main

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/internal/testing/socketdir"
	"github.com/starlingmesh/starling/rpc/client"
)

func TestARefusedClientLearnsTheLimit(t *testing.T) {
	quick.SkipHeavy(t)
	socket := filepath.Join(socketdir.New(t), "s")
	var log strings.Builder
	agent := exec.CommandContext(t.Context(), "sh", "-c", "ulimit -n 128 && exec starling agent -c -")
	agent.Stdin = strings.NewReader(
		"{cluster: a, listen: '127.0.0.1:0', security: {insecure: true}, api: {socket: " + socket + "}}")
	agent.Stderr = &log
	if err := agent.Start(); err != nil {
		t.Fatal(err)
	}
	const reason = "the limit is 32 for one user"
	for open, refused := 0, 0; refused < 20 && !t.Failed(); {
		c, err := client.Dial(t.Context(), client.Options{Socket: socket, Wait: open == 0})
		switch {
		case err == nil:
			t.Cleanup(func() { _ = c.Close() })
			open++
		case strings.Contains(err.Error(), reason):
			refused++
		default:
			t.Errorf("after %d connections: %v", open, err)
		}
	}
	_, _ = agent.Process.Kill(), agent.Wait() // the error is that of the signal
	if !strings.Contains(log.String(), reason) || !strings.Contains(log.String(), "ulimit -n") {
		t.Errorf("the log does not name the limit:\n%s", &log)
	}
}
