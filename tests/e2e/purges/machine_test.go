package purges

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/poll"
	"github.com/starlingmesh/starling/internal/testing/socketdir"
	"github.com/starlingmesh/starling/tests/clustertest"
	"github.com/starlingmesh/starling/tests/e2e/netns"
)

const (
	guide    = "../../../docs/how-to/run-purges-in-production.md"
	secret   = "00112233445566778899aabbccddeeff"
	patience = 2 * time.Minute // only a hang reaches it
)

var (
	printedFile = regexp.MustCompile("(?s)<!-- file: (\\S+) -->\n```\\w*\n(.*?)```")
	systemDir   = regexp.MustCompile(`/etc/starling|/etc/varnish|/var/lib/starling|/var/log/nginx|/run\b`)
	nodeName    = regexp.MustCompile(`(?m)^name: .*`)
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, condition func() error) {
	t.Helper()
	check(t, poll.Within(patience, 100*time.Millisecond, condition))
}

// A machine has all files of the guide in one directory.
type machine struct {
	*netns.Host

	t           *testing.T
	dir         string
	stopSidecar func()
}

func newMachine(t *testing.T, host *netns.Host, key string) *machine {
	t.Helper()
	m := &machine{Host: host, t: t, dir: socketdir.New(t)}
	page, err := os.ReadFile(guide)
	check(t, err)
	files := map[string]string{"key": key, "gateway-token": "token-" + secret, "varnish-secret": secret + "\n"}
	for _, found := range printedFile.FindAllStringSubmatch(string(page), -1) {
		text := systemDir.ReplaceAllString(found[2], m.dir)
		text = nodeName.ReplaceAllString(text, fmt.Sprintf("name: %s\napi: {socket: %s}", m.Name, m.path("api.sock")))
		files[found[1]] = strings.ReplaceAll(text, "SECRET", secret)
	}
	for name, text := range files {
		check(t, os.WriteFile(m.path(name), []byte(text), 0o600))
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the log of %s:\n%s", m.Name, m.log())
		}
	})
	return m
}

func (m *machine) path(name string) string { return filepath.Join(m.dir, name) }

func (m *machine) log() string {
	text, _ := os.ReadFile(m.path("log")) // it is missing until a program starts
	return string(text)
}

// start runs a server until stop is called or the test ends.
func (m *machine) start(program string, args ...string) (stop func()) {
	m.t.Helper()
	log, err := os.OpenFile(m.path("log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	check(m.t, err)
	defer log.Close()
	ctx, cancel := context.WithCancel(m.t.Context())
	c := m.Command(ctx, program, args...)
	c.Stdout = log
	c.Stderr = log
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) }
	c.WaitDelay = patience
	stop = sync.OnceFunc(func() {
		cancel()
		_ = c.Wait() // it reports the signal
	})
	m.t.Cleanup(stop)
	check(m.t, c.Start())
	return stop
}

func (m *machine) startSidecar(config string) {
	m.t.Helper()
	m.stopSidecar = m.start(clustertest.Binary(), "agent", "-c", m.path(config))
}

// starling runs a command with the sidecar of the machine.
func (m *machine) starling(command string) error {
	c := m.Command(m.t.Context(), clustertest.Binary(), strings.Fields(command)...)
	c.Env = append(os.Environ(), "STARLING_SOCKET="+m.path("api.sock"))
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: starling %s: %w\n%s", m.Name, command, err, out)
	}
	return nil
}

// send makes a request such as "GET /" to a port on the machine's loopback interface. Without a response, the status is
// 0, and the body is the error.
func (m *machine) send(port int, request string, header http.Header) (status int, body string) {
	verb, path, _ := strings.Cut(request, " ")
	dial := func(context.Context, string, string) (c net.Conn, err error) {
		err = m.Do(func() (err error) {
			c, err = net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
			return err
		})
		return c, err
	}
	r, err := http.NewRequestWithContext(m.t.Context(), verb, "http://shop.example"+path, nil)
	if err != nil {
		return 0, err.Error()
	}
	r.Header = header
	client := http.Client{Timeout: patience, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	response, err := client.Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, err.Error()
	}
	return response.StatusCode, string(text)
}

// expect returns an error unless a request gets this status.
func (m *machine) expect(want, port int, request string, header http.Header) error {
	if status, body := m.send(port, request, header); status != want {
		return fmt.Errorf("%s: %s has the status %d, want %d: %s", m.Name, request, status, want, body)
	}
	return nil
}
