package compat

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/freeport"
)

// settings are keys of the configuration file.
type settings = map[string]any

// A sidecar is a process that listens on loopback, and stops at the end of its test.
type sidecar struct {
	version
	name, dir     string
	address, http string
	stop          func()
	agent         *os.Process
}

// start starts a sidecar in the state group shop, and waits until its API responds.
func (v version) start(t *testing.T, name string, extra settings) *sidecar {
	t.Helper()
	// The path of t.TempDir can be too long for a socket.
	s := &sidecar{version: v, name: name, dir: must(os.MkdirTemp(scratch, name))(t), address: freeport.Address(t), http: freeport.Address(t)} //nolint:usetesting // see above
	config := settings{
		"cluster": "compat", "name": name, "listen": s.address, "zone": "a", "tags": settings{"role": "cart"},
		"http": settings{"listen": s.http}, "api": settings{"socket": s.socket()}, "faults": settings{"allowed": true},
		"security": settings{"key": "file:" + must(keyFile())(t)}, "state": settings{"groups": []string{"shop"}},
	}
	maps.Copy(config, extra)
	var log func() string
	log, s.stop = s.background(t, "agent", "-c", write(t, s.dir, "config.yaml", string(must(json.Marshal(config))(t))))
	eventually(t, func() error {
		if _, err := s.run("status").text(); err != nil {
			return fmt.Errorf("%w\n%s", err, log())
		}
		return nil
	})
	return s
}

// restartAs replaces the process with one of a version, and waits until that one responds.
func (s *sidecar) restartAs(t *testing.T, v version) {
	t.Helper()
	s.stop()
	s.version = v
	_, s.stop = s.background(t, "agent", "-c", filepath.Join(s.dir, "config.yaml"))
	eventually(t, func() error {
		_, err := s.run("status").text()
		return err
	})
}

// joining returns the settings with which a sidecar finds s.
func (s *sidecar) joining() settings {
	seed := settings{"kind": "static", "complete": false, "contacts": []string{s.address}}
	return settings{"discovery": settings{"sources": []settings{seed}}}
}

func (s *sidecar) socket() string { return filepath.Join(s.dir, "api.sock") }

func (s *sidecar) env() []string {
	return []string{"STARLING_SOCKET=" + s.socket(), "STARLING_ADMIN_SOCKET=" + filepath.Join(s.dir, "admin.sock")}
}

// run runs a command of the sidecar's own binary. Spaces separate its arguments.
func (s *sidecar) run(command string) outcome {
	return run(s.env(), s.binary, strings.Fields(command)...)
}

// do runs a command that must succeed, and returns its output.
func (s *sidecar) do(t *testing.T, command string) string {
	t.Helper()
	return must(s.run(command).text())(t)
}

// cut drops the traffic with another node. The command fails until this sidecar has heard of that node.
func (s *sidecar) cut(t *testing.T, name string) {
	t.Helper()
	eventually(t, func() error {
		_, err := s.run("fault cut " + name + " --for 10m").text()
		return err
	})
}

// await waits until a command prints want.
func (s *sidecar) await(t *testing.T, command, want string) {
	t.Helper()
	eventually(t, func() error {
		if got, err := s.run(command).text(); err != nil || got != want {
			return cmp.Or(err, fmt.Errorf("%s on %s: got %q, want %q", command, s.name, got, want))
		}
		return nil
	})
}

// background starts a command that runs until stop is called or the test ends.
func (s *sidecar) background(t *testing.T, args ...string) (output func() string, stop func()) {
	t.Helper()
	return s.backgroundProgram(t, s.env(), append([]string{s.binary}, args...)...)
}

func (s *sidecar) backgroundProgram(t *testing.T, env []string, command ...string) (output func() string, stop func()) {
	t.Helper()
	file := must(os.CreateTemp(s.dir, "output"))(t)
	defer file.Close()
	c := exec.Command(command[0], command[1:]...)
	c.Env, c.Stdout, c.Stderr = append(os.Environ(), env...), file, file
	check(t, c.Start())
	s.agent = cmp.Or(s.agent, c.Process) // the first program is the sidecar itself
	stop = sync.OnceFunc(func() {
		defer time.AfterFunc(patience, func() { c.Process.Kill() }).Stop()
		c.Process.Signal(syscall.SIGTERM)
		c.Wait()
	})
	t.Cleanup(stop)
	return func() string { return string(must(os.ReadFile(file.Name()))(t)) }, stop
}

// data runs a command with -o json, and returns the data of its output.
func data[T any](t *testing.T, s *sidecar, command string) T {
	t.Helper()
	var output struct{ Data T }
	check(t, json.Unmarshal([]byte(s.do(t, command+" -o json")), &output))
	return output.Data
}
