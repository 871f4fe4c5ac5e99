// Package rawsession transports the messages of RpcService.Session without gRPC. The connection begins as HTTP/1.1 and is
// upgraded (RFC 9110, section 7.8). After that, each message is preceded by its length, in both directions. The package does not
// open or accept connections, and it does not know what the messages mean.
//
// The Go package uses it because it needs less CPU time than gRPC, which passes each message through three goroutines on each side.
// For a sidecar that does nothing but call other nodes, this was a fifth of its CPU time.
package rawsession

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"runtime"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/starlingmesh/starling/internal/codec"
)

const (
	lengthSize = 4        // bytes of the length, in big-endian order
	bufferMin  = 4 << 10  // initial size of the buffer for reading
	bufferMax  = 64 << 10 // buffers that have become larger are not kept
	batchesMax = 16       // writes for other calls before a call of Flush returns
)

// ErrBadMessage is returned for a message that cannot be encoded or decoded, or that is too large.
var ErrBadMessage = errors.New("invalid session message")

// Conn is one end of the connection.
type Conn struct {
	net.Conn
	messageMax int

	// SendTimeout is the maximum duration of a write. 0 means no limit.
	SendTimeout time.Duration
	// WaitMax, if not 0, is how long Send and Flush wait for the other side to read. A goroutine then continues the write. It also
	// writes everything above 64 KiB.
	WaitMax time.Duration
	// Large, if not nil, is called when a message of more than 64 KiB begins to arrive. It may wait. The function that it
	// returns is called after the message was received.
	Large func(size int) (done func())
	// Unmarshal decodes a message. It may change the bytes but must not keep them. The default is codec.Unmarshal.
	Unmarshal func([]byte, proto.Message) error

	buf    []byte // received bytes
	unread []byte // the part of buf that was not decoded yet

	mu      sync.Mutex // guards the rest
	out     []byte     // encoded messages that were not written yet
	spare   []byte     // an empty buffer that replaces out
	writing bool       // a call of Flush, or its goroutine, is writing
}

// New returns a Conn for a connection that was already upgraded. A message to receive can have up to messageMax bytes.
func New(c net.Conn, messageMax int) *Conn {
	return &Conn{Conn: c, messageMax: messageMax, Unmarshal: codec.Unmarshal}
}

// Send writes a message. Several goroutines can call it at the same time. If another call is writing, that call also writes
// this message, and Send returns immediately. After an error the connection is closed, because the other side may have received a part of a
// message. So Recv returns an error as well.
func (c *Conn) Send(m proto.Message) error {
	if err := c.Queue(m); err != nil {
		return err
	}
	return c.Flush(false)
}

// Queue encodes a message, which the next call of Flush or Send writes.
func (c *Conn) Queue(m proto.Message) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	begin := len(c.out)
	out, err := codec.MarshalAppend(append(c.out, make([]byte, lengthSize)...), m)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBadMessage, err)
	}
	binary.BigEndian.PutUint32(out[begin:], uint32(len(out)-begin-lengthSize))
	c.out = out
	return nil
}

// Flush writes the queued messages. If another call is writing, that call writes them, and Flush returns immediately. If gather is true,
// Flush first lets the goroutines run that are ready, so that one write also has the messages that they queue.
func (c *Conn) Flush(gather bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.writing {
		return nil
	}
	c.writing = true
	if gather {
		c.mu.Unlock()
		runtime.Gosched()
		c.mu.Lock()
	}
	err := c.writeBatches(batchesMax, c.WaitMax)
	if err == nil && len(c.out) > 0 { // others send all the time, or the other side is slow, and this call must not wait for them
		go func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			_ = c.writeBatches(math.MaxInt, 0) // Recv returns an error as well
			c.writing = false
		}()
		return nil
	}
	c.writing = false
	return err
}

// writeBatches writes until nothing is queued, but at most n times. If waitMax is not 0, it leaves what would take longer in out. The
// caller holds mu.
func (c *Conn) writeBatches(n int, waitMax time.Duration) error {
	for ; n > 0 && len(c.out) > 0 && (waitMax == 0 || len(c.out) <= bufferMax); n-- {
		rest, err := c.writeOut(cmp.Or(waitMax, c.SendTimeout))
		if waitMax > 0 && errors.Is(err, os.ErrDeadlineExceeded) {
			c.out = slices.Concat(rest, c.out)
			return nil
		}
		if err != nil {
			_ = c.Close() // the error of the write is the cause
			return err
		}
	}
	return nil
}

// writeOut writes what is in out, and returns what was not written. It releases mu during the write.
func (c *Conn) writeOut(timeout time.Duration) (rest []byte, err error) {
	batch := c.out
	c.out, c.spare = c.spare, nil
	c.mu.Unlock()
	defer c.mu.Lock()
	if timeout > 0 { // this fails only if the connection is closed, and then Write fails as well
		_ = c.SetWriteDeadline(time.Now().Add(timeout))
	} else if c.WaitMax > 0 {
		_ = c.SetWriteDeadline(time.Time{})
	}
	n, err := c.Write(batch)
	if cap(batch) <= bufferMax {
		c.spare = batch[:0]
	}
	return batch[n:], err
}

// Recv waits for a message and decodes it into m. Only one goroutine can call it at a time. The error is io.EOF if the other side
// closed the connection after a complete message.
func (c *Conn) Recv(m proto.Message) error {
	length, err := c.next(lengthSize)
	if err != nil {
		return err
	}
	size := binary.BigEndian.Uint32(length)
	if uint64(size) > uint64(c.messageMax) {
		return fmt.Errorf("%w: it has %d bytes; the maximum is %d", ErrBadMessage, size, c.messageMax)
	}
	if c.Large != nil && size > bufferMax {
		defer c.Large(int(size))()
	}
	encoded, err := c.next(int(size))
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return err
	}
	err = c.Unmarshal(encoded, m)
	if len(c.unread) == 0 && len(c.buf) > bufferMax {
		c.buf, c.unread = nil, nil
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBadMessage, err)
	}
	return nil
}

// next waits for n bytes and returns them. They are valid until the next call. The buffer grows with the bytes that arrive, not
// with the length that the other side announced.
func (c *Conn) next(n int) ([]byte, error) {
	for len(c.unread) < n {
		if full := len(c.unread); full == len(c.buf) {
			c.buf = make([]byte, max(min(2*full, n), bufferMin))
		}
		kept := copy(c.buf, c.unread)
		got, err := c.Read(c.buf[kept:])
		c.unread = c.buf[:kept+got]
		if got == 0 && err != nil {
			if kept > 0 && errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return nil, err
		}
	}
	bytes := c.unread[:n]
	c.unread = c.unread[n:]
	return bytes, nil
}
