package clustertest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
)

// Limits are memory limits for the sidecars of a test. If the test can create cgroups, the kernel kills a sidecar that needs more
// memory, as in a container. Otherwise, GOMEMLIMIT sets a soft limit, and Check compares the maximum memory usage with the limit.
type Limits struct {
	t     *testing.T
	bytes int
	group map[string]string // cgroup directories by node name; empty without cgroups
}

// Limit gives each sidecar that is started with o its own memory limit.
func Limit(t *testing.T, o *localcluster.Options, bytes int) *Limits {
	t.Helper()
	l := &Limits{t: t, bytes: bytes, group: map[string]string{}}
	o.Wrap = func(name string) []string {
		dir, err := l.newGroup(name)
		if err != nil {
			t.Logf("cannot create a cgroup for %s, so only GOMEMLIMIT is set: %v", name, err)
			return []string{"env", "GOMEMLIMIT=" + strconv.Itoa(bytes)}
		}
		return []string{"sh", "-c", "echo $$ > " + dir + "/cgroup.procs && exec \"$@\"", "sh"}
	}
	return l
}

func (l *Limits) newGroup(name string) (string, error) {
	root, file := "/sys/fs/cgroup/memory", "memory.limit_in_bytes"
	if _, err := os.Stat(root); err != nil {
		root, file = "/sys/fs/cgroup", "memory.max"
	}
	dir := filepath.Join(root, fmt.Sprintf("starling-test-%d-%s", os.Getpid(), name))
	if err := os.Mkdir(dir, 0o750); err != nil && !errors.Is(err, os.ErrExist) {
		return "", err
	}
	l.t.Cleanup(func() { _ = syscall.Rmdir(dir) }) // runs after the cluster has ended, so the cgroup is empty
	if err := os.WriteFile(filepath.Join(dir, file), []byte(strconv.Itoa(l.bytes)), 0o600); err != nil {
		return "", err
	}
	l.group[name] = dir
	return dir, nil
}

// Check reports each sidecar that the kernel killed because of its memory usage, or that used more than its limit.
func (l *Limits) Check(nodes []*localcluster.Node) {
	l.t.Helper()
	for _, b := range nodes {
		dir := l.group[b.Name]
		if dir == "" {
			if peak := b.PeakMemory(); peak > l.bytes {
				l.t.Errorf("%s used %d MiB; its limit is %d MiB", b.Name, peak>>20, l.bytes>>20)
			}
			continue
		}
		for _, file := range []string{"memory.oom_control", "memory.events"} {
			text, _ := os.ReadFile(filepath.Join(dir, file)) // only one of the files exists
			for line := range strings.Lines(string(text)) {
				if n, ok := strings.CutPrefix(line, "oom_kill "); ok && strings.TrimSpace(n) != "0" {
					l.t.Errorf("the kernel killed %s: it needed more than its %d MiB of memory", b.Name, l.bytes>>20)
				}
			}
		}
	}
}
