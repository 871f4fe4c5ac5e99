// Package cgroup reads the control groups of this process, which have the limits of its container or systemd service. It does not interpret
// or change them.
package cgroup

import (
	"io/fs"
	"path"
	"slices"
	"strings"
)

// Read returns the content of a file in the cgroup of this process, and in each cgroup above it, because their limits apply as well. In
// version 2 of cgroups, the file is called v2. In version 1, it is called v1 and belongs to a controller. Missing files are left out. root
// is the root of the file system.
func Read(root fs.FS, v2, controller, v1 string) (texts []string) {
	own, _ := fs.ReadFile(root, "proc/self/cgroup") // it does not exist on other systems than Linux
	for line := range strings.Lines(string(own)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) < 3 {
			continue
		}
		dir, file := "sys/fs/cgroup", v2
		if fields[1] != "" {
			dir, file = path.Join(dir, controller), v1
			if !slices.Contains(strings.Split(fields[1], ","), controller) {
				continue
			}
		}
		// A container often sees its own cgroup as the root, and its path on the host in /proc/self/cgroup. So every directory is tried.
		for group := path.Clean("/" + fields[2]); ; group = path.Dir(group) {
			if text, err := fs.ReadFile(root, path.Join(dir, group, file)); err == nil {
				texts = append(texts, string(text))
			}
			if group == "/" {
				break
			}
		}
	}
	return texts
}
