// Package socketdir gives tests a directory for unix sockets.
//
// The path of a socket has at most 103 bytes on macOS, and TMPDIR alone takes 48 there. The directory of t.TempDir is
// too long, because it also has the name of the test.
package socketdir

import (
	"os"
	"testing"
)

// New returns an empty directory that is removed after the test. It is in /tmp if possible, so that a test has room
// for further directories in it.
func New(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "s") //nolint:usetesting // see the package comment
	if err != nil {
		dir, err = os.MkdirTemp("", "s") //nolint:usetesting // as above
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}
