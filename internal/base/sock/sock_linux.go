//go:build linux && !race

package sock

import (
	"io"
	"net"
	"os"
	"syscall"
	"time"
	"unsafe"
)

// Conn is a stream socket. One goroutine can read and one can write at the same time. Any goroutine can close it or set
// the deadline for reads.
type Conn struct {
	net.Conn
	raw syscall.RawConn
	in  transfer
	out transfer

	writeBy time.Time // the deadline for writes; it is set only when a write has to wait
}

// transfer is the state of a read or a write. The function step is created once, so that a transfer allocates no
// memory.
type transfer struct {
	step  func(fd uintptr) bool
	rest  []byte
	done  int
	errno syscall.Errno
	waits bool
}

// New returns a faster connection for a TCP or unix socket. It returns other connections unchanged. Only the writer can
// set the deadline for writes.
func New(c net.Conn) net.Conn {
	sys, ok := c.(syscall.Conn)
	if !ok {
		return c
	}
	raw, err := sys.SyscallConn()
	if err != nil {
		return c
	}
	s := &Conn{Conn: c, raw: raw}
	s.in.step, s.out.step = s.readSome, s.writeSome
	return s
}

// Read returns the available bytes. If there are none, it waits.
func (c *Conn) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	t := &c.in
	t.rest, t.done, t.errno = p, 0, 0
	err := c.raw.Read(t.step)
	t.rest = nil
	switch {
	case err != nil:
		return 0, err //nolint:wrapcheck // readers must return errors unwrapped
	case t.errno != 0:
		return 0, os.NewSyscallError("read", t.errno)
	case t.done == 0:
		return 0, io.EOF
	}
	return t.done, nil
}

// readSome reads once. It returns false if there was nothing to read.
func (c *Conn) readSome(fd uintptr) bool {
	t := &c.in
	n, errno := transferNow(syscall.SYS_READ, fd, t.rest)
	if errno == syscall.EAGAIN {
		return false
	}
	t.done, t.errno = n, errno
	return true
}

// Write writes all bytes, or returns an error and how many were written.
func (c *Conn) Write(p []byte) (int, error) {
	t := &c.out
	t.rest, t.done, t.errno = p, 0, 0
	err := c.raw.Write(t.step)
	t.rest = nil
	if t.waits {
		t.waits = false
		_ = c.Conn.SetWriteDeadline(time.Time{})
	}
	if err == nil && t.errno != 0 {
		err = os.NewSyscallError("write", t.errno)
	}
	return t.done, err //nolint:wrapcheck // the caller adds the context
}

// writeSome writes as much as the kernel takes. It returns false if more must be written later.
func (c *Conn) writeSome(fd uintptr) bool {
	t := &c.out
	for len(t.rest) > 0 {
		n, errno := transferNow(syscall.SYS_WRITE, fd, t.rest)
		if errno == syscall.EAGAIN {
			if !t.waits {
				t.waits = true
				_ = c.Conn.SetWriteDeadline(c.writeBy)
			}
			return false
		}
		if errno != 0 {
			t.errno = errno
			return true
		}
		t.rest = t.rest[n:]
		t.done += n
	}
	return true
}

// SetWriteDeadline sets the deadline for writes that have to wait. It needs no timer until a write waits.
func (c *Conn) SetWriteDeadline(at time.Time) error {
	c.writeBy = at
	return nil
}

// SetDeadline sets both deadlines.
func (c *Conn) SetDeadline(at time.Time) error {
	c.writeBy = at
	return c.SetReadDeadline(at)
}

// transferNow reads or writes without waiting, and without informing the scheduler of the Go runtime.
func transferNow(call, fd uintptr, p []byte) (int, syscall.Errno) {
	for {
		n, _, errno := syscall.RawSyscall(call, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p))) //nolint:gosec // G103: as package syscall does it; p lives until the call returns
		if errno != syscall.EINTR {
			return int(n), errno
		}
	}
}
