package starling_test

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/starlingmesh/starling"
	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/internal/testing/poll"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/strategies/static"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func configOf(name string) starling.Config {
	return starling.Config{Cluster: "c", Key: starling.NewKey(), Name: name, Listen: "127.0.0.1:0", Log: slog.New(slog.DiscardHandler)}
}

func start(t *testing.T, cfg starling.Config) *starling.Node {
	t.Helper()
	n, err := starling.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n
}

func fileWith(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "starling.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestANodeLeavesNothingBehindInTheProcess(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	cpus, memory := runtime.GOMAXPROCS(0), debug.SetMemoryLimit(-1)
	cfg := configOf("a")
	cfg.File = fileWith(t, "cores: 7\nzone: z\nname: replaced\n")
	n := start(t, cfg)
	c := must(n.Client(t.Context(), client.Options{}))
	if self := must(c.Members(t.Context()))[0]; self.Name != "a" || self.Zone != "z" {
		t.Errorf("the node is %+v, want the name from the program and the zone from the file", self)
	}
	if runtime.GOMAXPROCS(0) != cpus || debug.SetMemoryLimit(-1) != memory {
		t.Error("the node has changed the limits of the process")
	}
	if err := errors.Join(c.Close(), n.Close(), n.Close()); err != nil {
		t.Error(err)
	}
	if _, err := n.Client(t.Context(), client.Options{Wait: true}); !errors.Is(err, starling.ErrStopped) {
		t.Errorf("a client after Close: %v", err)
	}
}

func TestOtherNodesSeeTheAddressZoneAndTagsOfTheConfig(t *testing.T) {
	cfg := configOf("a")
	first := start(t, cfg)
	cfg.Name, cfg.Contacts = "b", []string{first.Addr()}
	cfg.Advertise = "127.0.0.1:1" // b connects to a, so this address need not work
	cfg.Zone, cfg.Tags = "eu-1a", map[string]string{"role": "cart"}
	cfg.File = fileWith(t, "zone: replaced\ntags: {role: replaced, other: replaced}\n")
	second := start(t, cfg)
	if err := second.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	if second.Addr() != cfg.Advertise {
		t.Errorf("the address is %s, want %s", second.Addr(), cfg.Advertise)
	}
	c := must(first.Client(t.Context(), client.Options{}))
	defer c.Close()
	haveMet := func() bool { return len(must(c.Members(t.Context()))) == 2 }
	if err := poll.Within(time.Minute, time.Millisecond, poll.True(haveMet)); err != nil {
		t.Fatal(err)
	}
	members := must(c.Members(t.Context()))
	b := members[len(members)-1]
	if b.Name != "b" || b.Zone != cfg.Zone || !maps.Equal(b.Tags, cfg.Tags) {
		t.Errorf("a sees %+v, want the zone and the tags of the Config", b)
	}
}

func TestThePanicOfAHandlerIsInTheLogOfTheNode(t *testing.T) {
	file := must(os.Create(filepath.Join(t.TempDir(), "log")))
	defer file.Close()
	cfg := configOf("a")
	cfg.Log = slog.New(slog.NewTextHandler(file, nil))
	c := must(start(t, cfg).Client(t.Context(), client.Options{}))
	defer c.Close()
	broken := func(context.Context, *client.Request) (client.Payload, error) { panic("bug in a handler") }
	if err := c.Handle(t.Context(), "m", broken); err != nil {
		t.Fatal(err)
	}
	must(c.Multicall(t.Context(), "m", client.Payload{}, client.Timeout(time.Minute)))
	log := string(must(os.ReadFile(file.Name())))
	if !strings.Contains(log, "bug in a handler") || !strings.Contains(log, "starling_test.go") {
		t.Errorf("the log lacks the panic or its stack:\n%s", log)
	}
}

func TestOtherProcessesCanUseASocket(t *testing.T) {
	t.Chdir(t.TempDir()) // paths of sockets must be short
	cfg := configOf("a")
	cfg.Socket = "api.sock"
	n := start(t, cfg)
	c := must(client.Dial(t.Context(), client.Options{Socket: cfg.Socket}))
	if c.Node().Name != "a" {
		t.Errorf("the socket leads to %+v", c.Node())
	}
	if err := errors.Join(c.Close(), n.Close()); err != nil {
		t.Error(err)
	}
	for _, file := range must(os.ReadDir(".")) {
		// The node can stop before it notices that the client has gone.
		if file.Name() != "api.sock.served" && file.Name() != "admin.sock.state" {
			t.Errorf("%s is left", file.Name())
		}
	}
}

