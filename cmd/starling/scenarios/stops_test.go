package scenarios

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// jobs counts what the workers of a test have seen.
type jobs struct{ done, missed atomic.Int64 }

// startWorker starts an application that handles one job at a time.
func (j *jobs) startWorker(n *nodetest.Node, each time.Duration) *nodetest.App {
	worker := n.Connect(client.Options{Application: "worker", Handlers: 1})
	worker.Serve("job", func(ctx context.Context, r *client.Request) (client.Payload, error) {
		j.missed.Add(int64(r.Missed))
		select {
		case <-time.After(each):
			j.done.Add(1)
		case <-ctx.Done():
		}
		return client.Payload{}, nil
	})
	return worker
}

// wantAll sends a last job, and expects that all are done or reported.
func (j *jobs) wantAll(w world, accepted int64) {
	w.t.Helper()
	w.Sleep(10 * time.Second) // the worker may have to reconnect
	w.castJobs(1)
	w.Sleep(time.Minute)
	if done, missed := j.done.Load(), j.missed.Load(); done+missed < accepted+1 {
		w.t.Errorf("of %d accepted casts, %d were done and %d reported as missed", accepted+1, done, missed)
	}
}

// castJobs sends jobs from the second node to the first.
func (w world) castJobs(count int) {
	w.t.Helper()
	for range count {
		check(w.t, w.Node(2).Client().Cast(w.t.Context(), "node-1", "job", client.Text("x")))
	}
	w.Sleep(10 * nodetest.Latency)
}

// castDuring sends a job each 5 ms, and returns how many were accepted.
func (w world) castDuring(do func()) (accepted int64) {
	ctx, stop := context.WithCancel(w.t.Context())
	var sending sync.WaitGroup
	sending.Go(func() {
		for ; ctx.Err() == nil; <-time.After(5 * time.Millisecond) {
			if w.Node(2).Client().Cast(ctx, "node-1", "job", client.Text("x")) == nil {
				accepted++
			}
		}
	})
	w.Sleep(time.Second)
	do()
	stop()
	sending.Wait()
	return accepted
}

func TestNoCastDisappearsWhileASidecarRestarts(t *testing.T) {
	quick.SkipHeavy(t)
	for name, restarted := range map[string]int{"of the receiver": 1, "of the sender": 2} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, nodetest.Options{Nodes: 2}, func(_ *testing.T, w world) {
				var j jobs
				j.startWorker(w.Node(1), 0)
				accepted := w.castDuring(func() {
					w.Node(restarted).Stop()
					w.Sleep(time.Second)
					w.Node(restarted).Start()
					w.awaitComplete(2 * restartCounts)
				})
				j.wantAll(w, accepted)
			})
		})
	}
}

func TestNoCastDisappearsInAnOutage(t *testing.T) {
	quick.SkipHeavy(t)
	faults := map[string]func(w world, outage time.Duration){
		"partition": func(w world, outage time.Duration) {
			w.Partition(w.Node(1))
			w.Sleep(outage)
			w.Heal()
		},
		"pause": func(w world, outage time.Duration) {
			w.Node(1).Pause()
			w.Sleep(outage)
			w.Node(1).Resume()
		},
		"crash": func(w world, outage time.Duration) {
			w.Node(1).Kill()
			w.Sleep(outage)
			w.Node(1).Start()
		},
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
				var j jobs
				j.startWorker(w.Node(1), 0)
				accepted := w.castDuring(func() { fault(w, 8*time.Second) })
				w.awaitComplete(time.Minute)
				j.wantAll(w, accepted)
				wantWords(t, "the log", w.Node(2).Log(), "casts may be lost", "node=node-1 method=job")
			})
		})
	}
}

func TestNothingWaitsForTheNextSidecarOfAnInstanceThatTerminates(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 2}, func(t *testing.T, w world) {
		var j jobs
		app := j.startWorker(w.Node(1), 3*time.Second)
		w.must(w.Node(1), "drain --terminating")
		w.castJobs(1)
		w.Node(1).Terminate()
		w.Sleep(time.Second)
		began := time.Now()
		err := app.Bucket("b").Put(t.Context(), "k", client.Text("v"))
		if took := time.Since(began); err == nil || took > time.Second/10 {
			t.Errorf("the write returned %v after %v", err, took)
		}
		check(t, w.Node(1).Wait())
	})
}

func TestACallWithARecoveryWaitsForTheNextSidecarOfItsCaller(t *testing.T) {
	withCaches(t, func(t *testing.T, c *caches) {
		var j jobs
		app := j.startWorker(c.Node(1), 700*time.Millisecond)
		c.castJobs(1) // the sidecar waits briefly for it, and refuses the call meanwhile
		ended := make(chan error, 1)
		c.Go(func() {
			<-time.After(400 * time.Millisecond)
			_, err := app.Multicall(t.Context(), "purge", client.Payload{})
			ended <- err
		})
		c.Node(1).Stop()
		c.Node(1).Start()
		check(t, <-ended)
	})
}

