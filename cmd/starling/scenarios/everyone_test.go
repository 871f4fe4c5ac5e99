package scenarios

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

var (
	asJob        = client.HandlerOptions{OneApplication: true}
	withRecovery = client.HandlerOptions{Recover: "clear"}
	withoutYAML  = nodetest.Options{Nodes: 2, NoApps: true}
)

// startWorkers starts workers on node-2, one for each set of options, and waits until they have settled.
func startWorkers(w world, options ...client.HandlerOptions) (workers []*cacheWorker) {
	w.Sleep(time.Second)
	for _, o := range options {
		workers = append(workers, startWorkerOf(w, time.Now(), o))
	}
	w.Sleep(restart.Arrival + time.Minute)
	return workers
}

func deletions(workers []*cacheWorker) (sum int64) {
	for _, c := range workers {
		sum += c.deleted.Load()
	}
	return sum
}

func TestHowManyWorkersARequestReaches(t *testing.T) {
	var plain client.HandlerOptions
	commands := []struct {
		line        string
		plain, jobs int64
	}{
		{"multicall delete --node node-2", 3, 1},
		{"multicall delete --node node-2 --batch 1", 3, 1},
		{"multicall delete --node node-2 --require serving", 3, 1},
		{"multicall delete --node node-2 --applications all", 3, 3},
		{"multicall delete --node node-2 --applications one", 1, 1},
		{"multicall delete --node node-2 --min-replies 1", 1, 1},
		{"multicall delete --serving delete --sample 1", 1, 1},
		{"abcast delete", 3, 1},
		{"abcast delete --node node-2 --confirm node", 3, 1},
		{"abcast delete --node node-2 --confirm handler", 3, 1},
		{"abcast delete --applications one", 1, 1},
		{"call node-2 delete", 1, 1},
		{"cast node-2 delete", 1, 1},
	}
	for _, options := range []client.HandlerOptions{plain, asJob} {
		inCluster(t, withoutYAML, func(t *testing.T, w world) {
			workers := startWorkers(w, options, options, options)
			for _, c := range commands {
				want, before := c.plain, deletions(workers)
				if options.OneApplication {
					want = c.jobs
				}
				w.must(w.Node(1), c.line)
				w.Sleep(spread)
				if got := deletions(workers) - before; got != want {
					t.Errorf("%s ran %d times with %+v, want %d", c.line, got, options, want)
				}
			}
		})
	}
}

func TestExpectCountsNodes(t *testing.T) {
	inCluster(t, withoutYAML, func(t *testing.T, w world) {
		startWorkers(w, client.HandlerOptions{}, client.HandlerOptions{}, client.HandlerOptions{})
		for _, command := range []string{
			"multicall delete", "multicall delete --stream", "multicall delete --retry if-not-executed",
			"multicall delete --applications all", "abcast delete --confirm handler",
		} {
			w.must(w.Node(1), command+" --serving delete --expect 1")
			said, code := w.run(w.Node(1), command+" --serving delete --expect 2")
			if code != 3 {
				t.Errorf("%s exits with %d, want 3", command, code)
			}
			wantWords(t, command, said, "1 of 2 expected nodes replied")
		}
	})
}

func TestAFailedWorkerIsNamedAndItsNodeIsNotCalledAgain(t *testing.T) {
	inCluster(t, withoutYAML, func(t *testing.T, w world) {
		healthy := startWorkers(w, client.HandlerOptions{})
		w.Node(2).Connect(client.Options{}).Serve("delete", func(context.Context, *client.Request) (client.Payload, error) {
			return client.Payload{}, errors.New("the disk is full")
		})
		w.Sleep(spread)

		said, code := w.run(w.Node(1), "multicall delete --node node-2 --retry if-not-executed")

		if code != 3 {
			t.Errorf("the exit code is %d, want 3", code)
		}
		wantWords(t, "the table", said, fmt.Sprintf("(worker %d) error: the disk is full", os.Getpid()), "1 of 2 replied")
		wantWorkers(t, "1 deleted, 0 cleared", healthy...)
		said, _ = w.run(w.Node(1), "multicall delete --node node-2 -o json")
		wantWords(t, "the summary", said, "1 of 2 workers did not succeed")
	})
}

func TestAHandlerNamesItsRecovery(t *testing.T) {
	inCluster(t, withoutYAML, func(t *testing.T, w world) {
		began := time.Now()
		workers := startWorkers(w, withRecovery, withRecovery)

		w.Node(2).Kill()
		said, _ := w.run(w.Node(1), "multicall delete --node node-2 --timeout 1s -o json")
		wantWords(t, "the result", said, `"follow_up": "recovery"`)
		w.Node(2).Start()
		w.Sleep(time.Minute)
		for n, c := range workers {
			if c.cleared.Load() == 0 {
				t.Errorf("worker %d was not recovered after the crash of its sidecar", n+1)
			}
			c.cleared.Store(0)
		}

		w.must(w.Node(1), "multicall delete --node node-2")
		fork := startWorkerOf(w, began.Add(time.Minute), withRecovery)
		w.Sleep(time.Minute)
		wantWorkers(t, "1 deleted, 0 cleared", workers...)
		wantWorkers(t, "0 deleted, 1 cleared", fork)
	})
}

