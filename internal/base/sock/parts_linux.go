//go:build linux && !race

package sock

import (
	"syscall"
	"unsafe"
)

// WriteParts implements the function of this name.
func (c *Conn) WriteParts(parts [][]byte) (int, error) {
	written := 0
	_ = c.raw.Write(func(fd uintptr) bool { // after an error, Write returns it as well
		var vector [PartsMax]syscall.Iovec
		count := min(len(parts), PartsMax)
		for i, p := range parts[:count] {
			vector[i].Base = &p[0]
			vector[i].SetLen(len(p))
		}
		n, _, errno := syscall.RawSyscall(syscall.SYS_WRITEV, fd, uintptr(unsafe.Pointer(&vector)), uintptr(count)) //nolint:gosec // G103: as in transferNow
		if errno == 0 {
			written = int(n)
		}
		return true
	})
	if written == 0 {
		return c.Write(parts[0]) // which waits for room
	}
	return written, nil
}