func TestACallWithARecoveryRunsWhileAHandlerDelaysTheStopOfItsCaller(t *testing.T) {
	withCaches(t, func(t *testing.T, c *caches) {
		var j jobs
		app := j.startWorker(c.Node(1), 2*time.Second)
		c.castJobs(1)
		c.Node(1).Terminate()
		c.Sleep(time.Second)
		_, err := app.Multicall(t.Context(), "purge", client.Payload{})
		check(t, err)
		check(t, c.Node(1).Wait())
	})
}

func TestASidecarThatStopsLetsWaitingCastsRunAndReportsTheRest(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 2}, func(t *testing.T, w world) {
		var j jobs
		j.startWorker(w.Node(1), time.Second)
		w.castJobs(20)
		w.Node(1).Stop()
		if done := j.done.Load(); done < 4 || done > 6 {
			t.Errorf("%d jobs of a second were done within a shutdown_timeout of 5 s", done)
		}
		wantWords(t, "the log", w.Node(1).Log(), "did not reach the applications")
		w.Node(1).Start()
		w.awaitComplete(2 * restartCounts)
		j.wantAll(w, 20)
	})
}

func TestTheWaitingCallsOfAClosingWorkerGoToAnotherOne(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 1}, func(t *testing.T, w world) {
		var j jobs
		j.startWorker(w.Node(1), time.Second)
		closing := j.startWorker(w.Node(1), time.Second)
		var calls sync.WaitGroup
		for range 8 {
			calls.Go(func() {
				patient := client.Timeout(time.Minute)
				v, err := w.Node(1).Client().Call(t.Context(), "node-1", "job", client.Text("x"), patient)
				if err != nil || !v.OK() {
					t.Errorf("%+v, %v", v, err)
				}
			})
		}
		w.Sleep(time.Second / 2)
		began := time.Now()
		check(t, closing.Drain(t.Context()))
		check(t, closing.Close())
		if took := time.Since(began); took > time.Second {
			t.Errorf("the worker began another job: it closed after %v", took)
		}
		calls.Wait()
	})
}

func TestCastsAreCountedWhileTheOnlyWorkerIsReplaced(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 2}, func(t *testing.T, w world) {
		var j jobs
		worker := j.startWorker(w.Node(1), time.Second)
		w.castJobs(20)
		wantWords(t, "drain", w.must(w.Node(1), "drain"), "20 calls are still running or waiting")
		w.castJobs(3) // the node rejects them
		check(t, worker.Drain(t.Context()))
		check(t, worker.Close())
		wantWords(t, "drain", w.must(w.Node(1), "drain"), " 0 calls")
		w.must(w.Node(1), "drain --undo")
		w.castJobs(2) // no application serves them
		_, err := w.Node(2).Client().Abcast(t.Context(), "job", client.Text("x"))
		check(t, err)
		w.Sleep(spread)
		j.startWorker(w.Node(1), 0)
		j.wantAll(w, 26)
		if missed := j.missed.Load(); missed != 25 {
			t.Errorf("%d casts were reported as missed, want 25", missed)
		}
	})
}

func TestASubscriberWithPatienceLosesNoSlowJobs(t *testing.T) {
	quick.SkipHeavy(t)
	for patience, isWaitedFor := range map[time.Duration]bool{0: false, 5 * time.Second: true} {
		inCluster(t, nodetest.Options{Nodes: 2}, func(t *testing.T, w world) {
			const count = 100
			events, err := w.Node(1).Client().ListenWith(t.Context(), "jobs", client.Patience(patience))
			check(t, err)
			var j jobs
			w.Go(func() {
				for e := range events {
					j.missed.Add(int64(e.Gap))
					if e.Gap == 0 && e.Topic != "" {
						j.done.Add(1)
						<-time.After(3 * time.Second / 2)
					}
				}
			})
			for range count {
				_, err := w.Node(2).Client().Publish(t.Context(), "jobs", client.Payload{Data: make([]byte, 200_000)})
				check(t, err)
			}
			w.Sleep(2 * count * time.Second)
			isWarned := hasWords(w.Node(1).Log(), "set the option patience") == nil
			done, missed := j.done.Load(), j.missed.Load()
			if hasAll := done == count && missed == 0; hasAll != isWaitedFor || isWarned == isWaitedFor {
				t.Errorf("with a patience of %v: %d jobs, %d missed, warning: %t", patience, done, missed, isWarned)
			}
		})
	}
}
