package scenarios

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/buckets"
)

func TestAForcedRestoreTakesTheIntactBlocksOfADamagedFile(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 1, NoApps: true, ConfigOf: func(n *nodetest.Node) string {
		return fmt.Sprintf("state: {folder: %q}", stateFolder(n))
	}}, func(t *testing.T, w world) {
		n, backup := w.Node(1), filepath.Join(t.TempDir(), "backup")
		keys := []string{"first", "middle", "last"}
		for _, key := range keys {
			w.must(n, "state put flags "+key+" value-of-"+key)
			w.Sleep(time.Minute)
		}
		data, err := os.ReadFile(filepath.Join(stateFolder(n), "entries"))
		check(t, err)
		check(t, os.WriteFile(backup, bytes.Replace(data, []byte("of-middle"), []byte("of-muddle"), 1), 0o600))
		for _, key := range keys {
			w.must(n, "state delete flags "+key)
		}

		w.awaitOutput(n, 0, "state restore "+backup, 1, "the file is damaged; add --force")
		w.awaitOutput(n, 0, "state restore --force "+backup, 1,
			"restored 2 of 2", "skipped the damaged bytes", "deleted keys can return")

		wantWords(t, "the entries", w.must(n, "state list flags"), "value-of-first", "value-of-last")
	})
}

func TestARestoreMergesCountsAndWritesAllSiblingsOrNamesTheKey(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 2, NoApps: true, ConfigOf: func(n *nodetest.Node) string {
		return fmt.Sprintf("state: {folder: %q}", stateFolder(n))
	}}, func(t *testing.T, w world) {
		first, second := w.Node(1), w.Node(2)
		w.must(first, "state put carts ada bread --policy siblings")
		w.must(first, "state put carts ada milk --context "+buckets.SiblingContext("carts", "ada"))
		w.must(first, "state add visits all 900")
		w.must(second, "state add visits all 100")
		w.awaitList(w.Nodes(), spread, "visits", "all 1000$")
		first.Stop()
		second.Stop()
		backup := filepath.Join(first.Dir(), "backup")
		check(t, os.Rename(filepath.Join(stateFolder(first), "entries"), backup))
		check(t, os.RemoveAll(stateFolder(second)))
		w.StartAll()
		w.awaitOutput(first, time.Minute, "state list", 0)
		w.must(second, "state add visits all")

		restore := func(n *nodetest.Node, wantCode int, words ...string) {
			t.Helper()
			said, code := w.run(n, "state restore "+backup)
			if err := hasWords(said, words...); err != nil || code != wantCode {
				t.Fatalf("exit code %d, want %d: %s", code, wantCode, said)
			}
		}
		for _, step := range []struct {
			node *nodetest.Node
			want string
		}{{first, "restored 2 of 2"}, {second, "restored 0 of 2"}} {
			restore(step.node, 0, step.want)
			w.awaitList(w.Nodes(), spread, "visits", "all 1001$")
			w.awaitList(w.Nodes(), spread, "carts", "milk .*bread$")
		}

		w.must(first, "state delete visits all")
		w.must(first, "state add visits all")
		w.must(first, "state delete carts ada")
		w.must(first, "state put carts ada tea --policy siblings")
		restore(first, 1, "restored 0 of 2", "ada in carts was not restored", "all in visits was not restored", "sum is 1000")

		w.must(first, "state delete visits all")
		w.must(first, "state delete carts ada")
		restore(first, 0, "restored 2 of 2")
		w.awaitList(w.Nodes(), spread, "visits", "all 1000$")
	})
}
