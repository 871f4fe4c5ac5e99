package compat

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/poll"
)

// patience is a limit that only a hang or a break reaches.
const patience = time.Minute

// A version is a source tree and what was built from it.
type version struct {
	release // empty for the working tree

	tree   string
	binary string
}

var (
	old, current version // set by TestMain
	cache        string  // keeps the release and the dependencies of the client libraries between runs
	scratch      string  // removed after the run
)

func TestMain(m *testing.M) {
	flag.Parse()
	code := 1
	if err := prepare(); err != nil {
		fmt.Fprintln(os.Stderr, "compat:", err)
	} else {
		code = m.Run()
	}
	os.RemoveAll(scratch)
	os.Exit(code)
}

func prepare() (err error) {
	if !*buildsRelease {
		return nil
	}
	if current.tree, err = filepath.Abs("../.."); err != nil {
		return err
	}
	if old.release, err = lastRelease(current.tree); err != nil {
		return err
	}
	if err := checkHistory(current.tree, old.commit); err != nil {
		return err
	}
	if cache, err = os.UserCacheDir(); err != nil {
		return err
	}
	cache = filepath.Join(cache, "starling-compat")
	if scratch, err = os.MkdirTemp("", "compat"); err != nil {
		return err
	}
	old.tree, err = cached(old.commit, `git -C "$1" archive -o "$PWD/source.tar" "$2" && tar -xf source.tar && rm source.tar &&
		go build -buildvcs=false -trimpath -o bin/starling ./cmd/starling`, current.tree, old.commit)
	if err != nil {
		return err
	}
	old.binary, current.binary = filepath.Join(old.tree, "bin/starling"), filepath.Join(scratch, "starling")
	// Unlike go build, go run keeps the linked program in the build cache.
	return shell(current.tree, `go run -buildvcs=false -trimpath -exec cp ./cmd/starling "$1"`, current.binary)
}

func checkHistory(tree, commit string) error {
	if err := shell(tree, `git cat-file -e "$1^{commit}"`, commit); err != nil {
		return fmt.Errorf("the git history lacks the release %s; in a shallow clone, run `git fetch --unshallow`: %w", commit, err)
	}
	return nil
}

// cached returns a directory of the cache that script has filled. The script runs once, also if several checks run at a time.
func cached(name, script string, args ...string) (string, error) {
	dir := filepath.Join(cache, name)
	if err := os.MkdirAll(cache, 0o700); err != nil {
		return "", err
	}
	lock, err := os.Create(dir + ".lock")
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", err
	}
	done := filepath.Join(dir, ".complete")
	if _, err := os.Stat(done); err == nil {
		return dir, nil
	}
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)); err != nil {
		return "", err
	}
	if err := shell(dir, script, args...); err != nil {
		return "", err
	}
	return dir, os.WriteFile(done, nil, 0o600)
}

// cachedFor is cached for a directory that depends on the content of one file, which the script gets as $1.
func cachedFor(file, script string) (string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	return cached(fmt.Sprintf("%s-%.6x", filepath.Base(file), sha256.Sum256(text)), script, file)
}

func shell(dir, script string, args ...string) error {
	c := exec.Command("sh", append([]string{"-ec", script, "sh"}, args...)...)
	c.Dir = dir
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", script, err, out)
	}
	return nil
}

// must ends the test if the call whose results it receives has failed: must(os.Getwd())(t).
func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		check(t, err)
		return value
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (v version) read(t *testing.T, name string) string {
	t.Helper()
	return string(must(os.ReadFile(filepath.Join(v.tree, name)))(t))
}

// write creates a file with its directory, and returns its path.
func write(t *testing.T, dir, name, text string) string {
	t.Helper()
	file := filepath.Join(dir, name)
	check(t, os.MkdirAll(filepath.Dir(file), 0o700))
	check(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

// An outcome is what a command did. The code is -1 if it did not start or was killed.
type outcome struct {
	command        string
	code           int
	stdout, stderr string
}

// text returns the standard output of a command that had to succeed.
func (o outcome) text() (string, error) {
	if o.code != 0 {
		return "", fmt.Errorf("%s: exit code %d: %s%s", o.command, o.code, o.stderr, o.stdout)
	}
	return strings.TrimSpace(o.stdout), nil
}

// run runs a command with additional environment variables.
func run(env []string, name string, args ...string) outcome {
	ctx, cancel := context.WithTimeout(context.Background(), 2*patience)
	defer cancel()
	var stdout, stderr bytes.Buffer
	c := exec.CommandContext(ctx, name, args...)
	c.Env, c.Stdout, c.Stderr = append(os.Environ(), env...), &stdout, &stderr
	if err := c.Run(); err != nil && c.ProcessState == nil {
		stderr.WriteString(err.Error())
	}
	return outcome{strings.Join(c.Args, " "), c.ProcessState.ExitCode(), stdout.String(), stderr.String()}
}

// keyFile is written by the release. Every sidecar of these tests reads it.
var keyFile = sync.OnceValues(func() (string, error) {
	return filepath.Join(scratch, "key"), shell(scratch, `umask 077; "$1" keygen >key`, old.binary)
})

// eventually waits until a condition holds that depends on state which spreads.
func eventually(t *testing.T, condition func() error) {
	t.Helper()
	within(t, patience, condition)
}

func within(t *testing.T, wait time.Duration, condition func() error) {
	t.Helper()
	check(t, poll.Within(wait, 100*time.Millisecond, condition))
}

func TestAHistoryWithoutTheReleaseIsReported(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("there is no git")
	}
	dir := t.TempDir()
	check(t, shell(dir, "git init -q"))
	if err := checkHistory(dir, "0123abcd"); err == nil || !strings.Contains(err.Error(), "git fetch --unshallow") {
		t.Errorf("got %v, want the advice to fetch the history", err)
	}
}
