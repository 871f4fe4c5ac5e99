package exec

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/starlingmesh/starling/discovery"
	"github.com/starlingmesh/starling/discovery/discoverytest"
	"github.com/starlingmesh/starling/internal/testing/poll"
	_ "github.com/starlingmesh/starling/internal/testing/quick" // -short is the default
)

func newExec(t *testing.T, edit func(*Config), command ...string) *Exec {
	t.Helper()
	cfg := Default()
	cfg.Command, cfg.Refresh, cfg.Timeout = command, time.Second, time.Minute
	if edit != nil {
		edit(&cfg)
	}
	e, err := New(cfg, func(context.Context, string) ([]netip.Addr, error) { return nil, errors.New("no such host") })
	if err != nil {
		t.Fatal(err)
	}
	return e
}

// sh returns a command that runs a script.
func sh(script string) []string { return []string{"/bin/sh", "-c", script} }

func TestContract(t *testing.T) {
	json := func(addrs []string) string { return `[{"targets": ["` + strings.Join(addrs, `", "`) + "\"]}]\n" }
	list := func(addrs []string) string { return strings.Join(addrs, "\n") + "\n" }
	for name, text := range map[string]func([]string) string{"JSON": json, "List": list} {
		t.Run(name, func(t *testing.T) {
			discoverytest.Run(t, func(t *testing.T) discoverytest.Harness {
				dir := t.TempDir()
				script := filepath.Join(dir, "peers")
				write := func(text string) { // in one step, so that the shell never reads a part
					if err := os.WriteFile(script+".new", []byte(text), 0o600); err != nil {
						t.Fatal(err)
					}
					if err := os.Rename(script+".new", script); err != nil {
						t.Fatal(err)
					}
				}
				var valid string
				set := func(addrs ...string) { valid = "cat <<'END'\n" + text(addrs) + "END\n"; write(valid) }
				failing := []string{ // TestClassesOfErrors has a program that takes too long
					valid + "echo no rights for $TOKEN >&2; exit 3",
					"echo '<html>'", "echo '[{'", "kill -9 $$", "echo unknown.example:1", "cat /dev/zero",
				}
				shell := filepath.Join(dir, "sh")
				install := func() { os.Symlink("/bin/sh", shell) }
				install()
				e := newExec(t, func(c *Config) {
					c.Refresh = 50 * time.Millisecond
					c.Environment = map[string]string{"TOKEN": "sesame\n"}
				}, shell, script)
				h := discoverytest.Harness{
					Withdraws: true, Secrets: []string{"sesame"},
					Strategy: e, Refresh: e.Refresh, Set: set, BreakWays: len(failing),
					Break: func(way int) { write(failing[way]) },
					Mend:  func() { write(valid) },
				}
				if name == "JSON" { // the remaining clauses do not depend on the format
					return h
				}
				h.Open = discoverytest.OpenFiles
				h.Disable = []discoverytest.Fault{func() func() {
					os.Remove(shell)
					return install
				}}
				h.Vacate = []discoverytest.Fault{func() func() {
					write("true")
					return h.Mend
				}}
				h.SetTimeout = func(d time.Duration) { e.cfg.Timeout = d }
				h.Hang = func(asked func()) func() {
					write(`echo >"$0.asked"; exec sleep 3600`)
					stop := onWrite(t, script+".asked", asked)
					return func() {
						h.Mend()
						stop()
					}
				}
				return h
			})
		})
	}
}

// onWrite creates a named pipe, and calls f when a program first writes to it, or at the latest in stop.
func onWrite(t *testing.T, path string, f func()) (stop func()) {
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	pipe, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	var reader sync.WaitGroup
	reader.Go(func() {
		pipe.Read(make([]byte, 1))
		f()
	})
	return func() {
		pipe.WriteString("\n")
		reader.Wait()
		pipe.Close()
	}
}

func TestNoFormOfASecretReachesAnError(t *testing.T) {
	for _, secret := range []string{"Zq81kk-1\n", "Zq81kk-1\r\nZq81kk-2", "a  Zq81kk-1", "$Zq81kk-1", "${Zq81kk-1}"} {
		for _, script := range []string{`echo "$T$1" >&2; exit 1`, `printf '!%s ' $T$1 | tr -d ' '`} {
			variable := newExec(t, func(c *Config) { c.Environment = map[string]string{"T": secret} }, sh(script)...)
			argument := newExec(t, nil, append(sh(script), "sh", secret)...)
			for _, e := range []*Exec{variable, argument} {
				if _, err := query(t, e); err == nil || strings.Contains(err.Error(), "q81kk") {
					t.Errorf("%q, %s: got %v, want an error without the secret", secret, script, err)
				}
			}
		}
	}
}

