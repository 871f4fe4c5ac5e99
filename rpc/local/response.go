package local

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"time"

	"connectrpc.com/connect/v2"

	"github.com/starlingmesh/starling/rpc/api"
)

// fillBuffer is the number of bytes in which the many small writes of a message are collected.
const fillBuffer = 64 << 10

type responseKey struct{}

// response limits how long a client may take to read a part of the response, because its memory is not free before.
type response struct {
	http.ResponseWriter
	conn     *http.ResponseController
	partTime time.Duration
	pending  *api.Encoded // precedes the next write; see bypassCodec
}

func (w *response) Write(p []byte) (int, error) {
	_ = w.conn.SetWriteDeadline(time.Now().Add(w.partTime)) // every connection has deadlines
	if w.pending != nil {
		// It means nothing on a local socket, and a simple client spends more time on headers than on the body.
		delete(w.Header(), "Accept-Encoding")
		buffer := bufio.NewWriterSize(w.ResponseWriter, min(w.pending.Size(), fillBuffer))
		w.pending.Fill(buffer)
		w.pending = nil
		if err := buffer.Flush(); err != nil {
			return 0, fmt.Errorf("write the response: %w", err)
		}
	}
	return w.ResponseWriter.Write(p) //nolint:wrapcheck // package connect checks the error
}

// Flush sends what was written. The next part of a stream may follow much later, so the limit ends.
func (w *response) Flush() {
	_ = w.conn.Flush()
	_ = w.conn.SetWriteDeadline(time.Time{})
}

// Unwrap returns the original writer for http.ResponseController.
func (w *response) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// bypassed stands for a message that its response writes itself. The codec only ends the line.
type bypassed struct{}

// bypassCodec gives a unary message in JSON directly to its response. Package connect would need the whole text in one
// buffer. For the largest calls that is a third of the memory limit, allocated faster than the runtime can make room.
func bypassCodec(ctx context.Context, v any) (*bypassed, error) {
	m, err := message(v)
	if err != nil {
		return nil, err
	}
	encoded, err := api.EncodeJSON(m)
	if err != nil {
		return nil, connect.Errorf(connect.CodeInternal, "marshal message: %v", err)
	}
	w, _ := ctx.Value(responseKey{}).(*response)
	w.pending = &encoded
	return &bypassed{}, nil
}
