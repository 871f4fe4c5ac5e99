package processes

import (
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/starlingmesh/starling/cmd/starling/localcluster"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/tests/clustertest"
)

func TestATestClusterRunsInTheBackgroundUntilItIsStopped(t *testing.T) {
	quick.SkipHeavy(t)
	tmp := tempDir(t)
	c := exec.CommandContext(t.Context(), clustertest.Binary(), "dev", "--nodes", "1", "-o", "json")
	c.Env, c.Stderr = append(os.Environ(), "TMPDIR="+tmp), os.Stderr // its standard input is /dev/null
	out, err := c.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	var cluster struct {
		Nodes []struct{ Name, Socket string }
	}
	if err := json.NewDecoder(out).Decode(&cluster); err != nil || len(cluster.Nodes) != 1 {
		t.Fatalf("the output has %v, want one node: %v", cluster, err)
	}
	call := exec.CommandContext(t.Context(), clustertest.Binary(), "call", cluster.Nodes[0].Name, "demo.echo", "hello", "--socket", cluster.Nodes[0].Socket)
	if reply, err := call.CombinedOutput(); err != nil {
		t.Errorf("the node does not reply: %v: %s", err, reply)
	}
	withoutSocket := func() string {
		members := exec.CommandContext(t.Context(), clustertest.Binary(), "members")
		members.Env = append(os.Environ(), "TMPDIR="+tmp, "STARLING_SOCKET="+tmp+"/absent.sock")
		said, _ := members.CombinedOutput()
		return string(said)
	}
	if said := withoutSocket(); !strings.HasSuffix(said, "  export STARLING_SOCKET="+cluster.Nodes[0].Socket+"\n") {
		t.Errorf("the error about a missing sidecar does not name the cluster:\n%s", said)
	}
	if err := c.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := c.Wait(); err != nil {
		t.Errorf("after SIGTERM it ended with %v", err)
	}
	if said := withoutSocket(); strings.Contains(said, "export") {
		t.Errorf("the error names a cluster that has ended:\n%s", said)
	}
	wantNothingLeft(t, tmp)
}

func TestTheOnlyNodeDoesNotLookForItsOldAddress(t *testing.T) {
	quick.SkipHeavy(t)
	w := clustertest.Start(t, localcluster.Options{Nodes: 1})
	w.Node(1).Kill()
	if err := w.Restart(w.WaitContext(10*time.Second), w.Node(1)); err != nil {
		t.Fatal(err)
	}
	said, code := w.Run("multicall", "starling.ping", "--timeout", "30s", "--socket", w.Node(1).Socket())
	if code != 0 {
		t.Errorf("a call to all nodes ends with code %d:\n%s", code, said)
	}
}