func query(t *testing.T, e *Exec) (string, error) {
	t.Helper()
	r := e.query(t.Context())
	if r.Seen == nil {
		return "", r.Err
	}
	var addrs []string
	for _, c := range r.Seen.(discovery.Complete).Candidates {
		addrs = append(addrs, c.Addrs...)
	}
	return strings.Join(addrs, " "), r.Err
}

func TestCommandsForGoNetaddrsWork(t *testing.T) {
	const want = "172.25.16.77:7827 172.25.42.80:7827 [fe80::1ff:fe23:4567:890a%3]:7827"
	e := newExec(t, nil, "printf", "172.25.16.77 172.25.42.80\nfe80::1ff:fe23:4567:890a%%3")
	if got, err := query(t, e); got != want || err != nil {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	_, err := query(t, newExec(t, nil, sh("echo 10.0.0.1; echo 'no\nrights' >&2; exit 3")...))
	if err == nil || err.Error() != "/bin/sh: exit status 3: no rights" {
		t.Errorf("got %v, want the exit code and the standard error", err)
	}
	_, err = query(t, newExec(t, nil, sh("head -c 100000 /dev/zero | tr '\\0' x >&2; echo why >&2; exit 1")...))
	if err == nil || len(err.Error()) > 2*errorMax || !strings.HasSuffix(err.Error(), "xwhy") {
		t.Errorf("got %v, want both ends of 100,000 bytes", err)
	}
}

func TestTheFormatOfTheOutputIsDetected(t *testing.T) {
	for _, out := range []string{`10.0.0.1`, `["10.0.0.1"]`, `[ {"targets":["10.0.0.1"]}]`, `- 10.0.0.1`, `\357\273\277["10.0.0.1"]`, `\377\376[\0"\0:\0:\0001\0"\0]\0`} {
		if found, err := query(t, newExec(t, nil, sh("printf -- '"+out+"'")...)); err != nil || !strings.HasSuffix(found, ":7827") {
			t.Errorf("%s: %v, %v", out, found, err)
		}
	}
}

func TestClassesOfErrors(t *testing.T) {
	// Only one of the programs never ends.
	shortTimeout := func(c *Config) { c.Timeout = 300 * time.Millisecond } // always expires
	for _, tt := range []struct {
		command []string
		want    discovery.Class
		say     string
	}{
		{[]string{"no-such-program-here"}, discovery.NotFound, "no-such-program-here"},
		{[]string{"/no/such/program"}, discovery.NotFound, "/no/such/program"},
		{[]string{"/etc/passwd"}, discovery.Auth, "permission denied"},
		{sh("exec sleep 1000"), discovery.Timeout, "longer than 300ms and was killed"},
		{sh("cat /dev/zero"), discovery.Misconfigured, "more than 4194304 bytes"},
		{sh("echo '<html>'"), discovery.Misconfigured, "output of /bin/sh:1: address"},
		{sh("exit 1"), discovery.Unavailable, "exit status 1"},
	} {
		var edit func(*Config)
		if tt.want == discovery.Timeout {
			edit = shortTimeout
		}
		addrs, err := query(t, newExec(t, edit, tt.command...))
		if discovery.ClassOf(err) != tt.want || !strings.Contains(fmt.Sprint(err), tt.say) {
			t.Errorf("%v: got the error %v (%v), want %v and %q", tt.command, err, discovery.ClassOf(err), tt.want, tt.say)
		}
		if addrs != "" {
			t.Errorf("%v: a failed run reported the addresses %s", tt.command, addrs)
		}
	}
}

func TestOutputThatIsReadLateIsComplete(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close() // like a process in the background
	const want = "10.0.0.1\n"
	if _, err := w.WriteString(want); err != nil {
		t.Fatal(err)
	}
	if err := r.SetReadDeadline(time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}
	out := &limitedBuffer{limit: outputMax}
	if copyPipe(out, r); string(out.data) != want {
		t.Errorf("got %q, want %q", out.data, want)
	}
}

// alive reports whether the process whose ID is in a file runs. A zombie does not run.
func alive(t *testing.T, pidFile string) bool {
	t.Helper()
	text, err := os.ReadFile(pidFile)
	if err != nil {
		t.Fatal(err)
	}
	var pid int
	if _, err := fmt.Sscan(string(text), &pid); err != nil {
		t.Fatal(err)
	}
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if errors.Is(err, os.ErrNotExist) {
		return syscall.Kill(pid, 0) == nil // where there is no /proc
	}
	return err == nil && !strings.Contains(string(stat), ") Z ")
}

func TestNoChildProcessOutlivesTheProgram(t *testing.T) {
	for name, tt := range map[string]struct {
		script string
		ends   bool // by itself
	}{
		"a child of a program that takes too long": {"sleep 1000 & echo $! > PID; wait", false},
		"a child that ignores signals": {
			"trap '' TERM HUP; sh -c 'trap \"\" TERM HUP; while :; do sleep 1; done' & echo $! > PID; wait", false,
		},
		"a child in the background":                {"sleep 1000 & echo $! > PID; echo 10.0.0.1", true},
		"a child in the background without a pipe": {"sleep 1000 >/dev/null 2>&1 & echo $! > PID; echo 10.0.0.1", true},
	} {
		t.Run(name, func(t *testing.T) {
			pid := filepath.Join(t.TempDir(), "pid")
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			done := make(chan struct{})
			go func() {
				defer close(done)
				newExec(t, nil, sh(strings.ReplaceAll(tt.script, "PID", pid))...).query(ctx)
			}()
			if !tt.ends { // stop it like the timeout does, when the child runs
				waitFor(t, "the child starts", func() bool { text, _ := os.ReadFile(pid); return len(text) > 0 })
				stop()
			}
			<-done
			waitFor(t, "the child ends", func() bool { return !alive(t, pid) })
		})
	}
}

// waitFor waits until so returns true. Only a bug makes that take a minute.
func waitFor(t *testing.T, event string, so func() bool) {
	t.Helper()
	if err := poll.Within(time.Minute, 5*time.Millisecond, poll.True(so)); err != nil {
		t.Fatalf("%s: %v", event, err)
	}
}

func TestTheProgramGetsOnlySomeEnvironmentVariables(t *testing.T) {
	t.Setenv("STARLING_KEY", "sesame")
	t.Setenv("TZ", "UTC")
	t.Setenv("LANG", "C")
	out, err := newExec(t, func(c *Config) { c.Environment = map[string]string{"REGION": "eu-1", "LANG": "fr"} }, "env").run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	have := "\n" + string(out)
	for _, want := range []string{"\nREGION=eu-1\n", "\nLANG=fr\n", "\nTZ=UTC\n", "\nPATH="} {
		if !strings.Contains(have, want) {
			t.Errorf("%q is missing in %q", want, have)
		}
	}
	if strings.Contains(have, "sesame") {
		t.Errorf("the program got the key: %q", have)
	}
}

func TestTheStandardInputIsEmpty(t *testing.T) {
	if got, err := query(t, newExec(t, nil, sh("cat; echo 10.0.0.1")...)); got != "10.0.0.1:7827" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestErrorsInTheConfigurationNameTheKey(t *testing.T) {
	for want, edit := range map[string]func(*Config){
		"command: must have 1 to 64 elements, not 0":                                                          func(c *Config) { c.Command = nil },
		"command: the name of the program is empty":                                                           func(c *Config) { c.Command = []string{""} },
		"command: must be a list such as [program, argument], because the program is started without a shell": func(c *Config) { c.Command = []string{"aws ec2"} },
		`environment: "A=B" is not a valid variable name`:                                                     func(c *Config) { c.Environment = map[string]string{"A=B": ""} },
	} {
		cfg := Default()
		cfg.Command = []string{"peers"}
		if err := cfg.Validate(); err != nil {
			t.Fatal(err)
		}
		edit(&cfg)
		if err := cfg.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want it to contain %q", err, want)
		}
	}
}

func TestCallsBackOffFromTheProgram(t *testing.T) {
	cfg := Default()
	cfg.Command = []string{"/bin/true"}
	if source, err := cfg.Source(discovery.Sidecar{}); err != nil || !source.Costly {
		t.Errorf("costly: %t, error: %v", source.Costly, err)
	}
}
