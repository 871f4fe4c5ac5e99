package forward

import (
	"syscall"
	"unsafe"
)

// readNow reads from a socket that does not block. Like package sock, it does not wake the monitor thread of the Go runtime.
func readNow(fd uintptr, one *[1]byte) error {
	_, _, errno := syscall.RawSyscall(syscall.SYS_READ, fd, uintptr(unsafe.Pointer(one)), 1) //nolint:gosec // G103: as package syscall does it
	return errno
}
