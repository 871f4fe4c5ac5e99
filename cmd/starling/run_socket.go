package main

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/starlingmesh/starling/node/config"
	"github.com/starlingmesh/starling/rpc/client"
)

// A fallbackSocket replaces the default socket for a user who cannot write to /run. Only `starling run` has one, because
// it passes the path to its application.
type fallbackSocket struct {
	path      string // chosen once, so that a reload finds no change
	temporary string // the directory to remove
}

func (f *fallbackSocket) apply(cfg *config.Config) {
	if cfg.API.Socket != client.DefaultSocket {
		return
	}
	if f.path == "" {
		f.path = f.choose()
	}
	cfg.API.Socket = f.path
	cfg.HasTemporarySocket = f.temporary != ""
}

func (f *fallbackSocket) choose() string {
	if canCreate(client.DefaultSocket) {
		return client.DefaultSocket
	}
	if path := os.Getenv(client.EnvSocket); path != "" {
		return path
	}
	if dir := os.Getenv("XDG_RUNTIME_DIR"); dir != "" {
		return filepath.Join(dir, "starling", "api.sock")
	}
	dir, err := os.MkdirTemp("", "starling-")
	if err != nil {
		return client.DefaultSocket // its error names the key to set
	}
	f.temporary = dir
	return filepath.Join(dir, "api.sock")
}

func (f *fallbackSocket) remove() {
	_ = os.RemoveAll(f.temporary) // it does nothing for an empty path
}

// canCreate reports whether the nearest directory above path that exists is writable.
func canCreate(path string) bool {
	dir := filepath.Dir(path)
	err := unix.Access(dir, unix.W_OK)
	return err == nil || os.IsNotExist(err) && canCreate(dir)
}