func TestStartExplainsAMistake(t *testing.T) {
	for want, change := range map[string]func(*starling.Config){
		"cluster: required":  func(c *starling.Config) { c.Cluster = "" },
		"security: set key":  func(c *starling.Config) { c.Key = "" },
		"security.key":       func(c *starling.Config) { c.Key = "secret" },
		"contacts[0]":        func(c *starling.Config) { c.Contacts = []string{"a:b:c"} },
		"advertise":          func(c *starling.Config) { c.Advertise = "a:b:c" },
		"tags":               func(c *starling.Config) { c.Tags = map[string]string{"a": strings.Repeat("x", 9999)} },
		"source 0 is nil":    func(c *starling.Config) { c.Sources = []discovery.Options{nil} },
		"function Default":   func(c *starling.Config) { c.Sources = []discovery.Options{static.Config{Contacts: []string{"a:1"}}} },
		"set Config.Sources": func(c *starling.Config) { c.File = fileWith(t, "discovery: {sources: [{kind: dns}]}") },
	} {
		cfg := configOf("a")
		change(&cfg)
		if _, err := starling.Start(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error is %v, want %q", err, want)
		}
	}
}

// buggy is a source that panics.
type buggy struct{}

func (buggy) Validate() error { return nil }
func (b buggy) Source(discovery.Sidecar) (discovery.Source, error) {
	return discovery.Source{Strategy: b}, nil
}
func (buggy) Run(context.Context, discovery.Sink) error { panic("bug in a source") }

// panicsAt is a log handler that panics in the goroutine that logs a message.
type panicsAt string

func (panicsAt) Enabled(context.Context, slog.Level) bool { return true }
func (p panicsAt) WithAttrs([]slog.Attr) slog.Handler     { return p }
func (p panicsAt) WithGroup(string) slog.Handler          { return p }
func (p panicsAt) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, string(p)) {
		panic("bug at " + string(p))
	}
	return nil
}

func TestAPanicOfTheNodeBecomesAnError(t *testing.T) {
	for want, change := range map[string]func(*starling.Config){
		"bug in a source": func(c *starling.Config) { c.Sources = []discovery.Options{buggy{}} },
		"bug at member":   func(c *starling.Config) { c.Log = slog.New(panicsAt("member")) }, // in the event loop
	} {
		cfg := configOf("a")
		cfg.Name, cfg.Contacts = "b", []string{start(t, cfg).Addr()}
		change(&cfg)
		n := start(t, cfg)
		if err := n.Wait(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error is %v, want %q", err, want)
		}
		if err := n.Ready(t.Context()); !errors.Is(err, starling.ErrStopped) {
			t.Errorf("Ready after %s: %v", want, err)
		}
	}
}

func TestReadySaysWhatTheNodeWaitsFor(t *testing.T) {
	cfg := configOf("a")
	cfg.File = fileWith(t, "bootstrap: {expect: 2}")
	n := start(t, cfg)
	for end := time.Now().Add(time.Minute); ; { // at first, it is starting
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond) // it always expires
		err := n.Ready(ctx)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || time.Now().After(end) {
			t.Fatalf("the error is %v", err)
		}
		if strings.Contains(err.Error(), "bootstrap.expect is 2") {
			return
		}
	}
}

func TestANodeSavesItsEntriesLikeASidecarButNeverInTheHome(t *testing.T) {
	for _, c := range []struct{ socket, directory, want string }{
		{socket: "api.sock", want: "on"},
		{directory: "lib", want: "on"},
		{},
	} {
		t.Chdir(t.TempDir()) // paths of sockets must be short
		t.Setenv("HOME", must(os.Getwd()))
		t.Setenv("STATE_DIRECTORY", c.directory)
		cfg := configOf("a")
		cfg.Socket = c.socket
		n := start(t, cfg)
		app := must(n.Client(t.Context(), client.Options{}))
		err := app.Bucket("flags").Put(t.Context(), "dark", client.Text("on"))
		if err := errors.Join(err, app.Close(), n.Close()); err != nil {
			t.Fatal(err)
		}

		app = must(start(t, cfg).Client(t.Context(), client.Options{}))
		got := ""
		for _, e := range must(app.Bucket("flags").Entries(t.Context())) {
			got = string(e.Value.Data)
		}
		if err := app.Close(); err != nil || got != c.want {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}
