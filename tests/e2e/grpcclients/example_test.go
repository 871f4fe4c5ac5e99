package grpcclients

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/rpc/client"
	"github.com/starlingmesh/starling/tests/clustertest"
)

// buildExample builds examples/java in a copy that has the layout of the repository, and returns the jar.
func buildExample(t *testing.T) string {
	t.Helper()
	need(t, clients["java"].program, clients["java"].needs)
	root := t.TempDir()
	for _, dir := range []string{"examples/java", "rpc/starling"} {
		if err := os.CopyFS(filepath.Join(root, dir), os.DirFS("../../../"+dir)); err != nil {
			t.Fatal(err)
		}
	}
	mvn := exec.CommandContext(t.Context(), "mvn", "-q", "-B", "package")
	mvn.Dir = filepath.Join(root, "examples/java")
	if out, err := mvn.CombinedOutput(); err != nil {
		t.Fatalf("mvn: %v\n%s", err, out)
	}
	return filepath.Join(mvn.Dir, "target/shop.jar")
}

func TestTheJavaExampleServesCallsAndReconnects(t *testing.T) {
	jar := buildExample(t)
	w := clustertest.Start(t, localcluster.Options{Nodes: 2})
	largest := strings.Repeat("9", 4<<20) // with its envelope, it is above the default limit of gRPC
	w.Serve(w.Node(2), "shop.price", func(context.Context, *client.Request) (client.Payload, error) {
		return client.Text(largest), nil
	})

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	java := exec.CommandContext(ctx, "java", "-jar", jar)
	java.Env = append(os.Environ(), "STARLING_SOCKET="+w.Node(1).Socket())
	java.Stderr = os.Stderr
	input, err := java.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := java.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := java.Start(); err != nil {
		t.Fatal(err)
	}
	output := bufio.NewReader(stdout)
	// ask enters an item, and compares the beginnings of the sorted lines that the example prints.
	ask := func(item string, want ...string) {
		t.Helper()
		fmt.Fprintln(input, item)
		got := make([]string, len(want))
		for i := range got {
			if got[i], err = output.ReadString('\n'); err != nil {
				t.Fatalf("read the results for %s: %v", item, err)
			}
		}
		slices.Sort(got)
		if !slices.EqualFunc(got, want, strings.HasPrefix) {
			t.Fatalf("%s: got %.80q, want %.80q", item, got, want)
		}
	}
	awaitServing := func() {
		t.Helper()
		w.Await("the example serves", 10*time.Second, func() error {
			v, err := w.Node(2).Client().Call(ctx, "node-1", "shop.price", client.Text("pear"))
			if err == nil && v.Payload.String() != "60" {
				return fmt.Errorf("got %+v", v)
			}
			return err
		})
	}

	awaitServing()
	ask("apple", "node-1 45\n", "node-2 "+largest+"\n")
	ask("plum", "node-1 not_found\n", "node-2 9", "not all instances have replied; the outcome is some\n")
	for _, stop := range []func(){w.Node(1).Kill, w.Node(1).Stop} {
		stop()
		// The status is UNAVAILABLE, or UNKNOWN if the library notices the closed connection only while it sends.
		ask("apple", "call failed: ")
		if err := w.Restart(ctx, w.Node(1)); err != nil {
			t.Fatal(err)
		}
		awaitServing()
	}
	w.Await("both nodes know each other", 10*time.Second, func() error { return w.Complete(2) })
	ask("apple", "node-1 45\n", "node-2 9")

	if err := input.Close(); err != nil {
		t.Fatal(err)
	}
	if err := java.Wait(); err != nil {
		t.Errorf("the example did not exit with its input: %v", err)
	}
}
