package plugin

import (
	"errors"
	"io"
	"net/http/httptest"
	"net/url"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"

	"golang.org/x/net/websocket"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/remotecommand"
	"k8s.io/client-go/util/exec"
)

func streamWith(t *testing.T, streams remotecommand.StreamOptions, serve func(*websocket.Conn)) error {
	t.Helper()
	server := httptest.NewServer(websocket.Server{Handler: func(conn *websocket.Conn) {
		defer conn.Close()
		serve(conn)
	}})
	defer server.Close()
	to := &url.URL{Scheme: "http", Host: server.Listener.Addr().String()}
	return socketExecutor{&rest.Config{}, to}.StreamWithContext(t.Context(), streams)
}

func sendAll(conn *websocket.Conn, messages ...string) {
	for _, m := range messages {
		_ = websocket.Message.Send(conn, []byte(m))
	}
}

// echo returns each message of the client on stdout, up to the last one, and then succeeds.
func echo(last string) func(*websocket.Conn) {
	return func(conn *websocket.Conn) {
		for m := ""; !strings.HasPrefix(m, last); {
			if websocket.Message.Receive(conn, &m) != nil {
				return
			}
			sendAll(conn, "\x01"+m)
		}
		sendAll(conn, "\x03"+`{"status": "Success"}`)
	}
}

func TestOnlyAWholeStatusOfSuccessIsASuccess(t *testing.T) {
	const exit = `{"status": "Failure", "reason": "NonZeroExitCode",
		"details": {"causes": [{"reason": "ExitCode", "message": "3"}]}}`
	for name, test := range map[string]struct {
		messages []string
		want     string
		code     int
	}{
		"in two parts":   {messages: []string{"\x03" + `{"status": `, "\x03" + `"Success"}`}},
		"none":           {want: "may have run"},
		"only announced": {messages: []string{"\x03"}, want: "may have run"},
		"half":           {messages: []string{"\x03" + `{"status": `}, want: "read the command's status"},
		"unknown":        {messages: []string{"\x03{}"}, want: "failed"},
		"exit code":      {messages: []string{"\x03" + exit}, want: "failed", code: 3},
	} {
		var stdout, stderr strings.Builder
		err := streamWith(t, remotecommand.StreamOptions{Stdout: &stdout, Stderr: &stderr}, func(conn *websocket.Conn) {
			sendAll(conn, "\x01out", "\x02err")
			sendAll(conn, test.messages...)
		})
		exited, _ := errors.AsType[exec.CodeExitError](err)
		if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got %v, want %q", name, err, test.want)
		}
		if exited.Code != test.code || stdout.String() != "out" || stderr.String() != "err" {
			t.Errorf("%s: exit code %d, stdout %q, stderr %q", name, exited.Code, &stdout, &stderr)
		}
	}
}

func TestTheCommandGetsItsInputAndItsEnd(t *testing.T) {
	var got strings.Builder
	err := streamWith(t, remotecommand.StreamOptions{Stdin: strings.NewReader("data"), Stdout: &got}, echo("\xff"))
	if want := "\x00data\xff\x00"; err != nil || got.String() != want {
		t.Errorf("the server received %q, want %q: %v", &got, want, err)
	}
}

func TestAnInputThatBreaksIsAFailure(t *testing.T) {
	in := io.MultiReader(strings.NewReader("half"), iotest.ErrReader(syscall.EIO))
	err := streamWith(t, remotecommand.StreamOptions{Stdin: in, Stdout: io.Discard}, echo("\xff"))
	if !errors.Is(err, syscall.EIO) {
		t.Errorf("got %v, want the error of the input", err)
	}
}

type oneSize struct{ size *remotecommand.TerminalSize }

func (o *oneSize) Next() (size *remotecommand.TerminalSize) {
	size, o.size = o.size, nil
	return size
}

func TestTheCommandGetsTheSizeOfTheTerminal(t *testing.T) {
	var got strings.Builder
	sizes := &oneSize{&remotecommand.TerminalSize{Width: 80, Height: 24}}
	err := streamWith(t, remotecommand.StreamOptions{Stdout: &got, Tty: true, TerminalSizeQueue: sizes}, echo("\x04"))
	if want := "\x04" + `{"Width":80,"Height":24}`; err != nil || got.String() != want {
		t.Errorf("the server received %q, want %q: %v", &got, want, err)
	}
}
