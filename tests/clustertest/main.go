// Package clustertest gives tests a cluster of real processes, and functions to observe it. It waits for events and
// logs how long they took. It never sleeps.
//
// This package is not public API, and can change in any release.
package clustertest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/internal/testing/race"
)

// binary is the path of the starling program that Main has built.
var binary string

// Main builds the program once for all tests of a package, runs the tests, and removes the program. With -race, the
// program is built with -race.
func Main(m *testing.M) {
	code, err := build(m.Run)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func build(then func() int) (code int, err error) {
	dir, err := os.MkdirTemp("", "clustertest-")
	if err != nil {
		return 0, fmt.Errorf("make a directory for the program: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := os.Chmod(dir, 0o755); err != nil { //nolint:gosec // a test runs the program as another user
		return 0, fmt.Errorf("open the program's directory: %w", err)
	}
	binary = filepath.Join(dir, "starling")
	args := []string{"run", "-buildvcs=false", "-exec", "cp"} // unlike go build, go run keeps the linked program in the build cache
	if race.Enabled {
		args = append(append(args, "-race"), strings.Fields(os.Getenv("RACE_FLAGS"))...) // as in `make race`, so that both share compiled packages
	}
	where, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/starlingmesh/starling").Output() //nolint:noctx // go test has a timeout
	if err != nil {
		return 0, fmt.Errorf("look for the module: %w", err)
	}
	c := exec.Command("go", append(args, "./cmd/starling", binary)...) //nolint:noctx,gosec // as above; the developer sets the flags
	c.Dir = strings.TrimSpace(string(where))                           // the directory of go.mod, because the tests can belong to another module
	out, err := c.CombinedOutput()
	if err != nil {
		return 0, fmt.Errorf("build starling: %w\n%s", err, out)
	}
	if err := os.Unsetenv("GOGC"); err != nil { // the Makefile sets it for tests, but sidecars must run as they do for users
		return 0, fmt.Errorf("unset GOGC: %w", err)
	}
	return then(), nil
}

// Binary returns the path of the program. Other users can run it.
func Binary() string { return binary }
