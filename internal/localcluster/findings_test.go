package localcluster_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/localcluster"
	"github.com/starlingmesh/starling/internal/localcluster/clustertest"
	"github.com/starlingmesh/starling/overlay/keys"
	"github.com/starlingmesh/starling/rpc/client"
)

// awaitFinding waits until `starling check` on a node prints all words.
func awaitFinding(w *clustertest.Cluster, b *localcluster.Node, words ...string) {
	w.Await(b.Name+" finds "+words[0], 30*time.Second, func() error {
		said, _ := w.Run("check", "--socket", b.Socket())
		for _, word := range words {
			if !strings.Contains(said, word) {
				return errors.New(said)
			}
		}
		return nil
	})
}

func TestACacheFileThatCannotBeWrittenIsAFinding(t *testing.T) {
	w := clustertest.Start(t, localcluster.Options{Nodes: 2, NoApps: true, Change: func(_ string, s *localcluster.Settings) {
		s.Sources += ", cache_file: /dev/null/contacts" // no directory
	}})
	awaitFinding(w, w.Node(1), "fail  discovery.cache_file can be written", "not a directory", "hint: free space")
}

func TestAnApplicationThatRepliesTooLateIsNamed(t *testing.T) {
	w := clustertest.Start(t, localcluster.Options{Nodes: 2})
	for range 3 {
		_, err := w.Node(1).Client().Multicall(t.Context(), localcluster.SleepMethod, client.Text("1h"), client.Timeout(time.Second)) // it expires
		if err != nil {
			t.Fatal(err)
		}
	}
	awaitFinding(w, w.Node(2), "fail  applications keep up with their requests", "the last one for "+localcluster.SleepMethod+" of the application ")
}

func TestASidecarWithTooLittleCPUTimeIsNamed(t *testing.T) {
	w := clustertest.Start(t, localcluster.Options{Nodes: 2})
	slow := w.Node(2)
	w.Await("the node finds it", 30*time.Second, func() error {
		slow.Pause()
		<-time.After(200 * time.Millisecond) // it always expires
		slow.Resume()
		said, _ := w.Run("check", "--socket", slow.Socket())
		if !strings.Contains(said, "fail  the sidecar gets enough CPU time") {
			return errors.New(said)
		}
		return nil
	})
	said, _ := w.Run("top", "--socket", w.Node(1).Socket())
	for line := range strings.Lines(said) {
		if strings.HasPrefix(line, slow.Name) && !strings.Contains(line, "cpu: ") {
			t.Errorf("the other node does not show it: %s", said)
		}
	}
}

func TestRejectedNodesAndMembersThatGoDownTogetherAreNamed(t *testing.T) {
	w := startAll(t, localcluster.Options{Nodes: 5, Change: func(name string, s *localcluster.Settings) {
		if name == "node-5" {
			s.Security = "{key: " + keys.New().Reveal() + "}"
		}
	}})
	w.Await("the members know each other", 30*time.Second, func() error { return w.Complete(4, w.Node(5)) })
	awaitFinding(w, w.Node(1), "note  other nodes are accepted", "127.0.0.1 was rejected", "hint: if this node should be a member: ")
	w.Node(3).Kill()
	w.Node(4).Kill()
	awaitFinding(w, w.Node(1), "fail  no members went down together", "2 of 4 members", "node-3, node-4", "hint: this is a network partition")
}
