package main

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/socketdir"
	"github.com/starlingmesh/starling/rpc/client"
)

func TestRunNotifiesSystemd(t *testing.T) {
	dir := socketdir.New(t)
	path := filepath.Join(dir, "n")
	systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	t.Setenv("NOTIFY_SOCKET", path)
	config := "{cluster: a, listen: '127.0.0.1:0', security: {insecure: true}, api: {socket: " + dir + "/s}}"
	c := exec.CommandContext(t.Context(), "starling", "run", "-c", "-", "--", "true")
	c.Stdin = strings.NewReader(config)
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	message := make([]byte, 64)
	_ = systemd.SetReadDeadline(time.Now().Add(patience))
	if n, err := systemd.Read(message); err != nil || string(message[:n]) != "READY=1" {
		t.Errorf("got %q, %v", message[:n], err)
	}
}

func TestRunWorksForAUserWhoCannotWriteToRun(t *testing.T) {
	if exec.CommandContext(t.Context(), "unshare", "-rm", "mount", "-t", "tmpfs", "tmpfs", "/run").Run() != nil {
		t.Skip("this user cannot make a mount namespace")
	}
	dir := socketdir.New(t)
	for variable, want := range map[string]string{
		"TMPDIR=" + dir: dir + "/starling-", "XDG_RUNTIME_DIR=" + dir: dir + "/starling/api.sock",
		client.EnvSocket + "=" + dir + "/s": dir + "/s",
	} {
		const script = `mount -t tmpfs -o ro tmpfs /run && starling run -c - -- sh -c 'starling status && echo $STARLING_SOCKET'`
		c := exec.CommandContext(t.Context(), "unshare", "-rm", "sh", "-c", script)
		c.Env = []string{"PATH=" + os.Getenv("PATH"), variable}
		c.Stdin = strings.NewReader("{cluster: a, listen: '127.0.0.1:0', security: {insecure: true}}")
		if out, err := c.CombinedOutput(); err != nil || !strings.Contains(string(out), "\n"+want) {
			t.Errorf("%s: %v: %s", variable, err, out)
		}
	}
}
