package nodes

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// cgroupRoots returns the directories that contain cgroups: one for each controller (version 1), or one for all controllers
// (version 2).
func cgroupRoots() []string {
	if _, err := os.Stat("/sys/fs/cgroup/cgroup.controllers"); err == nil {
		return []string{"/sys/fs/cgroup"}
	}
	roots, err := filepath.Glob("/sys/fs/cgroup/*")
	if err != nil {
		panic(err) // the pattern is constant and valid
	}
	return roots
}

func hasController(name string) bool {
	if all, err := os.ReadFile("/sys/fs/cgroup/cgroup.controllers"); err == nil {
		return strings.Contains(" "+strings.TrimSpace(string(all))+" ", " "+name+" ")
	}
	return unix.Access("/sys/fs/cgroup/"+name+"/cgroup.procs", unix.W_OK) == nil
}

// cgroupKey is the environment variable with the name of the cgroup for all pods of this cluster.
const cgroupKey = "STARLING_CGROUP"

// makeCgroup creates this cgroup and gives it the weight of many processes. Otherwise all pods together would get as much CPU
// time as one process, while the control plane and the daemons of the nodes also run on this machine. undo removes the cgroup.
func makeCgroup() (undo func() error, err error) {
	const many = 20
	name := fmt.Sprintf("starling-e2e-%d", os.Getpid())
	if err := os.Setenv(cgroupKey, name); err != nil {
		return nil, err
	}
	undo = func() error { return removeCgroups(name) }
	roots := cgroupRoots()
	for _, root := range roots {
		if err := os.MkdirAll(filepath.Join(root, name), 0o750); err != nil {
			return nil, errors.Join(fmt.Errorf("make a cgroup for the pods: %w", err), undo())
		}
	}
	weight, file := many*1024, filepath.Join("/sys/fs/cgroup/cpu", name, "cpu.shares")
	if len(roots) == 1 {
		weight, file = many*100, filepath.Join(roots[0], name, "cpu.weight")
		if err := delegate(roots[0], name); err != nil {
			return nil, errors.Join(fmt.Errorf("enable the cgroup controllers for the pods: %w", err), undo())
		}
	}
	if err := os.WriteFile(file, fmt.Append(nil, weight), 0); err != nil {
		return nil, errors.Join(fmt.Errorf("set the weight of the cgroup for the pods: %w", err), undo())
	}
	return undo, nil
}

// delegate passes all controllers of version 2 from the root to the children of the cgroup with this name. A kubelet
// refuses a cgroup that lacks one.
func delegate(root, name string) error {
	if err := vacate(root); err != nil {
		return err
	}
	controllers, err := os.ReadFile(filepath.Join(root, "cgroup.controllers"))
	if err != nil {
		return err
	}
	enable := "+" + strings.Join(strings.Fields(string(controllers)), " +")
	for _, dir := range []string{root, filepath.Join(root, name)} {
		if err := os.WriteFile(filepath.Join(dir, "cgroup.subtree_control"), []byte(enable), 0); err != nil {
			return err
		}
	}
	return nil
}

// vacate moves the processes of a container from its root cgroup into a child, where they stay. In version 2, only the
// root of the machine can both have processes and pass controllers to its children.
func vacate(root string) error {
	if _, err := os.Stat(filepath.Join(root, "cgroup.type")); errors.Is(err, fs.ErrNotExist) {
		return nil // the root of the machine has no type
	}
	child := filepath.Join(root, "init")
	if err := os.MkdirAll(child, 0o750); err != nil {
		return err
	}
	const rounds = 100 // a process can fork before it is moved
	for range rounds {
		processes, err := os.ReadFile(filepath.Join(root, "cgroup.procs"))
		if err != nil || len(processes) == 0 {
			return err
		}
		for pid := range strings.FieldsSeq(string(processes)) {
			err := os.WriteFile(filepath.Join(child, "cgroup.procs"), []byte(pid), 0)
			if err != nil && !errors.Is(err, unix.ESRCH) {
				return err
			}
		}
	}
	return fmt.Errorf("%s has processes that cannot be moved to %s", root, child)
}

// cgroup returns the cgroup for the pods of the node, and creates it.
func (n *Node) cgroup() (string, error) {
	name := filepath.Join("/", os.Getenv(cgroupKey), n.Name)
	for _, root := range cgroupRoots() {
		if err := os.MkdirAll(filepath.Join(root, name), 0o750); err != nil {
			return "", fmt.Errorf("make a cgroup for the pods of a node: %w", err)
		}
	}
	return name, nil
}

// removeCgroups removes a cgroup and its descendants, for each controller. They must be empty.
func removeCgroups(name string) error {
	var all []error
	for _, root := range cgroupRoots() {
		var below []string
		err := filepath.WalkDir(filepath.Join(root, name), func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.IsDir() {
				below = append(below, path)
			}
			return nil
		})
		all = append(all, err)
		for _, path := range slices.Backward(below) { // descendants before their parents
			if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				all = append(all, err)
			}
		}
	}
	return errors.Join(all...)
}
