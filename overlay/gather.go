package overlay

import (
	"errors"
	"os"
	"time"

	"github.com/starlingmesh/starling/internal/base/blocks"
	"github.com/starlingmesh/starling/overlay/internal/link"
)

// Package tls needs one system call for each record of 16 KiB. For large messages, the connection below it writes and reads several
// records at once.

// Write writes the records of p with one system call.
func (c *tlsConn) Write(p []byte) (int, error) {
	if len(p) <= link.Record {
		return c.Conn.Write(p) //nolint:wrapcheck // the caller adds the context
	}
	c.tcp.gather()
	n, err := c.Conn.Write(p)
	return n, errors.Join(err, c.tcp.flush())
}

// gather makes Write collect its bytes until flush is called.
func (c *tcpConn) gather() {
	c.writing.Lock()
	defer c.writing.Unlock()
	c.gathered = blocks.Get()
}

// flush writes the collected bytes. If the network is slow, each record has the time that a write of one record has.
func (c *tcpConn) flush() error {
	c.writing.Lock()
	defer c.writing.Unlock()
	rest := c.gathered
	defer blocks.Put(rest)
	c.gathered = nil
	_ = c.SetWriteDeadline(time.Now().Add(c.stall / 100))
	n, err := c.write(rest)
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	for rest = rest[n:]; len(rest) > 0; rest = rest[n:] {
		_ = c.SetWriteDeadline(time.Now().Add(c.stall))
		n, err = c.writeRecord(rest[:min(len(rest), link.Record)])
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *tcpConn) Write(p []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	if c.gathered != nil {
		c.gathered = append(c.gathered, p...)
		return len(p), nil
	}
	return c.writeRecord(p)
}

// writeRecord writes until the deadline, and beyond it while the network transports data. The kernel takes more data
// only after it has sent half of Limits.NotSent, which can take seconds if many connections share a slow link.
func (c *tcpConn) writeRecord(p []byte) (written int, _ error) {
	for {
		n, err := c.write(p[written:])
		written += n
		if !errors.Is(err, os.ErrDeadlineExceeded) || !c.trusted || !hasSentWithin(c.Conn, c.stall*9/10) {
			return written, err
		}
		_ = c.SetWriteDeadline(time.Now().Add(c.stall))
	}
}

func (c *tcpConn) write(p []byte) (int, error) {
	if !c.trusted {
		c.turn.end()
	}
	c.timeout.beforeWrite()
	n, err := c.sock.Write(p)
	c.out.Add(uint64(n))
	return n, err //nolint:wrapcheck // the caller adds the context
}

// Read reads more than p can take if the last read has filled a large buffer, because more bytes are then likely to wait.
func (c *tcpConn) Read(p []byte) (int, error) {
	if len(c.head) == 0 && c.filled && c.trusted {
		c.block = blocks.Get()
		n, err := c.read(c.block[:blocks.Size])
		if c.head = c.block[:n]; n == 0 {
			c.head, c.block = nil, nil
			return 0, err
		}
	}
	if len(c.head) == 0 {
		return c.read(p)
	}
	n := copy(p, c.head)
	if c.head = c.head[n:]; len(c.head) == 0 {
		blocks.Put(c.block)
		c.head, c.block = nil, nil
	}
	return n, nil
}
