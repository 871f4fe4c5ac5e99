package main

import (
	"net"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/starlingmesh/starling/internal/testing/socketdir"
)

func TestCoresAreTheConfigurationsUnlessTheEnvironmentSaysSo(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(5))
	t.Setenv("GOMAXPROCS", "5") // so that it is put back
	useCores(3)
	if n := runtime.GOMAXPROCS(0); n != 5 {
		t.Errorf("%d cores; want the environment's 5", n)
	}
	_ = os.Unsetenv("GOMAXPROCS")
	useCores(0)
	if n := runtime.GOMAXPROCS(0); n != 5 {
		t.Errorf("%d cores; want as many as before", n)
	}
	useCores(3)
	if n := runtime.GOMAXPROCS(0); n != 3 {
		t.Errorf("%d cores; want 3", n)
	}
}

func TestSystemdIsNotified(t *testing.T) {
	path := filepath.Join(socketdir.New(t), "n")
	t.Setenv("NOTIFY_SOCKET", path)
	if notifyReady(t.Context()) == nil {
		t.Error("no error without a socket")
	}
	systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	if err := notifyReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	message := make([]byte, 64)
	if n, err := systemd.Read(message); err != nil || string(message[:n]) != "READY=1" {
		t.Errorf("got %q, %v", message[:n], err)
	}
}
