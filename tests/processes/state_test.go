package processes

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/internal/testing/apiclient"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
	"github.com/starlingmesh/starling/rpc/starling/v1/starlingv1connect"
	"github.com/starlingmesh/starling/tests/clustertest"
)

// lines collects the output of several processes.
type lines struct {
	mu  sync.Mutex // guards all
	all bytes.Buffer
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all.Write(p)
}

func (l *lines) has(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.all.String(), text)
}

// Each node runs `starling lead` and holds an entry. When a sidecar is killed, its entry disappears, and another node leads.
func TestEntriesAndRolesOfAKilledSidecarEnd(t *testing.T) {
	quick.SkipHeavy(t)
	w := clustertest.Start(t, localcluster.Options{Nodes: 3})
	out := &lines{}
	start := func(args ...string) {
		c := exec.CommandContext(t.Context(), clustertest.Binary(), args...)
		c.Stdout, c.Stderr = out, out
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Wait() }) // t.Context has ended
	}
	wantEntries := func(bucket string, nodes ...*localcluster.Node) {
		t.Helper()
		w.Await(fmt.Sprintf("%d nodes have entries in %s", len(nodes), bucket), 2*time.Second, func() error {
			for _, b := range nodes {
				state := starlingv1connect.NewStateServiceClient(apiclient.New(client.HTTPClient(b.Socket())))
				r, err := state.ListEntries(t.Context(), &starlingv1.ListEntriesRequest{Bucket: bucket})
				if err != nil {
					return err
				}
				var names []string
				for _, e := range r.GetEntries() {
					names = append(names, e.GetNode())
				}
				slices.Sort(names)
				var want []string
				for _, b := range nodes {
					want = append(want, b.Name)
				}
				if !slices.Equal(names, want) {
					return fmt.Errorf("%s has entries of %v", b.Name, names)
				}
			}
			return nil
		})
	}
	for _, b := range w.Nodes() {
		start("state", "put", "online", "sidecar", "yes", "--hold", "--socket", b.Socket())
		start("lead", "billing", "--socket", b.Socket(), "--", "sh", "-c", "echo "+b.Name+" leads; exec sleep 1000")
		if b == w.Node(1) {
			w.Await("the first node leads", 2*time.Second, func() error { return leads(out, b) })
		}
	}
	wantEntries("online", w.Nodes()...)
	wantEntries("starling.leader", w.Nodes()...)
	w.Node(1).Kill()
	wantEntries("online", w.Node(2), w.Node(3))
	w.Await("another node leads", 2*time.Second, func() error {
		if leads(out, w.Node(2)) != nil {
			return leads(out, w.Node(3))
		}
		return nil
	})

	if err := w.Restart(w.WaitContext(10*time.Second), w.Node(1)); err != nil { // the commands on this node still run
		t.Fatal(err)
	}
	wantEntries("online", w.Nodes()...)
	wantEntries("starling.leader", w.Nodes()...)
}

func TestLeadWarnsIfTheMajorityIsNotSafe(t *testing.T) {
	quick.SkipHeavy(t)
	w := clustertest.Start(t, localcluster.Options{Nodes: 2, NoApps: true, Change: func(name string, s *localcluster.Settings) {
		if name == "node-1" {
			s.Sources = "[]"
		}
	}})
	out := &lines{}
	c := exec.CommandContext(t.Context(), clustertest.Binary(), "lead", "--majority", "billing", "--socket", w.Node(1).Socket(), "--",
		"sleep", "1000")
	c.Stderr, c.Cancel = out, func() error { return c.Process.Signal(os.Interrupt) }
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Wait() }) // t.Context has ended
	w.Await("the command has printed a warning", 10*time.Second, func() error {
		if !out.has("in spite of --majority: discovery does not list all 2 members") {
			return errors.New("it has not")
		}
		return nil
	})
}

// With --majority, a command ends when its node sees only a minority of the members, and starts again later.
func TestWithoutAMajorityNoNodeLeads(t *testing.T) {
	quick.SkipHeavy(t)
	w := clustertest.Start(t, localcluster.Options{Nodes: 3, NoApps: true})
	out, notices := &lines{}, &lines{}
	c := exec.CommandContext(t.Context(), clustertest.Binary(), "lead", "--majority", "billing", "--socket", w.Node(1).Socket(), "--",
		"sh", "-c", "trap 'echo stops; exit' TERM; echo leads; sleep 1000 & wait")
	c.Stdout, c.Stderr, c.Cancel = out, notices, func() error { return c.Process.Signal(os.Interrupt) }
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Wait() }) // t.Context has ended
	want := func(text string) {
		t.Helper()
		w.Await("the command has printed "+strconv.Quote(text), 2*time.Second, func() error {
			if !out.has(text) {
				first, _ := w.Run("status", "--socket", w.Node(1).Socket())
				second, _ := w.Run("status", "--socket", w.Node(2).Socket())
				return fmt.Errorf("it has not:\n%s\n%s", first, second)
			}
			return nil
		})
	}
	want("leads\n")
	for _, b := range w.Except(w.Node(1)) {
		w.Meet(w.Node(1), b)
	}
	// With only node-3 in its file, the next process of node-2 would rightly wait for that node.
	w.Await("node-2 has saved all members", time.Second, func() error {
		saved, err := os.ReadFile(w.Node(2).Socket() + ".members")
		if err != nil || bytes.Count(saved, []byte(`"name"`)) != 3 {
			return fmt.Errorf("the file has %s: %w", saved, err)
		}
		return nil
	})
	w.Node(2).Kill()
	w.Node(3).Kill()
	want("leads\nstops\n")
	if err := w.Restart(w.WaitContext(10*time.Second), w.Node(2)); err != nil {
		t.Fatal(err)
	}
	want("leads\nstops\nleads\n")
	if !notices.has("stopping the command: ") || !notices.has("majority") {
		t.Error("lead has not printed why it stopped the command")
	}
}

