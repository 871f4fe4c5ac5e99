package local

import (
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/starlingmesh/starling/internal/testing/socketdir"
)

func TestANewSocketIsPrivateBeforeItGetsItsMode(t *testing.T) {
	path := filepath.Join(socketdir.New(t), "new")
	ln, err := (&net.ListenConfig{Control: keepPrivate}).Listen(t.Context(), "unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ln.Close() }()
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("got %v and %v, want the mode 600", info, err)
	}
}
