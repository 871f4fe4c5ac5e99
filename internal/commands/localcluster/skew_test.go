package localcluster_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/commands/localcluster"
	"github.com/starlingmesh/starling/internal/commands/localcluster/clustertest"
	"github.com/starlingmesh/starling/rpc/client"
)

const (
	// oldest is the commit of the oldest version whose nodes work with this one. It is older than the release 0.2.0.
	// `make compat` checks the releases.
	oldest = "eae1566d42d985319faf316cedd4e29301048d3b"
	// unsigned is a commit whose nodes are rejected, because they sign nothing (see docs/decisions.md). Its clients work.
	unsigned = "ed13d33348d33e18af0357811a75b0ab095383e2"
)

// build builds an old version from the history of the repository. With go run and -trimpath, the program stays in the build cache.
func build(t *testing.T, commit string) string {
	t.Helper()
	dir := t.TempDir()
	if err := exec.CommandContext(t.Context(), "git", "cat-file", "-e", commit+"^{commit}").Run(); err != nil {
		t.Skipf("the history of the repository does not contain the commit %s; run `git fetch --unshallow`: %v", commit, err)
	}
	script := `git -C "$(git rev-parse --show-toplevel)" archive ` + commit + ` | tar -x -C "$1" && cd "$1" && go run -buildvcs=false -trimpath -exec cp ./cmd/starling "$1/starling"`
	if out, err := exec.CommandContext(t.Context(), "sh", "-c", script, "sh", dir).CombinedOutput(); err != nil {
		t.Fatalf("build the commit %s: %v\n%s", commit, err, out)
	}
	return filepath.Join(dir, "starling")
}

// asNode2 makes node-2 of a cluster run another program.
func asNode2(t *testing.T, program string) func(name string) []string {
	t.Helper()
	wrapper := filepath.Join(t.TempDir(), "old")
	if err := os.WriteFile(wrapper, []byte("#!/bin/sh\nshift\nexec "+program+" \"$@\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	return func(name string) []string {
		if name == "node-2" {
			return []string{wrapper}
		}
		return nil
	}
}

func TestNodesOfTheOldestSupportedVersionWorkWithThisOne(t *testing.T) {
	if testing.Short() {
		t.Skip("it builds an old version")
	}
	w := clustertest.Start(t, localcluster.Options{
		Nodes: 3, Wrap: asNode2(t, build(t, oldest)), Change: func(_ string, s *localcluster.Settings) { s.ExtraYAML = clustertest.HTTP },
	})
	for _, n := range w.Nodes() {
		w.WantVerdicts(w.Multicall(n), w.Nodes(), client.Replied)
	}
	for _, pair := range [][2]*localcluster.Node{{w.Node(1), w.Node(2)}, {w.Node(2), w.Node(1)}} {
		from, to := pair[0], pair[1]
		method, received := "from."+from.Name, make(chan struct{}, 1)
		w.Serve(to, method, func(context.Context, *client.Request) (client.Payload, error) {
			select {
			case received <- struct{}{}:
			default:
			}
			return client.Payload{}, nil
		})
		w.Await("a broadcast of "+from.Name+" has reached "+to.Name, time.Second, func() error {
			if _, err := from.Client().Abcast(t.Context(), method, client.Text("hi")); err != nil {
				return err
			}
			select {
			case <-received:
				return nil
			default:
				return errors.New("it has not arrived")
			}
		})
	}
	wantEntriesWithout(t, w, w.Node(2))
}

// wantEntriesWithout checks that nodes share entries, and that an old node has not received a message that it does not know.
func wantEntriesWithout(t *testing.T, w *clustertest.Cluster, old *localcluster.Node) {
	t.Helper()
	for _, from := range w.Except(old) {
		if said, code := w.Run("state", "put", "online", from.Name, "yes", "--socket", from.Socket()); code != 0 {
			t.Fatal(said)
		}
		for _, to := range w.Except(old) {
			w.Await(to.Name+" has the entry of "+from.Name, time.Second, func() error {
				if said, _ := w.Run("state", "list", "online", from.Name, "--socket", to.Socket()); !strings.Contains(said, "yes") {
					return errors.New(said)
				}
				return nil
			})
		}
	}
	for name, n := range w.Metrics(old) {
		if strings.HasPrefix(name, "starling_overlay_unread_total") && n > 0 {
			t.Errorf("%s: %s is %v", old.Name, name, n)
		}
	}
}

func TestNodesWithoutSignaturesAreRejectedAndTheirClientsWork(t *testing.T) {
	if testing.Short() {
		t.Skip("it builds an old version")
	}
	old := build(t, unsigned)
	w := startAll(t, localcluster.Options{
		Nodes: 3, Wrap: asNode2(t, old), Change: func(_ string, s *localcluster.Settings) { s.ExtraYAML = clustertest.HTTP },
	})

	w.Await("the old node and the others have rejected each other because of the version", 10*time.Second, func() error {
		for _, n := range w.Nodes() {
			if w.Refused(n, "incompatible_version") == 0 {
				return fmt.Errorf("%s has no such rejection: %v", n.Name, w.Metrics(n))
			}
		}
		return nil
	})
	wantUndisturbed(t, w, 2, w.Node(2))

	c, err := client.Dial(t.Context(), client.Options{Socket: w.Node(2).Socket()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if a, err := c.Multicall(t.Context(), localcluster.EchoMethod, client.Text("hi")); err != nil || a.Summary.Replied != 1 {
		t.Errorf("a call through the old sidecar: %+v, %v", a, err)
	}
	_, err = c.Multicall(t.Context(), localcluster.EchoMethod, client.Text("hi"), client.AllApplications())
	if rejected, ok := errors.AsType[*client.Error](err); !ok || rejected.Code != "SIDECAR_TOO_OLD" {
		t.Errorf("a feature that the sidecar does not know: %v, want the code SIDECAR_TOO_OLD", err)
	}
	if said, _ := w.Run("top", "--once", "--interval", "100ms", "--socket", w.Node(2).Socket()); !regexp.MustCompile(`(?m)^node-2 .*too old`).MatchString(said) {
		t.Errorf("top prints\n%s", said)
	}
	call := exec.CommandContext(t.Context(), old, "call", "node-3", localcluster.EchoMethod, "hi", "--socket", w.Node(1).Socket())
	if out, err := call.CombinedOutput(); err != nil {
		t.Errorf("the old program cannot use the new sidecar: %v: %s", err, out)
	}
}

// startAll starts a cluster in which some nodes will reject each other. It does not wait until all nodes know each other.
func startAll(t *testing.T, o localcluster.Options) *clustertest.Cluster {
	t.Helper()
	w := clustertest.New(t, o)
	if err := w.Start(w.WaitContext(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	return w
}

// wantUndisturbed checks that the members know each other and no other nodes, and that they reply to each other.
func wantUndisturbed(t *testing.T, w *clustertest.Cluster, members int, strangers ...*localcluster.Node) {
	t.Helper()
	w.Await("the members know each other and nobody else", 10*time.Second, func() error { return w.Complete(members, strangers...) })
	for _, b := range w.Except(strangers...) {
		if a := w.Multicall(b); a.Summary.Asked != members || a.Summary.Replied != members {
			t.Errorf("%s: %d asked, %d replied, want %d: %+v", b.Name, a.Summary.Asked, a.Summary.Replied, members, a.Verdicts)
		}
	}
}
