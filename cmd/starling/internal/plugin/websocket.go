package plugin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	gorilla "github.com/gorilla/websocket"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	protocols "k8s.io/apimachinery/pkg/util/remotecommand"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/remotecommand"
	"k8s.io/client-go/transport/websocket"
	"k8s.io/client-go/util/exec"
)

// The WebSocket executor of client-go reports success if the connection closes normally without a status. Unlike with
// SPDY, its streams cannot be wrapped. So this file reads the messages itself, on the connection that client-go opens.
// The first byte of each message names its stream.

const (
	pingEvery  = 5 * time.Second // keeps proxies from closing the connection of a quiet command
	silenceMax = time.Minute     // without a message or a pong, after which the connection counts as broken
	statusMax  = 1 << 20         // bytes
)

type socketExecutor struct {
	config *rest.Config
	to     *url.URL
}

func (e socketExecutor) Stream(streams remotecommand.StreamOptions) error {
	return e.StreamWithContext(context.Background(), streams)
}

func (e socketExecutor) StreamWithContext(ctx context.Context, streams remotecommand.StreamOptions) error {
	transport, holder, err := websocket.RoundTripperFor(e.config)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, e.to.String(), http.NoBody)
	if err != nil {
		return err
	}
	conn, err := websocket.Negotiate(transport, holder, request, protocols.StreamProtocolV5Name)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // the result is known by then

	// Nothing waits for these goroutines, because a read or write of a terminal or pipe cannot be canceled.
	s, ended := &socket{conn: conn}, make(chan error, 2)
	go func() { ended <- s.receive(streams.Stdout, streams.Stderr) }()
	if streams.Stdin != nil {
		go func() {
			if err := s.sendInput(streams.Stdin); err != nil {
				ended <- err
			}
		}()
	}
	if streams.TerminalSizeQueue != nil {
		go s.sendSizes(streams.TerminalSizeQueue)
	}
	pinging, stop := context.WithCancel(ctx)
	defer stop()
	go s.sendPings(pinging)
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

type socket struct {
	conn    *gorilla.Conn
	sending sync.Mutex
}

// send reports whether the connection is still open. If it is not, receive knows the reason.
func (s *socket) send(stream byte, data []byte) bool {
	s.sending.Lock()
	defer s.sending.Unlock()
	return s.conn.WriteMessage(gorilla.BinaryMessage, append([]byte{stream}, data...)) == nil
}

// sendInput does not close the command's input after an error, because the command would take a part for the whole.
func (s *socket) sendInput(in io.Reader) error {
	buffer := make([]byte, 32<<10)
	for {
		n, err := in.Read(buffer)
		switch {
		case n > 0 && !s.send(protocols.StreamStdIn, buffer[:n]):
			return nil
		case errors.Is(err, io.EOF):
			s.send(protocols.StreamClose, []byte{protocols.StreamStdIn})
			return nil
		case err != nil:
			return fmt.Errorf("read the input: %w", err)
		}
	}
}

func (s *socket) sendSizes(sizes remotecommand.TerminalSizeQueue) {
	for size := sizes.Next(); size != nil; size = sizes.Next() {
		s.send(protocols.StreamResize, fmt.Appendf(nil, `{"Width":%d,"Height":%d}`, size.Width, size.Height))
	}
}

func (s *socket) sendPings(ctx context.Context) {
	for {
		select {
		case now := <-time.After(pingEvery):
			_ = s.conn.WriteControl(gorilla.PingMessage, nil, now.Add(silenceMax)) // receive reports a broken connection
		case <-ctx.Done():
			return
		}
	}
}

// receive copies the command's output until the connection ends, and returns its result.
func (s *socket) receive(stdout, stderr io.Writer) error {
	extend := func(string) error { return s.conn.SetReadDeadline(time.Now().Add(silenceMax)) }
	s.conn.SetPongHandler(extend)
	outputs := map[byte]io.Writer{protocols.StreamStdOut: stdout, protocols.StreamStdErr: stderr}
	var status []byte
	for {
		_ = extend("") // the read fails too
		_, message, err := s.conn.ReadMessage()
		switch {
		case gorilla.IsCloseError(err, gorilla.CloseNormalClosure):
			return resultOf(status)
		case err != nil:
			return fmt.Errorf("%w: %w", errNoStatus, err)
		case len(message) < 2: // the server announces a stream
		case message[0] == protocols.StreamErr:
			if status = append(status, message[1:]...); len(status) > statusMax {
				return fmt.Errorf("the command's status has more than %d bytes", statusMax)
			}
		case outputs[message[0]] != nil:
			if _, err := outputs[message[0]].Write(message[1:]); err != nil {
				return err
			}
		}
	}
}

// resultOf returns the error that a status describes, or nil for a success.
func resultOf(text []byte) error {
	if len(text) == 0 {
		return errNoStatus
	}
	var status metav1.Status
	if err := json.Unmarshal(text, &status); err != nil {
		return fmt.Errorf("read the command's status: %w", err)
	}
	if status.Status == metav1.StatusSuccess {
		return nil
	}
	failure := fmt.Errorf("the command failed: %s", status.Message)
	if status.Reason != protocols.NonZeroExitCodeReason || status.Details == nil {
		return failure
	}
	for _, cause := range status.Details.Causes {
		code, err := strconv.ParseUint(cause.Message, 10, 8)
		if cause.Type == protocols.ExitCodeCauseType && err == nil && code > 0 {
			return exec.CodeExitError{Err: failure, Code: int(code)}
		}
	}
	return failure
}
