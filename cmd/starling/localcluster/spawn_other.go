//go:build unix && !linux

package localcluster

import "syscall"

// procAttr returns attributes without a parent-death signal, which only Linux has. Therefore, processes survive if this process
// is killed with SIGKILL.
func procAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
