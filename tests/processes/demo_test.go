package processes

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/internal/testing/socketdir"
	"github.com/starlingmesh/starling/tests/clustertest"
)

func TestMain(m *testing.M) { clustertest.Main(m) }

// tempDir creates a directory with a path that is short enough for sockets. All users can write to it.
func tempDir(t *testing.T) string {
	t.Helper()
	dir := socketdir.New(t)
	if err := os.Chmod(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	return dir
}

// wantNothingLeft reports an error if there are files in the directory of the demo, or processes with the directory in their
// command line.
func wantNothingLeft(t *testing.T, tmp string) {
	t.Helper()
	if left, err := filepath.Glob(filepath.Join(tmp, "*")); err != nil || len(left) > 0 {
		t.Errorf("files were left: %v %v", left, err)
	}
	lines, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range lines {
		if text, err := os.ReadFile(l); err == nil && bytes.Contains(text, []byte(tmp)) {
			t.Errorf("a process was left: %s %s", l, bytes.ReplaceAll(text, []byte{0}, []byte{' '}))
		}
	}
}

func wantStory(t *testing.T, said string, err error, showsAll bool) {
	t.Helper()
	if err != nil {
		t.Errorf("%v", err)
	}
	for _, part := range []string{
		"node-4 was killed (SIGKILL) and node-5 is paused (SIGSTOP)", "done: each call returned one result for each node",
	} {
		if !strings.Contains(said, part) {
			t.Errorf("the output does not contain %q", part)
		}
	}
	for _, extra := range []string{"http_500: shop.conf", "will repeat them", "node-2 is back and received the purge"} {
		if strings.Contains(said, extra) != showsAll {
			t.Errorf("the output must contain %q exactly with --all, which is %t", extra, showsAll)
		}
	}
	if !strings.Contains(said, "need a confirmation") || strings.Count(said, " delivered ") != 4 {
		t.Error("the output shows no abcast that four nodes confirm")
	}
	if n := strings.Count(said, "5 of 5 replied; executed: 5 yes, 0 no, 0 maybe"); n != 2 {
		t.Errorf("the output reports %d times that five of five nodes replied, want 2", n)
	}
	if t.Failed() {
		t.Log(said)
	}
}

// The test runs two demos at the same time, in a directory that does not belong to their user. One of them runs as a user other
// than root, if possible.
func TestTwoDemosAtOnceForAnyUserInAnyDirectory(t *testing.T) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, nobody := range []bool{false, true} {
		if nobody && os.Getuid() != 0 {
			t.Log("the second demo runs as the same user, because only root can change the user")
		}
		tmp := tempDir(t)
		c := exec.CommandContext(t.Context(), clustertest.Binary(), "demo", "--all")
		c.Dir, c.Env = "/", append(os.Environ(), "TMPDIR="+tmp)
		if nobody && os.Getuid() == 0 {
			c.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
			c.Env = []string{"TMPDIR=" + tmp, "PATH=" + os.Getenv("PATH"), "GORACE=" + os.Getenv("GORACE")} // without HOME
		}
		wg.Go(func() {
			began := time.Now()
			out, err := c.CombinedOutput()
			t.Logf("nobody: %t: %v", nobody, time.Since(began).Round(time.Millisecond))
			wantStory(t, string(out), err, true)
			wantNothingLeft(t, tmp)
		})
	}
}

func TestMakeDemoFromAnotherDirectory(t *testing.T) {
	if testing.Short() {
		t.Skip("it links the binary once more; make all runs it")
	}
	if _, err := exec.LookPath("make"); err != nil {
		t.Skip("there is no make")
	}
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	tmp := tempDir(t)
	c := exec.CommandContext(t.Context(), "make", "-s", "-C", root, "demo")
	c.Dir, c.Env = "/", append(os.Environ(), "TMPDIR="+tmp)
	began := time.Now()
	out, err := c.CombinedOutput()
	t.Logf("make demo, building included: %v", time.Since(began).Round(time.Millisecond))
	wantStory(t, string(out), err, false)
	wantNothingLeft(t, tmp)
}

// watchFor is a writer that calls seen when the written text contains word.
type watchFor struct {
	word string
	seen context.CancelFunc

	mu   sync.Mutex
	text bytes.Buffer
}

func (w *watchFor) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.text.Write(p)
	if strings.Contains(w.text.String(), w.word) {
		w.seen()
	}
	return len(p), nil
}

// Ctrl-C comes while one node is killed and another one is paused. This is the most difficult time for the cleanup.
func TestAnInterruptedDemoLeavesNothing(t *testing.T) {
	quick.SkipHeavy(t)
	tmp := tempDir(t)
	c := exec.CommandContext(t.Context(), clustertest.Binary(), "demo")
	paused, seen := context.WithCancel(t.Context())
	out := &watchFor{word: "is paused", seen: seen}
	c.Stdout, c.Stderr, c.Env = out, out, append(os.Environ(), "TMPDIR="+tmp)
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	<-paused.Done()
	began := time.Now()
	if err := c.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	err := c.Wait()
	t.Logf("ended %v after Ctrl-C: %v", time.Since(began).Round(time.Millisecond), err)
	if code := c.ProcessState.ExitCode(); code != 130 { // the exit code of shells after SIGINT: 128 + 2
		t.Errorf("exit code %d:\n%s", code, out.text.String())
	}
	wantNothingLeft(t, tmp)
}
