package localcluster_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/localcluster"
	"github.com/starlingmesh/starling/internal/localcluster/clustertest"
)

// All nodes stop. One has saved the entries, one could not, and one has crashed.
func TestSettingsAndCountersSurviveWhenAllNodesStop(t *testing.T) {
	dir := t.TempDir()
	w := clustertest.Start(t, localcluster.Options{Nodes: 3, NoApps: true, Change: func(name string, s *localcluster.Settings) {
		folder := filepath.Join(dir, name)
		if name == "node-2" {
			folder = "/dev/null/state" // no directory
		}
		s.ExtraYAML = fmt.Sprintf("state: {folder: %q}\n", folder)
	}})
	run := func(args ...string) string {
		t.Helper()
		said, code := w.Run(append(append([]string{"state"}, args...), "--socket", w.Node(1).Socket())...)
		if code != 0 {
			t.Fatalf("%v: %s", args, said)
		}
		return said
	}
	run("put", "flags", "dark-mode", "on", "--policy", "lww")
	run("put", "online", "ada", "web", "--policy", "owned")
	run("put", "flags", "sale", "on", "--keep", "1h")
	run("add", "visits", "today", "2")
	awaitFinding(w, w.Node(2), "fail  settings and counters can be saved", "not a directory", "hint: free space")

	w.Node(3).Kill()
	w.Node(2).Stop()
	w.Node(1).Stop()
	for _, b := range w.Nodes() {
		if err := w.Restart(w.WaitContext(30*time.Second), b); err != nil {
			t.Fatal(err)
		}
	}
	for _, b := range w.Nodes() {
		for bucket, want := range map[string]string{"flags": `KEY NODE EXPIRES VALUE dark-mode never on sale 2\S+Z on`, "visits": "KEY NODE VALUE today 2", "online": "KEY NODE VALUE"} {
			w.Await(b.Name+" has the entries of "+bucket, 30*time.Second, func() error {
				said, _ := w.Run("state", "list", bucket, "--socket", b.Socket())
				if !regexp.MustCompile("^" + want + "$").MatchString(strings.Join(strings.Fields(said), " ")) {
					return errors.New(said)
				}
				return nil
			})
		}
	}

	backup, err := os.ReadFile(filepath.Join(dir, "node-1", "entries"))
	if err != nil {
		t.Fatal(err)
	}
	copied := filepath.Join(dir, "backup")
	if err := os.WriteFile(copied, backup, 0o600); err != nil {
		t.Fatal(err)
	}
	run("delete", "flags", "dark-mode")
	if said := run("restore", copied); !strings.HasPrefix(said, "restored 1 of 3 keys, saved on ") {
		t.Error(said)
	}
	if said := run("list", "flags"); !strings.Contains(said, "on") {
		t.Error(said)
	}
}
