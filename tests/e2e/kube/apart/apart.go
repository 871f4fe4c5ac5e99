// Package apart runs a test binary again in its own namespaces. Processes, mounts and network connections of the inner process
// are not visible outside, and end with it. The outer process downloads and builds what the tests need, and waits for the inner
// process. It runs no tests.
package apart

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
)

const key = "STARLING_APART"

// Inside reports whether this is the inner process.
func Inside() bool { return os.Getenv(key) != "" }

// Again runs this program with its arguments in new namespaces (CLONE_NEW… of clone(2)), and returns its exit code. The new
// process ends with this one. Its TMPDIR is a temporary directory, which Again removes afterwards.
//
// Users other than root get the namespaces as root of a user namespace, if the machine allows it.
func Again(ctx context.Context, spaces uintptr) (code int, err error) {
	dir, err := os.MkdirTemp("", "apart-")
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	c := exec.CommandContext(ctx, "/proc/self/exe", os.Args[1:]...)
	c.Stdin, c.Stdout, c.Stderr = os.Stdin, os.Stdout, os.Stderr
	c.Env = append(os.Environ(), key+"=1", "TMPDIR="+dir)
	c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: spaces, Pdeathsig: syscall.SIGKILL}
	if uid := os.Getuid(); uid != 0 {
		c.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		c.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: uid, Size: 1}}
		c.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}}
	}
	runtime.LockOSThread() // the inner process ends with the thread that started it
	defer runtime.UnlockOSThread()
	var exit *exec.ExitError
	switch err := c.Run(); {
	case errors.As(err, &exit):
		return max(1, exit.ExitCode()), nil
	case err != nil:
		return 0, fmt.Errorf("run the tests in namespaces of their own: %w", err)
	default:
		return 0, nil
	}
}
