package main

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/internal/testing/socketdir"
)

// newContainer has no IPv6 address.
const newContainer = "ip link set lo up && ip -6 address flush dev lo"

func TestASidecarSeesAClosedPortInARootlessContainer(t *testing.T) {
	quick.SkipHeavy(t)
	t.Parallel()
	if exec.CommandContext(t.Context(), "unshare", "-rn", "sh", "-c", newContainer).Run() != nil {
		t.Skip("this user cannot make a network namespace")
	}
	const call = " && starling run -c - -- starling multicall m --require serving --timeout 30s"
	c := exec.CommandContext(t.Context(), "unshare", "-rn", "sh", "-c", newContainer+call)
	c.Stdin = strings.NewReader("{cluster: a, listen: '127.0.0.1:0', security: {insecure: true}, " +
		"application: {port: 8000}, api: {socket: " + socketdir.New(t) + "/s}}")

	out, _ := c.CombinedOutput() // the call has no reply, so it fails either way

	if !strings.Contains(string(out), "the application's port is closed (8000)") {
		t.Errorf("want an excuse by the port, got:\n%s", out)
	}
}
