package main

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/internal/testing/socketdir"
	"github.com/starlingmesh/starling/rpc/client"
)

func TestRunNotifiesSystemd(t *testing.T) {
	quick.SkipHeavy(t)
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

func TestRunWarnsOfWhatSystemdGivesOnlyToIt(t *testing.T) {
	quick.SkipHeavy(t)
	t.Parallel()
	for variable, want := range map[string]string{"LISTEN_FDS=1": "socket activation", "WATCHDOG_USEC=1": "watchdog"} {
		c := exec.CommandContext(t.Context(), "starling", "run", "-c", "-", "--", "true")
		c.Env = []string{"PATH=" + os.Getenv("PATH"), variable}
		c.Stdin, _ = loneSidecar(t)
		out, err := c.CombinedOutput()
		if err != nil || !strings.Contains(string(out), want) || strings.Count(string(out), "its own unit") != 1 {
			t.Errorf("%s: %v: %s", variable, err, out)
		}
	}
}

// guideUnit returns the unit for `starling run` in the guide, and the socket that the guide gives it.
func guideUnit(t *testing.T) (unit, socket string) {
	t.Helper()
	page, err := os.ReadFile("../../docs/how-to/run-a-sidecar.md")
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile("(?s)## Run both in one.*?socket: (/[a-z/.]+).*?```ini\n(.*?)```").FindSubmatch(page)
	if found == nil {
		t.Fatal("the guide has no unit for starling run")
	}
	return string(found[2]), string(found[1])
}

func TestTheUnitOfTheGuideStopsInOrderAndOwnsItsSocket(t *testing.T) {
	quick.SkipHeavy(t)
	t.Parallel()
	unit, socket := guideUnit(t)
	directory := strings.TrimPrefix(filepath.Dir(socket), "/run/")
	needed := []string{
		"Type=notify", "KillMode=mixed", "SuccessExitStatus=143", "RuntimeDirectory=" + directory,
		"StartLimitIntervalSec=0", "RestartSec=1",
	}
	for _, line := range needed {
		if !strings.Contains(unit, "\n"+line+"\n") {
			t.Errorf("the unit lacks %s", line)
		}
	}
	if filepath.Dir(socket) == filepath.Dir(client.DefaultSocket) {
		t.Error("a stop of the unit would remove the socket of starling.service")
	}
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skip(err)
	}
	binary, err := exec.LookPath("starling")
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), directory+".service")
	if err := os.WriteFile(path, []byte(strings.ReplaceAll(unit, "/usr/bin/starling", binary)), 0o600); err != nil {
		t.Fatal(err)
	}
	// An unknown key is only a warning, which names the file.
	out, err := exec.CommandContext(t.Context(), "systemd-analyze", "verify", path).CombinedOutput()
	if err != nil || strings.Contains(string(out), path+":") {
		t.Errorf("%v: %s", err, out)
	}
}

func TestRunWorksForAUserWhoCannotWriteToRun(t *testing.T) {
	quick.SkipHeavy(t)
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

func TestRunKeepsItsEntriesAlthoughItsSocketIsTemporary(t *testing.T) {
	quick.SkipHeavy(t)
	if exec.CommandContext(t.Context(), "unshare", "-rm", "mount", "-t", "tmpfs", "tmpfs", "/run").Run() != nil {
		t.Skip("this user cannot make a mount namespace")
	}
	dir := socketdir.New(t)
	for _, step := range []struct{ home, command, want string }{
		{dir, "state put flags mode dark", "the unconfirmed entries are saved"},
		{dir, "state get flags mode", "\ndark\n"},
		{"", "state put flags mode dark", "set state.folder to keep them"},
	} {
		script := "mount -t tmpfs -o ro tmpfs /run && starling run -c - -- starling " + step.command
		c := exec.CommandContext(t.Context(), "unshare", "-rm", "sh", "-c", script)
		c.Env = []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + dir, "HOME=" + step.home}
		c.Stdin = strings.NewReader("{cluster: a, listen: '127.0.0.1:0', security: {insecure: true}}")
		if out, err := c.CombinedOutput(); err != nil || !strings.Contains(string(out), step.want) {
			t.Errorf("%+v: %v: %s", step, err, out)
		}
	}
}
