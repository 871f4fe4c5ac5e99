package local

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/rpc/api"
)

const (
	// smallMessage is the size up to which a message can arrive without a limit of memory, in bytes.
	smallMessage = 4 << 10
	// arrivalCost is how many times its size a message needs while it is received: the text in a buffer that grows, and the payload.
	arrivalCost = 3
	// prefixSize is the size of the prefix of messages in gRPC and in streams of the Connect protocol: flags, and the size of the message.
	prefixSize = 5
)

// past is a deadline that ends a read immediately.
var past = time.Unix(1, 0)

// messageLimit returns the maximum size of a message with a payload of messageMax bytes. Base64 adds a third. A payload that is a little
// too large is accepted here, and then gets an error that names its size.
func messageLimit(messageMax int) int { return 2*messageMax + 1<<20 }

// body is the body of a request. It is received within limits of time, size and memory. Only one goroutine may read.
type body struct {
	io.ReadCloser
	srv  *Server
	ctx  context.Context
	conn *http.ResponseController
	http bool // HTTP/1.1: the client reads no response before it has sent its request

	prefixed bool   // each message has a prefix
	prefix   []byte // of the next message, as far as it has arrived
	size     int    // of the present message; -1 if it is not known
	got      int    // bytes of the present message
	arrival  *memory.Arrival
	first    bool  // the first message has been received
	err      error // why the request was rejected
}

type bodyKey struct{}

func newBody(s *Server, w http.ResponseWriter, r *http.Request) *body {
	b := &body{
		ReadCloser: r.Body, srv: s, ctx: r.Context(), conn: http.NewResponseController(w), http: r.ProtoMajor == 1, size: int(r.ContentLength),
	}
	if ct := r.Header.Get("Content-Type"); strings.HasPrefix(ct, "application/grpc") || strings.HasPrefix(ct, "application/connect+") {
		b.prefixed, b.size = true, 0
	}
	_ = b.conn.SetReadDeadline(time.Now().Add(s.partTime)) // every connection has deadlines
	if b.http {
		_ = b.conn.SetWriteDeadline(time.Time{}) // removes the deadline of the previous response
	}
	return b
}

// admit waits for memory if the present message is large, and rejects it if it is too large. ServeHTTP calls it before package connect
// takes a buffer for the request from its pool. These buffers can have 8 MiB, and many waiting requests would hold one each.
func (b *body) admit() {
	limit := messageLimit(b.srv.messageMax)
	need := b.size
	if need < 0 && b.got > smallMessage {
		need = limit
	}
	switch {
	case b.err != nil:
	case max(b.size, b.got) > limit:
		_ = b.reject(api.Errorf(api.PayloadTooLarge, "the request has more than %d bytes; a payload can have at most %d (api.message_max)", limit, b.srv.messageMax))
	case need > smallMessage && b.arrival == nil:
		stop := func() { _ = b.conn.SetReadDeadline(past) }
		arrival, err := b.srv.arrivals.Begin(b.ctx, memory.Sender{}, arrivalCost*need, stop)
		if err != nil {
			_ = b.reject(err)
			return
		}
		b.arrival = arrival
		if !b.first {
			_ = b.conn.SetReadDeadline(time.Now().Add(b.srv.partTime)) // the client had to wait
		}
	}
}

// Read waits for memory before it reads the rest of a large message.
func (b *body) Read(p []byte) (int, error) {
	if b.admit(); b.err != nil {
		return 0, b.err
	}
	n, err := b.ReadCloser.Read(p)
	b.count(p[:n])
	if errors.Is(err, io.EOF) || b.prefixed && b.size > 0 && b.got == b.size {
		b.complete()
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = b.reject(api.Errorf(api.BadRequest, "the request did not arrive completely in time"))
	}
	return n, err //nolint:wrapcheck // package connect checks for io.EOF
}

// count finds the beginning and the size of each message.
func (b *body) count(p []byte) {
	if !b.prefixed {
		b.got += len(p)
		return
	}
	for len(p) > 0 {
		if b.got < b.size {
			n := min(len(p), b.size-b.got)
			b.got += n
			p = p[n:]
			continue
		}
		n := min(len(p), prefixSize-len(b.prefix))
		b.prefix = append(b.prefix, p[:n]...)
		p = p[n:]
		if len(b.prefix) == prefixSize {
			b.size, b.got, b.prefix = int(binary.BigEndian.Uint32(b.prefix[1:])), 0, b.prefix[:0]
		}
	}
}

// reject ends the request with an error. A client of HTTP/1.1 usually does not read the response before it has sent everything.
// Therefore a part of the rest is read, for as long as it keeps arriving.
func (b *body) reject(err error) error {
	b.err = toConnect(err)
	rest := io.LimitReader(b.ReadCloser, int64(8*messageLimit(b.srv.messageMax)))
	for began := time.Now(); b.http && time.Since(began) < b.srv.partTime; {
		_ = b.conn.SetReadDeadline(time.Now().Add(time.Second))
		if _, err := io.CopyN(io.Discard, rest, 64<<10); err != nil {
			break
		}
	}
	return b.err
}

// complete is called when a message has arrived. From now on, the time to decode it does not count.
func (b *body) complete() {
	if !b.first {
		b.first = true
		_ = b.conn.SetReadDeadline(time.Time{}) // the server goes on reading, to notice when the client disconnects
	}
	if b.arrival != nil {
		b.arrival.Complete()
	}
}

// received is called when a message has been decoded. An empty one has no bytes that Read could count.
func (b *body) received() {
	b.complete()
	b.finish()
}

// finish releases the memory of a message.
func (b *body) finish() {
	if b.arrival != nil {
		b.arrival.End()
		b.arrival = nil
	}
}
