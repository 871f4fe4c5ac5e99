package localcluster_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/localcluster"
	"github.com/starlingmesh/starling/internal/localcluster/clustertest"
	"github.com/starlingmesh/starling/rpc/client"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
	"github.com/starlingmesh/starling/rpc/starling/v1/starlingv1connect"
)

// Both sides of a partition write. Afterwards all nodes show the same entries, and report which keys both sides have changed. The entries
// outlive their writers.
func TestSharedEntriesOutliveTheirWritersAndShowConflicts(t *testing.T) {
	w := clustertest.Start(t, localcluster.Options{Nodes: 3, NoApps: true, Faults: true})
	alone, others := w.Node(1), w.Except(w.Node(1))
	run := func(b *localcluster.Node, args ...string) string {
		t.Helper()
		said, code := w.Run(append(append([]string{"state"}, args...), "--socket", b.Socket())...)
		if code != 0 {
			t.Fatalf("%s: %v: %s", b.Name, args, said)
		}
		return said
	}
	everywhere := func(nodes []*localcluster.Node, bound time.Duration, words string, args ...string) {
		t.Helper()
		w.Await(fmt.Sprintf("%v has %q", args, words), bound, func() error {
			for _, b := range nodes {
				if said := strings.Join(strings.Fields(run(b, args...)), " "); !strings.HasSuffix(said, words) {
					return fmt.Errorf("%s shows %s", b.Name, said)
				}
			}
			return nil
		})
	}
	run(alone, "put", "flags", "dark-mode", "on", "--policy", "lww")
	run(alone, "add", "visits", "today", "2")
	everywhere(w.Nodes(), 2*time.Second, "dark-mode node-1 on", "list", "flags")

	for _, b := range others {
		w.Meet(alone, b)
	}
	fault(t, w, alone, "cut", "*")
	w.Await("both sides have noticed the partition", 15*time.Second, func() error {
		for _, b := range w.Nodes() {
			want := 1
			if b == alone {
				want = len(others)
			}
			if st, err := starlingv1connect.NewMembershipServiceClient(client.HTTPClient(b.Socket()), client.URL).GetStatus(t.Context(), &starlingv1.GetStatusRequest{}); err != nil || int(st.GetDown()) != want {
				return fmt.Errorf("for %s, %d nodes are down (%w)", b.Name, st.GetDown(), err)
			}
		}
		return nil
	})
	run(alone, "put", "flags", "dark-mode", "auto")
	run(alone, "add", "visits", "today", "3")
	run(others[0], "put", "flags", "dark-mode", "off")
	run(others[1], "add", "visits", "today", "4")
	if said, code := w.Run("fault", "clear", "--socket", alone.Socket()); code != 0 {
		t.Fatal(said)
	}
	everywhere(w.Nodes(), 30*time.Second, "today 9", "list", "visits")
	wantConflict(t, w, alone)

	for _, b := range w.Nodes() { // a rolling restart
		b.Kill()
		if err := w.Restart(w.WaitContext(30*time.Second), b); err != nil {
			t.Fatal(err)
		}
		everywhere([]*localcluster.Node{b}, 30*time.Second, "off", "list", "flags")
	}
	others[0].Kill()
	left := []*localcluster.Node{alone, others[1]}
	everywhere(left, 30*time.Second, "off", "list", "flags")
	run(alone, "delete", "flags", "dark-mode")
	everywhere(left, 30*time.Second, "KEY NODE VALUE", "list", "flags")
	everywhere(left, 30*time.Second, "today 9", "list", "visits")
}

// wantConflict wants the same conflict on each node, the partition as the node has seen it, and a failed check.
func wantConflict(t *testing.T, w *clustertest.Cluster, alone *localcluster.Node) {
	t.Helper()
	w.Await("all nodes report the conflict", 30*time.Second, func() error {
		for _, b := range w.Nodes() {
			other := "node-1"
			if b == alone {
				other = "node-2 node-3"
			}
			r, err := starlingv1connect.NewStateServiceClient(client.HTTPClient(b.Socket()), client.URL).ListConflicts(t.Context(), &starlingv1.ListConflictsRequest{})
			if err != nil {
				return err
			}
			var saw []string
			for _, c := range r.GetConflicts() {
				saw = append(saw, fmt.Sprint(c.GetBucket(), "/", c.GetKey(), " ", c.GetBothSides()))
				for _, v := range c.GetValues() {
					saw = append(saw, fmt.Sprintf("%s=%s", v.GetNode(), v.GetValue().GetData()))
				}
			}
			saw = append(saw, r.GetPartition().GetNodes()...)
			if got, want := strings.Join(saw, " "), "flags/dark-mode true node-2=off node-1=auto "+other; got != want {
				return fmt.Errorf("%s reports %q, want %q", b.Name, got, want)
			}
			if said, _ := w.Run("check", "--socket", b.Socket()); !strings.Contains(said, "run `starling state conflicts`") {
				return fmt.Errorf("%s: starling check does not report the conflict: %s", b.Name, said)
			}
		}
		return nil
	})
}