// A shell does not pass signals on. Its children would continue the work while another node leads.
func TestTheChildrenOfACommandEndWithItsRole(t *testing.T) {
	quick.SkipHeavy(t)
	for name, end := range map[string]func(w *clustertest.Cluster, lead, shell int) error{
		"the sidecar is killed after Ctrl-Z": func(w *clustertest.Cluster, lead, _ int) error {
			defer w.Node(1).Kill()
			return syscall.Kill(lead, syscall.SIGTSTP)
		},
		"the shell is killed":         func(_ *clustertest.Cluster, _, shell int) error { return syscall.Kill(shell, syscall.SIGKILL) },
		"starling lead is terminated": func(_ *clustertest.Cluster, lead, _ int) error { return syscall.Kill(lead, syscall.SIGTERM) },
		"starling lead is killed": func(w *clustertest.Cluster, lead, _ int) error {
			awaitGuard(t, w, lead)
			return syscall.Kill(lead, syscall.SIGKILL)
		},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := exec.LookPath("pgrep"); err != nil && name == "starling lead is killed" {
				t.Skip("needs pgrep, from the package procps, which .ci/run installs")
			}
			w := clustertest.Start(t, localcluster.Options{Nodes: 1, NoApps: true})
			lead, shell, out := leadScript(t, w, `(trap 'echo stops; exit' TERM; sleep 60 & echo $$; wait; echo continued); true`)
			if err := end(w, lead, shell); err != nil {
				t.Fatal(err)
			}
			var last string
			if _, err := fmt.Fscanln(out, &last); last != "stops" {
				t.Errorf("the child of the shell got no SIGTERM: %q, %v", last, err)
			}
		})
	}
}

// Many programs take a second SIGTERM as the order to exit without their cleanup.
func TestACommandGetsOneSIGTERMIfLeadIsKilled(t *testing.T) {
	quick.SkipHeavy(t)
	if _, err := exec.LookPath("pgrep"); err != nil {
		t.Skip("needs pgrep, from the package procps, which .ci/run installs")
	}
	t.Parallel()
	w := clustertest.Start(t, localcluster.Options{Nodes: 1, NoApps: true})
	// The shell counts signals without a pause, and ends some rounds after the first one.
	script := `trap 'n=$((n+1))' TERM; n=0; i=0; echo $$; while [ $i -lt 50000 ]; do i=$((i+n)); done; echo $n`
	lead, _, out := leadScript(t, w, script)
	awaitGuard(t, w, lead)
	if err := syscall.Kill(lead, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if signals, err := io.ReadAll(out); string(signals) != "1\n" {
		t.Errorf("the command got %q signals: %v", signals, err)
	}
}

func TestACommandThatIgnoresSIGTERMIsKilled(t *testing.T) {
	if testing.Short() {
		t.Skip("it waits for 10 seconds")
	}
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		t.Run("starling lead is "+signal.String(), func(t *testing.T) {
			if _, err := exec.LookPath("pgrep"); err != nil {
				t.Skip("needs pgrep, from the package procps, which .ci/run installs")
			}
			t.Parallel()
			w := clustertest.Start(t, localcluster.Options{Nodes: 1, NoApps: true})
			lead, _, out := leadScript(t, w, `trap '' TERM; echo $$; sleep 60; echo survived`)
			awaitGuard(t, w, lead)
			if err := syscall.Kill(lead, signal); err != nil {
				t.Fatal(err)
			}
			if rest, err := io.ReadAll(out); len(rest) > 0 || err != nil { // the output ends with the last process
				t.Errorf("the command was not killed: %q, %v", rest, err)
			}
		})
	}
}

// leadScript runs `starling lead` with a script whose first line of output is the process ID of its shell. It returns both process IDs,
// and the rest of the output.
func leadScript(t *testing.T, w *clustertest.Cluster, script string) (lead, shell int, output io.Reader) {
	t.Helper()
	c := exec.CommandContext(t.Context(), clustertest.Binary(), "lead", "cleanup", "--socket", w.Node(1).Socket(), "--", "sh", "-c", script)
	out, in, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = out.Close() })
	c.Stdout = in
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // as in a shell; otherwise the kernel may discard SIGTSTP
	if err := errors.Join(c.Start(), in.Close()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Wait() }) // t.Context has ended
	if _, err := fmt.Fscanln(out, &shell); err != nil {
		t.Fatal(err)
	}
	return c.Process.Pid, shell, out
}

// awaitGuard waits for the process that ends the command if `starling lead` is killed.
func awaitGuard(t *testing.T, w *clustertest.Cluster, lead int) {
	t.Helper()
	w.Await("the guard runs", time.Second, func() error {
		return exec.CommandContext(t.Context(), "pgrep", "-P", strconv.Itoa(lead), "-f", "lead-guard").Run()
	})
}

func leads(out *lines, b *localcluster.Node) error {
	if !out.has(b.Name + " leads\n") {
		return fmt.Errorf("%s does not lead", b.Name)
	}
	return nil
}