func TestANamedRecoveryCoversTheTimeUntilTheWorkerFindsTheNextSidecar(t *testing.T) {
	for name, end := range sidecarEnds {
		for _, purge := range []string{"abcast delete", "multicall delete --node node-2 --timeout 200ms"} {
			t.Run(name+" "+purge, func(t *testing.T) {
				inCluster(t, withoutYAML, func(t *testing.T, w world) {
					worker := startWorkers(w, withRecovery)[0]
					worker.app.Pause()
					end(w.Node(2))
					w.Node(2).Start()
					w.Sleep(time.Second)
					w.run(w.Node(1), purge)
					w.Sleep(spread)
					worker.app.Resume()
					w.Sleep(time.Minute)

					wantWorkers(t, "0 deleted, 1 cleared", worker)
				})
			})
		}
	}
}

func TestTheConfiguredRecoveryTakesPrecedence(t *testing.T) {
	o := nodetest.Options{Nodes: 2, NoApps: true, Config: "recover: {delete: clear}"}
	inCluster(t, o, func(t *testing.T, w world) {
		workers := startWorkers(w, client.HandlerOptions{Recover: "delete"})

		w.Partition(w.Node(2))
		w.run(w.Node(1), "multicall delete --node node-2 --timeout 1s")
		w.Sleep(severalAreDown)
		w.Heal()
		w.Sleep(time.Minute)

		wantWorkers(t, "0 deleted, 1 cleared", workers...)
	})
}

func TestAddingARecoveryFlushesNoConnectedWorker(t *testing.T) {
	inCluster(t, withoutYAML, func(t *testing.T, w world) {
		older := startWorkerOf(w, time.Now().Add(-time.Hour), client.HandlerOptions{})
		w.Sleep(restart.Arrival + time.Minute)
		w.must(w.Node(1), "multicall delete --node node-2")

		startWorkers(w, withRecovery)

		wantWorkers(t, "1 deleted, 0 cleared", older)
	})
}

// A program serves delete, and a recovery with its own name.
type program struct {
	app       *nodetest.App
	recovered atomic.Int64
}

func startProgram(w world, recovery string) *program {
	p := &program{app: w.Node(2).ConnectStartedAt(time.Now(), client.Options{})}
	if recovery != "" {
		p.app.Serve(recovery, countInto(&p.recovered))
	}
	o := client.HandlerOptions{Recover: recovery}
	check(w.t, p.app.HandleWith(w.t.Context(), "delete", o, countInto(new(atomic.Int64))))
	return p
}

func TestEachProgramGetsTheRecoveryThatItHasNamed(t *testing.T) {
	for name, miss := range map[string]func(w world, pages, prices *program){
		"the node is cut off": func(w world, _, _ *program) {
			w.Partition(w.Node(2))
			w.run(w.Node(1), "multicall delete --node node-2 --timeout 1s")
			w.Sleep(severalAreDown)
			w.Heal()
		},
		"one program finds the next sidecar late": func(w world, pages, _ *program) {
			pages.app.Pause()
			w.Node(2).Kill()
			w.run(w.Node(1), "multicall delete --node node-2 --timeout 1s")
			w.Node(2).Start()
			w.Sleep(30 * time.Second)
			pages.app.Resume()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, withoutYAML, func(t *testing.T, w world) {
				w.Sleep(time.Second)
				pages, prices := startProgram(w, "pages.clear"), startProgram(w, "prices.clear")
				startProgram(w, "") // it must not remove the recoveries of the others
				w.Sleep(restart.Arrival + time.Minute)
				pages.recovered.Store(0)
				prices.recovered.Store(0)

				miss(w, pages, prices)
				w.Sleep(2 * time.Minute)

				if a, b := pages.recovered.Load(), prices.recovered.Load(); a != 1 || b != 1 {
					t.Errorf("the programs were recovered %d and %d times, want once each", a, b)
				}
			})
		})
	}
}

func TestAConfirmedAbcastWaitsForTheWorkersAfterARestartAndKeepsItsPlace(t *testing.T) {
	confirms := map[string]client.CallOption{"node": client.ConfirmNode(), "handler": client.ConfirmHandler()}
	for name, confirm := range confirms {
		for _, lateWorkers := range []int{1, 3} {
			inCluster(t, nodetest.Options{Nodes: 1, NoApps: true}, func(t *testing.T, w world) {
				node := w.Node(1)
				var apps []*nodetest.App
				var got [3]chan string
				for n := range got {
					got[n] = make(chan string, 2)
					apps = append(apps, node.ConnectStartedAt(time.Now(), client.Options{Handlers: 1}))
					apps[n].Serve("delete", func(_ context.Context, r *client.Request) (client.Payload, error) {
						got[n] <- string(r.Payload.Data)
						return client.Payload{}, nil
					})
				}
				w.Sleep(time.Minute)
				for _, late := range apps[:lateWorkers] {
					late.Pause()
				}
				node.Stop()
				node.Start()
				w.Sleep(restart.Reconnect / 4)

				sender := node.Connect(client.Options{})
				go func() {
					_, err := sender.Abcast(t.Context(), "delete", client.Text("first"), confirm)
					check(t, err)
				}()
				w.Sleep(restart.Reconnect / 8)
				_, err := sender.Abcast(t.Context(), "delete", client.Text("second"))
				check(t, err)
				w.Sleep(restart.Reconnect / 8)
				for _, late := range apps[:lateWorkers] {
					late.Resume()
				}
				w.Sleep(time.Minute)

				for n := range got {
					if len(got[n]) != 2 || <-got[n] != "first" {
						t.Errorf("%v, %d late: worker %d did not get both abcasts in order", name, lateWorkers, n+1)
					}
				}
			})
		}
	}
}
