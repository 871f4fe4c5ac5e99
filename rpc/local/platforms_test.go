package local

import (
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"connectrpc.com/connect/v2"

	"github.com/starlingmesh/starling/internal/testing/socketdir"
)

func TestASocketThatCannotBeLinkedIsRenamed(t *testing.T) {
	dir := socketdir.New(t)
	temp, s := filepath.Join(dir, "t"), &Socket{Path: filepath.Join(dir, "s"), Mode: 0o640}
	ln, err := net.ListenUnix("unix", &net.UnixAddr{Name: temp, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	noLink := func(string, string) error { return syscall.EPERM }
	if info, err := place(t.Context(), s, temp, noLink); err != nil || info.Mode().Perm() != 0o640 {
		t.Fatalf("%v, %v", info, err)
	}
	if err := os.WriteFile(temp, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	_, err = place(t.Context(), s, temp, noLink)
	wantError(t, err, "is in use by a running process")
}

func TestAccessByUserIsRefusedIfTheKernelDoesNotNamePeers(t *testing.T) {
	one := []uint32{7}
	for name, c := range map[string]struct {
		socket Socket
		self   int
		starts bool
	}{
		"no restriction":               {Socket{Mode: 0o660}, 1, true},
		"a user":                       {Socket{AllowedUIDs: one}, 1, false},
		"a group":                      {Socket{AllowedGIDs: one}, 0, false},
		"rules":                        {Socket{RulesByUser: true}, 0, false},
		"root and one user":            {Socket{AllowedUIDs: one}, 0, true},
		"root and two users":           {Socket{AllowedUIDs: []uint32{7, 8}}, 0, false},
		"root, one user and rules":     {Socket{AllowedUIDs: one, RulesByUser: true}, 0, false},
		"root, one user and a mode":    {Socket{AllowedUIDs: one, Mode: 0o660}, 0, false},
		"root, one user and one group": {Socket{AllowedUIDs: one, AllowedGIDs: one}, 0, false},
	} {
		if err := c.socket.withoutPeers(c.self, slog.New(slog.DiscardHandler)); (err == nil) != c.starts {
			t.Errorf("%s: %v", name, err)
		}
	}
	if runtime.GOOS == "linux" && !kernelNamesPeers() {
		t.Error("the kernel is taken for one that does not name peers")
	}
}

func TestASocketThatIsGivenToItsUserAdmitsNoOther(t *testing.T) {
	s := &Socket{Path: filepath.Join(socketdir.New(t), "s"), AllowedUIDs: []uint32{uint32(os.Getuid())}}
	if os.Getuid() == 0 {
		s.AllowedUIDs[0] = 1000
	}
	if err := s.withoutPeers(0, slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	ln, err := listen(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if stat, _ := ln.self.Sys().(*syscall.Stat_t); ln.self.Mode().Perm() != 0o600 || stat.Uid != s.AllowedUIDs[0] {
		t.Errorf("mode %v, owner %d", ln.self.Mode(), stat.Uid)
	}
}

func traceHeader(parent string, states ...string) *connect.Header {
	header := &connect.Header{}
	header.Set("Traceparent", parent)
	for _, state := range states {
		header.Add("Tracestate", state)
	}
	return header
}

func TestAllTracestateHeadersArePassedOn(t *testing.T) {
	long := "b=" + strings.Repeat("x", 1018)
	for want, headers := range map[string][]string{
		"a=1,b=2,c=3": {"a=1", "b=2,c=3"}, "a=1," + long: {"a=1", long, "c=3"}, "a=1": {"a=1", long + "x"}, "": {long + "too long"},
	} {
		var metadata map[string]string
		addTraceContext(&metadata, traceHeader("00-1", headers...))
		if got := metadata["tracestate"]; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestATraceHeaderThatIsNotUTF8IsOmitted(t *testing.T) {
	for parent, want := range map[string]int{"00-1": 1, "caf\xe9": 0} {
		var metadata map[string]string
		addTraceContext(&metadata, traceHeader(parent, "shop=caf\xe9"))
		if len(metadata) != want {
			t.Errorf("got %q, want %d entries", metadata, want)
		}
	}
}
