package scenarios

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// The scripts of package catchup have the rules. These tests check that a whole node applies them.

const purgeWorkers = "multicall delete --node node-2"

// startPurgedWorker returns a worker that has run one purge, and the start of its process.
func startPurgedWorker(w world) (*cacheWorker, time.Time) {
	w.Sleep(time.Second)
	started := time.Now()
	c := startWorkerOf(w, started, forAllWorkers)
	w.Sleep(time.Minute)
	w.must(w.Node(1), purgeWorkers)
	w.Sleep(time.Second)
	return c, started
}

func TestAForkOfAnOldParentIsRecoveredAloneInEachOrderOfItsHandlers(t *testing.T) {
	inCluster(t, callerRecovers, func(t *testing.T, w world) {
		sibling, parent := startPurgedWorker(w)

		fresh := startWorkerOf(w, time.Now(), forAllWorkers)
		clearFirst := startWorkerOf(w, parent, forAllWorkers)
		clearLast := &cacheWorker{app: w.Node(2).ConnectStartedAt(parent, client.Options{})}
		check(t, clearLast.app.HandleWith(t.Context(), "delete", forAllWorkers, nodetest.Echo))
		w.Sleep(5 * time.Second)
		clearLast.app.Serve("clear", countInto(&clearLast.cleared))
		w.Sleep(time.Minute)

		wantWorkers(t, "1 deleted, 0 cleared", sibling)
		wantWorkers(t, "0 deleted, 0 cleared", fresh)
		wantWorkers(t, "0 deleted, 1 cleared", clearFirst, clearLast)
	})
}

func TestAWorkerThatNeverServesItsRecoveryCausesTheUsualOne(t *testing.T) {
	inCluster(t, callerRecovers, func(t *testing.T, w world) {
		sibling, parent := startPurgedWorker(w)

		w.Node(2).ConnectStartedAt(parent, client.Options{}).Serve("delete", nodetest.Echo)
		w.Sleep(time.Minute)

		wantWorkers(t, "1 deleted, 1 cleared", sibling)
	})
}

func TestAnotherSidecarRecoversAWorkerIfTheRulesDenyItsOwn(t *testing.T) {
	o := callerRecovers
	o.ConfigOf = func(n *nodetest.Node) string {
		if n.Name == "node-2" {
			return "api: {rules: [{name: clear, call_uids: []}]}"
		}
		return callerRecovers.ConfigOf(n)
	}
	inCluster(t, o, func(t *testing.T, w world) {
		sibling, parent := startPurgedWorker(w)

		fork := startWorkerOf(w, parent, forAllWorkers)
		w.Sleep(2 * time.Minute)

		wantWorkers(t, "1 deleted, 1 cleared", sibling)
		wantWorkers(t, "0 deleted, 1 cleared", fork)
	})
}

func TestAWorkerThatIsPausedThroughTwoRestartsIsRecoveredAlone(t *testing.T) {
	for _, end := range []func(*nodetest.Node){(*nodetest.Node).Stop, (*nodetest.Node).Kill} {
		inCluster(t, callerRecovers, func(t *testing.T, w world) {
			sibling, _ := startPurgedWorker(w)
			paused := startWorkerOf(w, time.Now(), forAllWorkers)
			restart := func() {
				end(w.Node(2))
				w.Node(2).Start()
				w.Sleep(time.Minute)
			}

			paused.app.Pause()
			restart()
			w.must(w.Node(1), purgeWorkers)
			restart()
			paused.app.Resume()
			w.Sleep(time.Minute)

			wantWorkers(t, "2 deleted, 0 cleared", sibling)
			wantWorkers(t, "0 deleted, 1 cleared", paused)
		})
	}
}

// Only node-1 names the recovery, and the worker is back before its new sidecar has met that node.
func TestAWorkerIsRecoveredOnceItsSidecarLearnsTheRecovery(t *testing.T) {
	inCluster(t, callerRecovers, func(t *testing.T, w world) {
		parent := time.Now()
		w.Node(2).Stop()
		w.Partition(w.Node(2))
		w.Sleep(time.Second)
		w.Node(2).Start()
		fork := startWorkerOf(w, parent, forAllWorkers)
		w.Sleep(time.Minute)
		wantWorkers(t, "0 deleted, 0 cleared", fork)

		w.Heal()
		w.Sleep(2 * time.Minute)

		wantWorkers(t, "0 deleted, 1 cleared", fork)
	})
}

func TestTheNextSidecarRepeatsAWorkersRecoveryThatAStopHasCut(t *testing.T) {
	inCluster(t, callerRecovers, func(t *testing.T, w world) {
		_, parent := startPurgedWorker(w)
		var runs atomic.Int64
		fork := w.Node(2).ConnectStartedAt(parent, client.Options{})
		check(t, fork.HandleWith(t.Context(), "delete", forAllWorkers, nodetest.Echo))
		fork.Serve("clear", func(ctx context.Context, _ *client.Request) (client.Payload, error) {
			if runs.Add(1) == 1 {
				<-ctx.Done()
			}
			return client.Payload{}, ctx.Err()
		})

		w.Node(2).Stop()
		w.Node(2).Start()
		w.Sleep(time.Minute)

		if runs.Load() != 2 {
			t.Errorf("the recovery began %d times, want 2", runs.Load())
		}
	})
}

func TestAStuckWorkerKeepsNoPurgeFromItsSibling(t *testing.T) {
	o := nodetest.Options{Nodes: 2, NoApps: true, Config: "recover: {delete: clear}\nrepeat: [delete]"}
	for _, hasHungAsAWhole := range []bool{false, true} {
		inCluster(t, o, func(t *testing.T, w world) {
			w.Node(1).Connect(client.Options{}).Serve("delete", nodetest.Echo)
			sibling, _ := startPurgedWorker(w)
			startWorkerOf(w, time.Now(), forAllWorkers).app.Pause()
			if hasHungAsAWhole {
				sibling.app.Pause()
			}
			w.run(w.Node(1), "multicall delete 1")
			w.run(w.Node(1), "multicall delete 2")
			if hasHungAsAWhole {
				sibling.app.Resume()
				w.Sleep(12 * time.Second) // two repetitions time out
			}

			results, err := w.Node(1).Client().Multicall(t.Context(), "delete", client.Payload{})

			check(t, err)
			failed := results.Failed()
			if len(failed) != 1 || !strings.HasSuffix(failed[0].Reason, "(1 of 2 applications failed)") {
				t.Errorf("the failures are %+v, want a timeout in which one worker has replied", failed)
			}
		})
	}
}
