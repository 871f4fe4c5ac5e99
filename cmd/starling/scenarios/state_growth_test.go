package scenarios

import (
	"fmt"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

func TestCountersDoNotGrowWhileNodesAreReplaced(t *testing.T) {
	quick.SkipHeavy(t)
	const nodes, rounds, keys = 3, 6, 10
	inCluster(t, nodetest.Options{Nodes: nodes, NoApps: true, Config: "state: {groups: [shop]}"}, func(t *testing.T, w world) {
		added := 0
		count := func(n *nodetest.Node) {
			added++
			for _, bucket := range []string{"views", "views@shop"} {
				if added > 1 {
					w.awaitOutput(n, 15*time.Second, fmt.Sprint("state get ", bucket, " ", keys-1), 0, fmt.Sprint(added-1))
				}
				for key := range keys {
					if sum, err := n.Client().Bucket(bucket).Add(w.Context(), fmt.Sprint(key), 1); err != nil || sum != int64(added) {
						t.Fatalf("R8: addition %d to %s/%d: %d, %v", added, bucket, key, sum, err)
					}
				}
			}
		}
		size := func() float64 {
			w.Sleep(2 * time.Second)
			return w.Node(1).Metrics()["starling_state_bytes"]
		}
		for _, n := range w.Nodes() {
			count(n)
		}
		first := size()
		for round := range rounds {
			for _, n := range w.Nodes() {
				n.Stop()
				n.Start()
				w.awaitComplete(10 * time.Second)
				count(n)
			}
			if now := size(); now != first || first == 0 {
				t.Fatalf("R14: the state had %v bytes, and has %v after %d deployments", first, now, round+1)
			}
		}
	})
}

func TestTheMemoryOfDeletedKeysIsVisible(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 2, NoApps: true}, func(t *testing.T, w world) {
		w.must(w.Node(1), "state add rate ada --keep 1s")
		w.must(w.Node(1), "state add rate bob --keep 1s")
		w.Sleep(2 * time.Second)
		wantWords(t, "the buckets", oneLine(w.must(w.Node(2), "state list")), "deleted and expired keys", "rate 2 848 accepted")
		w.awaitFinding(w.Node(2), time.Second, "keys: 2, with 1 KiB, most of it in the bucket rate")
	})
}

func TestAMirrorShowsAWriteWhenItHasReturned(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 1, NoApps: true}, func(t *testing.T, w world) {
		ctx := w.Context()
		for name, write := range map[string]func(b *client.Bucket, i int) error{
			"put":  func(b *client.Bucket, i int) error { return b.Put(ctx, "k", client.Text(fmt.Sprint(i))) },
			"hold": func(b *client.Bucket, i int) error { return b.Hold(ctx, "k", client.Text(fmt.Sprint(i))) },
			"add":  func(b *client.Bucket, i int) error { _, err := b.Add(ctx, "k", int64(i)); return err },
		} {
			b := w.Node(1).Client().Bucket(name)
			mirror, err := b.Mirror(ctx)
			check(t, err)
			began := time.Now()
			for i := range 100 {
				check(t, write(b, i))
				if v, _ := mirror.Value("k"); v.String() != fmt.Sprint(i) {
					t.Fatalf("after %s %d, the mirror has %q", name, i, v.String())
				}
				check(t, b.Delete(ctx, "k"))
				check(t, b.Delete(ctx, "k")) // changes nothing
				if v, exists := mirror.Value("k"); exists {
					t.Fatalf("after a deletion, the mirror has %q", v.String())
				}
			}
			if took := time.Since(began); took > time.Second {
				t.Errorf("%s: the writes have waited for %v", name, took)
			}
		}
	})
}
