package netns

import (
	"io"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
)

const isolatedKey = "STARLING_E2E_ISOLATED"

// Isolated reports whether Delegate has started this process.
func Isolated() bool { return os.Getenv(isolatedKey) != "" }

// Delegate runs a test in parallel with others, in a new process with its own network namespace. The test can therefore use fixed
// addresses and ports. TestMain runs again in that process, and must set up the loopback interface. Delegate returns true when the
// process has exited, and false inside of it. A test begins with:
//
//	if netns.Delegate(t) {
//		return
//	}
func Delegate(t *testing.T) bool {
	t.Helper()
	if Isolated() {
		return false
	}
	t.Parallel()
	pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
	c := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.v", "-test.run="+pattern)
	c.Env = append(os.Environ(), isolatedKey+"=1")
	c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	var out strings.Builder
	c.Stdout = io.MultiWriter(&out, t.Output())
	c.Stderr = c.Stdout
	runtime.LockOSThread() // the process gets Pdeathsig when this thread ends
	defer runtime.UnlockOSThread()
	if err := c.Run(); err != nil {
		t.Errorf("the process of the test: %v", err)
	} else if !strings.Contains(out.String(), "--- PASS: "+t.Name()+" ") {
		t.Error("the process of the test did not run it")
	}
	return true
}
