package cli

import (
	"fmt"
	"io/fs"
	"path"
	"runtime"
	"strings"
)

// processFiles are the files in /proc/PID that show the state and the limits of a process. The command line and the environment can contain
// secrets.
var processFiles = []string{"status", "limits", "cgroup", "wchan", "schedstat", "oom_score"}

// groupFiles are the files of a control group, for both versions.
var groupFiles = []string{
	"cpu.max", "cpu.stat", "cpu.pressure", "memory.max", "memory.high", "memory.current", "memory.peak", "memory.events", "memory.pressure", "pids.max", "pids.current",
	"cpu/cpu.cfs_quota_us", "cpu/cpu.stat", "memory/memory.limit_in_bytes", "memory/memory.usage_in_bytes", "pids/pids.max",
}

// describeSystem describes a process, its limits and the machine, as far as they can be read. pid 0 stands for this process. root is the root of
// the file system.
func describeSystem(root fs.FS, pid int) []byte {
	var b strings.Builder
	show := func(name string) string {
		text, err := fs.ReadFile(root, name)
		if err == nil {
			fmt.Fprintf(&b, "== /%s\n%s\n\n", name, strings.TrimSpace(string(text)))
		}
		return string(text)
	}
	fmt.Fprintf(&b, "%s/%s, %d processors\n\n", runtime.GOOS, runtime.GOARCH, runtime.NumCPU())
	for _, name := range []string{"version", "uptime", "loadavg", "meminfo", "pressure/cpu", "pressure/memory", "sys/fs/file-nr"} {
		show("proc/" + name)
	}
	process, groups := "proc/self", ""
	if pid != 0 {
		process = fmt.Sprintf("proc/%d", pid)
	}
	for _, name := range processFiles {
		if text := show(path.Join(process, name)); name == "cgroup" {
			groups = text
		}
	}
	if open, err := fs.ReadDir(root, process+"/fd"); err == nil {
		fmt.Fprintf(&b, "== open file descriptors\n%d\n\n", len(open))
	}
	own := "" // of version 2; a container often sees it as the root
	for line := range strings.Lines(groups) {
		if rest, ok := strings.CutPrefix(strings.TrimSpace(line), "0::"); ok {
			own = strings.Trim(path.Clean("/"+rest), "/")
		}
	}
	for _, name := range groupFiles {
		if show(path.Join("sys/fs/cgroup", own, name)) == "" && own != "" {
			show(path.Join("sys/fs/cgroup", name))
		}
	}
	return []byte(b.String())
}
