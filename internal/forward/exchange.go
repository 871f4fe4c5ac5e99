package forward

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"strconv"
	"strings"

	"github.com/starlingmesh/starling/overlay/protocol"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// headMax limits the status lines and headers of a response, in bytes.
const headMax = 64 << 10

// joinMax is the size of the largest body that is copied, so that one write sends the whole request.
const joinMax = 16 << 10

// The errors of ReadBody.
var (
	ErrTooLarge = errors.New("the body is too large")
	ErrNoMemory = errors.New("the sidecar has no memory for the body")
)

// ReadBody reads at most limit bytes. It calls take before it allocates memory, and returns how many bytes it took, also with an error.
// size is the announced size, or -1.
func ReadBody(r io.Reader, size int64, limit int, take func(int) bool) (data []byte, taken int, _ error) {
	if size > int64(limit) {
		return nil, 0, ErrTooLarge
	}
	for {
		if len(data) == cap(data) {
			want := min(max(2*taken, 2<<10), limit+1) // one byte more shows the end
			if size >= int64(len(data)) {
				want = min(want, int(size)+1)
			}
			if !take(want - taken) {
				return nil, taken, ErrNoMemory
			}
			data, taken = append(make([]byte, 0, want), data...), want
		}
		n, err := r.Read(data[len(data):cap(data)])
		switch data = data[:len(data)+n]; {
		case len(data) > limit:
			return nil, taken, ErrTooLarge
		case errors.Is(err, io.EOF):
			return data, taken, nil
		case err != nil:
			return nil, taken, err
		}
	}
}

// exchange sends a request to the application once, and gives its result to the caller.
func (s *server) exchange(w *worker, r *starlingv1.Request) {
	e, body := s.endpoint.Load(), r.GetPayload().GetData()
	notSent := func(outcome protocol.Verdict, reason string) {
		s.app.Fail(r.GetId(), protocol.Result{Outcome: outcome, Executed: protocol.ExecutedNo, Stage: protocol.StageReceived, Reason: reason})
	}
	verb, head, err := e.appendHead(w.buffer[:0], r)
	if err != nil {
		s.release(w)
		notSent(protocol.Rejected, err.Error())
		return
	}
	c, err := s.connect(w, e)
	if err != nil {
		if s.release(w) {
			notSent(protocol.TimedOut, "the application did not accept a connection at "+e.addresses[0]+" in time")
		} else {
			notSent(protocol.NoHandler, fmt.Sprintf("the application accepts no connections at %s: %v", e.addresses[0], err))
		}
		return
	}
	sent, writeErr := c.send(head, body)
	var a answer
	if sent > 0 { // after an error, too: a server can respond before it has read the body
		a = s.receive(c, verb)
	}
	canceled := s.release(w)
	if !canceled && writeErr == nil && a.reusable {
		s.pool.put(c)
	} else {
		c.abort()
	}
	switch {
	case sent == 0:
		notSent(protocol.NoHandler, "the connection to the application at "+e.addresses[0]+" was closed before the request was sent")
	case a.reply != nil:
		a.reply.Id = r.GetId()
		_, _ = s.app.Reply(a.reply) // it fails only for JSON values
	default:
		s.app.Fail(r.GetId(), s.failure(a, canceled))
	}
	s.memory.Give(a.held)
}

// connect returns a connection that is closed if the request of the worker is canceled.
func (s *server) connect(w *worker, e *endpoint) (c *conn, err error) {
	if c = s.pool.reuse(e); c == nil {
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		if !s.onCancel(w, cancel) {
			return nil, context.Canceled
		}
		if c, err = s.pool.open(ctx, e); err != nil {
			return nil, err
		}
	}
	if !s.onCancel(w, c.abort) {
		c.abort()
		return nil, context.Canceled
	}
	return c, nil
}

// send writes a request, and returns how many bytes were written. It can append to head.
func (c *conn) send(head, body []byte) (int, error) {
	if len(body) <= joinMax {
		return c.Write(append(head, body...))
	}
	n, err := (&net.Buffers{head, body}).WriteTo(c.Conn)
	return int(n), err
}

