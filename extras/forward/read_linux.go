package forward

import (
	"syscall"
	"unsafe"
)

// wouldBlock reads from a socket, and reports whether it had neither data nor an error. Like package sock, it does not wake the monitor
// thread of the Go runtime.
func wouldBlock(fd uintptr) bool {
	var one byte
	_, _, errno := syscall.RawSyscall(syscall.SYS_READ, fd, uintptr(unsafe.Pointer(&one)), 1) //nolint:gosec // G103: as package syscall does it
	return errno == syscall.EAGAIN
}
