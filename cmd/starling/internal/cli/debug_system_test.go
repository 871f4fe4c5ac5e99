package cli

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestTheLimitsOfAProcessAreFound(t *testing.T) {
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	for name, root := range map[string]fstest.MapFS{
		"a service":            {"proc/7/cgroup": file("0::/system.slice/starling.service\n"), "sys/fs/cgroup/system.slice/starling.service/memory.max": file("1000")},
		"a container":          {"proc/7/cgroup": file("0::/\n"), "sys/fs/cgroup/memory.max": file("1000")},
		"a path on the host":   {"proc/7/cgroup": file("0::/kubepods/pod1\n"), "sys/fs/cgroup/memory.max": file("1000")},
		"version 1 of cgroups": {"proc/7/cgroup": file("4:memory:/pod1\n"), "sys/fs/cgroup/memory/memory.limit_in_bytes": file("1000")},
	} {
		root["proc/7/limits"], root["proc/7/environ"], root["proc/7/cmdline"] = file("Max open files 64"), file("KEY=secret"), file("run --password secret")
		if got := string(describeSystem(root, 7)); !strings.Contains(got, "\n1000\n") || !strings.Contains(got, "Max open files 64") || strings.Contains(got, "secret") {
			t.Errorf("%s:\n%s", name, got)
		}
	}
}