// answer is what was read after a request.
type answer struct {
	reply    *starlingv1.Reply // if it is nil, err is the reason
	err      error
	status   int  // 0 if none has arrived
	held     int  // bytes that were taken from the budget
	reusable bool // the connection can take another request
}

// receive reads the response to a request.
func (s *server) receive(c *conn, verb string) (a answer) {
	c.limited.N = headMax
	if _, err := c.in.Peek(1); errors.Is(err, io.EOF) {
		return answer{err: io.ErrUnexpectedEOF}
	} else if err != nil {
		return answer{err: err}
	}
	r, err := c.response(verb) //nolint:bodyclose // the connection is closed unless the body was read
	if err != nil {
		return answer{err: err}
	}
	a.reply, a.held, a.err = s.read(r)
	a.status, a.reusable = r.StatusCode, a.err == nil && !r.Close && r.StatusCode >= http.StatusOK && c.in.Buffered() == 0
	return a
}

// response reads the status and the headers of the final response.
func (c *conn) response(verb string) (*http.Response, error) {
	for {
		r, err := http.ReadResponse(c.in, &http.Request{Method: verb})
		switch {
		case err != nil && c.limited.N <= 0:
			return nil, fmt.Errorf("its headers exceed %d KiB", headMax>>10)
		case err != nil:
			return nil, err
		case r.StatusCode >= http.StatusOK || r.StatusCode == http.StatusSwitchingProtocols:
			c.limited.N = math.MaxInt64
			return r, nil
		}
	}
}

// read reads the body of a response, and returns the bytes that it took from the budget. After an error, the reply is nil unless the
// status is an error, which is worth more than its body.
func (s *server) read(r *http.Response) (_ *starlingv1.Reply, held int, err error) {
	var data []byte
	if r.Body != http.NoBody {
		data, held, err = ReadBody(r.Body, r.ContentLength, s.bodyMax, s.memory.Take)
	}
	payload := &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: data}, ContentType: strings.ToValidUTF8(r.Header.Get("Content-Type"), "")}
	switch ok := r.StatusCode/100 == 2; {
	case ok && err == nil:
		return &starlingv1.Reply{Outcome: &starlingv1.Reply_Payload{Payload: payload}}, held, nil
	case ok || err != nil && !isLimit(err):
		return nil, held, err
	}
	message := strings.TrimSpace(strings.ToValidUTF8(string(data[:min(len(data), protocol.MaxValue)]), "?"))
	if err != nil {
		message = err.Error()
	} else if message == "" {
		message = http.StatusText(r.StatusCode)
	}
	failure := &starlingv1.AppError{Code: "http_" + strconv.Itoa(r.StatusCode), Message: message, Details: payload}
	return &starlingv1.Reply{Outcome: &starlingv1.Reply_Error{Error: failure}}, held, err
}

func isLimit(err error) bool { return errors.Is(err, ErrTooLarge) || errors.Is(err, ErrNoMemory) }

// failure returns the result of a request that was sent and has no reply.
func (s *server) failure(a answer, canceled bool) protocol.Result {
	result := protocol.Result{Outcome: protocol.HandlerGone, Executed: protocol.ExecutedMaybe, Stage: protocol.StageStarted}
	switch {
	case isLimit(a.err):
		result.Outcome, result.Executed, result.Stage = protocol.ResultLost, protocol.ExecutedYes, protocol.StageFinished
		result.Reason = fmt.Sprintf("the application responded with status %d, but %v; the maximum is %d bytes (api.message_max)", a.status, a.err, s.bodyMax)
	case canceled:
		result.Outcome, result.Reason = protocol.TimedOut, "the application did not respond in time"
	default:
		result.Reason = "the request was sent, but the application returned no complete response: " + strings.ToValidUTF8(a.err.Error(), "?")
	}
	return result
}
