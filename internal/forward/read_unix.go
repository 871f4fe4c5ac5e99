//go:build unix && !linux

package forward

import "syscall"

// readNow reads from a socket that does not block.
func readNow(fd uintptr, one *[1]byte) error {
	_, err := syscall.Read(int(fd), one[:])
	return err
}
