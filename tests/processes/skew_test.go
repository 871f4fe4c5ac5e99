package processes

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/tests/clustertest"
)

// unsigned is a commit whose nodes are rejected, because they sign nothing (see docs/contributing/decisions.md).
// Its clients work.
const unsigned = "ed13d33348d33e18af0357811a75b0ab095383e2"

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
