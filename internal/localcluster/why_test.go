package localcluster_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/localcluster"
	"github.com/starlingmesh/starling/internal/localcluster/clustertest"
)

// The output must contain the names of the source, the failed member, and the members that reported it.
func TestTheEvidenceAboutAKilledMemberIsTold(t *testing.T) {
	w := clustertest.Start(t, localcluster.Options{Nodes: 4, NoApps: true, Faults: true})
	b, dead := w.Node(1), w.Node(4)
	why := func(about string) (string, int) {
		return w.Run("members", "--why", about, "--socket", b.Socket(), "--admin-socket", b.AdminSocket())
	}
	said, code := why(dead.Name)
	if code != 0 {
		t.Fatalf("exit code %d: %s", code, said)
	}
	wantWords(t, "a living member", said, dead.Name+" (", ") has been alive for ", dead.Address(), "file", "contact")
	said, _ = why(dead.Address())
	wantWords(t, "its address", said, dead.Name+" (", ") has been alive for ")

	dead.Kill()
	w.Await("it is told with its accusers", 6*time.Second, func() error {
		if said, _ = why(dead.Name); !strings.Contains(said, ") has been down for ") || !strings.Contains(said, "reported down by node-") {
			return fmt.Errorf("the output is %s", said)
		}
		return nil
	})

	said, code = w.Run("fault", "cut", "node-44", "--socket", b.Socket(), "--admin-socket", b.AdminSocket())
	if code == 0 {
		t.Error("a fault for an unknown member was accepted")
	}
	wantWords(t, "a fault for nobody", said, `no other member has the name, ID, address or zone "node-44"`)
	if said, code = w.Run("fault", "cut", "node-2", "--for", "1s", "--socket", b.Socket(), "--admin-socket", b.AdminSocket()); code != 0 {
		t.Errorf("a fault for a known member was rejected: %s", said)
	}
}
