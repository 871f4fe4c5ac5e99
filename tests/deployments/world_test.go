//go:build linux

package deployments

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"gopkg.in/yaml.v3"

	"github.com/starlingmesh/starling/internal/testing/freeport"
	"github.com/starlingmesh/starling/internal/testing/poll"
	"github.com/starlingmesh/starling/internal/testing/socketdir"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/tests/clustertest"
)

var python = flag.String("python", "", "`path` of a Python with the client library, gunicorn and FastAPI")

const (
	instances = 3
	workers   = 3
	// manualPort is the application's port in the manual. The instances share a network, so each gets another one.
	manualPort = "8000"
)

func TestMain(m *testing.M) {
	if flag.Parse(); *python == "" {
		fmt.Println("these tests need -python; run `make shop-test` or `make deployments`")
		return
	}
	clustertest.Main(m)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, condition func() error) {
	t.Helper()
	must(t, poll.Within(clustertest.HangTimeout, 50*time.Millisecond, condition))
}

// A world has what the instances of a shop share.
type world struct {
	t           *testing.T
	dir         string
	key         string
	sidecarPort int
	addresses   int // that were given out
}

func newWorld(t *testing.T) *world {
	t.Helper()
	w := &world{t: t, dir: socketdir.New(t), key: keys.New().Reveal(), sidecarPort: freeport.Reserve(t)}
	must(t, os.Mkdir(w.path("bin"), 0o700))
	must(t, os.Symlink(clustertest.Binary(), w.path("bin/starling")))
	gunicorn := fmt.Sprintf("#!/bin/sh\nexec %q -m gunicorn \"$@\"\n", *python)
	must(t, os.WriteFile(w.path("bin/gunicorn"), []byte(gunicorn), 0o700))
	must(t, w.setDiscount(0))
	return w
}

func (w *world) path(name string) string { return filepath.Join(w.dir, name) }

// setDiscount replaces the configuration of all instances in one step.
func (w *world) setDiscount(discount int) error {
	if err := os.WriteFile(w.path("new"), []byte(strconv.Itoa(discount)), 0o600); err != nil {
		return err
	}
	return os.Rename(w.path("new"), w.path("discount"))
}

// An instance is a machine, a container or a pod. It has an address, a port for its application, and a directory.
type instance struct {
	*world

	name, ip, port string
	sidecar, app   *process // with `starling run`, there is only app
}

// newInstance creates an instance with some files. It starts nothing.
func (w *world) newInstance(name string, files map[string]string) *instance {
	w.t.Helper()
	w.addresses++
	i := &instance{
		world: w, name: name, ip: fmt.Sprint("127.0.77.", w.addresses), port: strconv.Itoa(freeport.Reserve(w.t)),
	}
	must(w.t, os.Mkdir(w.path(name), 0o700))
	for file, text := range files {
		must(w.t, os.WriteFile(i.file(file), []byte(i.localize(text)), 0o600))
	}
	w.t.Cleanup(func() {
		if log, _ := os.ReadFile(i.file("log")); w.t.Failed() {
			w.t.Logf("the end of the log of %s:\n%s", name, log[max(0, len(log)-4000):])
		}
	})
	return i
}

func (i *instance) file(name string) string { return filepath.Join(i.dir, i.name, name) }

// localize replaces the application's port in a text of the manual, and lets servers listen only on loopback.
func (i *instance) localize(text string) string {
	return strings.NewReplacer("--bind :"+manualPort, "--bind 127.0.0.1:"+i.port, manualPort, i.port).Replace(text)
}

func (i *instance) address() string { return net.JoinHostPort(i.ip, strconv.Itoa(i.sidecarPort)) }

type settings = map[string]any

// configure writes starling.yaml. It adds what a machine of its own would provide, and some keys for the only source.
func (i *instance) configure(recipe string, source settings) {
	i.t.Helper()
	var config settings
	must(i.t, yaml.Unmarshal([]byte(i.localize(recipe)), &config))
	config["name"], config["listen"], config["api"] = i.name, i.address(), settings{"socket": i.file("api.sock")}
	maps.Copy(config["discovery"].(settings)["sources"].([]any)[0].(settings), source)
	text, err := yaml.Marshal(config)
	must(i.t, err)
	must(i.t, os.WriteFile(i.file("starling.yaml"), text, 0o600))
}

// command returns a shell command that runs in the instance.
func (i *instance) command(ctx context.Context, line string) *exec.Cmd {
	c := exec.CommandContext(ctx, "sh", "-c", i.localize(line))
	c.Dir = i.file("")
	c.Env = []string{
		"PATH=" + strings.Join([]string{i.path("bin"), filepath.Dir(*python), os.Getenv("PATH")}, ":"),
		"HOME=" + c.Dir, "STARLING_KEY=" + i.key, "STARLING_SOCKET=" + i.file("api.sock"),
		"CONFIG=" + i.path("discount"), "DATABASE=" + i.path("shop.db"),
	}
	return c
}

// run runs a command to its end. An error includes the output.
func (i *instance) run(line string) error {
	if out, err := i.command(i.t.Context(), line).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %s: %w\n%s", i.name, line, err, out)
	}
	return nil
}

// A process is the main process of a unit or a container.
type process struct {
	pid  int
	wait func() error
}

// start starts a process in a group of its own. The end of the test kills that group.
func (i *instance) start(line string) *process {
	i.t.Helper()
	log, err := os.OpenFile(i.file("log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	must(i.t, err)
	defer log.Close()
	c := i.command(i.t.Context(), "exec "+line)
	c.Stdout, c.Stderr = log, log
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGKILL) }
	must(i.t, c.Start())
	p := &process{c.Process.Pid, sync.OnceValue(c.Wait)}
	i.t.Cleanup(func() { _ = p.wait() })
	return p
}

// stop stops a process as a container runtime does.
func (p *process) stop() {
	_ = syscall.Kill(p.pid, syscall.SIGTERM)
	_ = p.wait() // it can report the signal
}

// stopGroup stops a process as systemd does by default, which also signals its children.
func (p *process) stopGroup() {
	_ = syscall.Kill(-p.pid, syscall.SIGTERM)
	_ = p.wait()
}

// Each request has its own connection, so that it can reach any worker.
var browser = http.Client{Timeout: clustertest.HangTimeout, Transport: &http.Transport{DisableKeepAlives: true}}

// request sends a request such as "GET /users" to the application, and decodes the response unless result is nil.
func (i *instance) request(line string, result any) error {
	verb, path, _ := strings.Cut(line, " ")
	r, err := http.NewRequestWithContext(i.t.Context(), verb, "http://127.0.0.1:"+i.port+path, nil)
	if err != nil {
		return err
	}
	response, err := browser.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	switch {
	case err != nil:
		return err
	case response.StatusCode >= http.StatusMultipleChoices:
		return fmt.Errorf("%s: %s: %s: %s", i.name, line, response.Status, body)
	case result == nil:
		return nil
	default:
		return json.Unmarshal(body, result)
	}
}

// A total is the response of /users.
type total struct {
	Total    uint64
	Complete bool
}
