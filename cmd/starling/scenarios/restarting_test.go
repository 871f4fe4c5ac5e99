package scenarios

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/base/restart"
	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc/client"
)

// In these tests, a sidecar stops while its application goes on.

func TestACallWaitsForARestartingSidecarOnlyForSomeSeconds(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		want := func(least, most time.Duration, leftOut []string, opts ...client.CallOption) {
			t.Helper()
			began := time.Now()
			r := w.Node(1).Multicall(opts...)
			took := time.Since(began)
			isNamed := slices.Equal(r.LeftOut, leftOut) && r.LeftOutCount == len(leftOut)
			isWhole := r.Outcome == client.OutcomeAll
			if isWhole != (leftOut == nil) || !isNamed || took < least || took > most {
				t.Errorf("after %v: %+v", took, r)
			}
		}
		const atOnce = 10 * time.Millisecond
		third := []string{"node-3"}
		w.Node(3).Stop()
		end := time.Now().Add(restart.Return)
		want(0, atOnce, third, client.MinReplies(2))
		want(0, atOnce, nil, client.To("node-2"))
		want(0, atOnce, nil, client.Sample(2))
		want(time.Second/2, time.Second, third, client.Timeout(time.Second))
		want(time.Second, time.Until(end), third, client.Require("serving"), client.Timeout(time.Minute))
		want(0, atOnce, third)
	})
}

func TestAnApplicationThatStopsJustAfterItsSidecarFailsNoCall(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		w.Node(3).Terminate()
		w.Sleep(time.Millisecond)
		w.Node(3).App().Kill()
		for range 20 {
			w.Sleep(restart.Notice / 10)
			w.must(w.Node(1), "multicall "+nodetest.EchoMethod)
		}
	})
}

func TestALateSuccessorCountsFromItsFirstResponse(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		w.Node(3).Stop()
		w.Node(3).App().Kill()
		w.Sleep(restart.Return)
		w.Node(3).Start()
		for range 100 {
			w.Sleep(5 * time.Millisecond)
			if r := w.Node(1).Multicall(client.Require("serving")); len(r.Verdicts) == 3 && r.Verdicts[2].Excused {
				t.Fatalf("%+v", r)
			}
		}
	})
}

func TestAStoppingSidecarRunsItsOwnCallsAndWaitsForNoOther(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		w.Node(3).Stop()
		w.Go(func() { w.Node(2).Client().Call(t.Context(), "node-1", nodetest.SleepMethod, client.Text("2s")) })
		w.Node(1).Terminate()
		w.Sleep(2 * restart.Notice)
		r := w.Node(1).Multicall(client.Require("serving"))
		if r.Summary.Replied != 2 || r.LeftOutCount != 1 || r.Summary.Elapsed > restart.Notice {
			t.Errorf("%+v", r)
		}
	})
}

func TestAnApplicationThatDoesNotReconnectStillCounts(t *testing.T) {
	quick.SkipHeavy(t)
	for _, stop := range []func(*nodetest.Node){(*nodetest.Node).Stop, (*nodetest.Node).Kill} {
		inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
			stop(w.Node(3))
			w.Node(3).App().Kill()
			w.Node(3).Start()
			for _, pause := range []time.Duration{time.Second, time.Minute} {
				w.Sleep(pause)
				r := w.Node(1).Multicall(client.Require("serving"), client.Timeout(time.Second))
				if r.Outcome != client.OutcomeSome {
					t.Errorf("after %v: %+v", pause, r)
				}
			}
		})
	}
}

func TestACallThatExcludesItsNodeDoesNotWaitForItsPredecessor(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		w.Node(1).Stop()
		w.Node(1).App().Kill()
		w.Node(1).Start()
		w.Sleep(restart.Reconnect)
		r := w.Node(1).Multicall(client.Require("serving"), client.ExceptSelf())
		if len(r.Verdicts) != 2 || r.LeftOutCount != 0 || r.Summary.Elapsed > restart.Notice {
			t.Errorf("%+v", r)
		}
	})
}

func TestACallToAProcessIDNeverRunsOnItsSuccessor(t *testing.T) {
	quick.SkipHeavy(t)
	o := nodetest.Options{
		Nodes: 3, Config: "recover: {count: demo.echo}\nrepeat: [count]",
		ConfigOf: func(n *nodetest.Node) string { return listInFile(n, shopList[:3]...) },
	}
	inCluster(t, o, func(t *testing.T, w world) {
		var runs atomic.Int32
		w.Node(2).App().Serve("count", nodetest.Echo)
		w.Node(3).App().Serve("count", func(context.Context, *client.Request) (client.Payload, error) {
			runs.Add(1)
			return client.Text(""), nil
		})
		w.Sleep(spread)
		id := w.Node(3).ID()
		call := func(opts ...client.CallOption) {
			r, err := w.Node(1).Client().Multicall(t.Context(), "count", client.Text(""), append(opts, client.To(id))...)
			if err != nil || len(r.Verdicts) != 1 || r.Verdicts[0].NodeID != id || r.Verdicts[0].Executed != client.No {
				t.Errorf("%+v, %v", r, err)
			}
		}
		w.Node(3).Stop()
		w.Go(func() { call() })
		w.Go(func() { call(client.Batch(1)) })
		w.Sleep(time.Second)
		w.Node(3).Start()
		w.Sleep(restart.Return)
		call(client.Batch(1))
		w.Node(2).Stop()
		call()
		w.Sleep(time.Minute)
		if runs.Load() != 0 {
			t.Errorf("the successor ran %d calls", runs.Load())
		}
	})
}

func TestAnAbcastNamesTheInstanceOfARestartingSidecar(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		want := func(when, require string) {
			t.Helper()
			r, err := w.Node(1).Client().Abcast(t.Context(), nodetest.EchoMethod, client.Text(""),
				client.ConfirmHandler(), client.Require(require))
			check(t, err)
			if !lacksOnlyThird(r) || r.Summary.Elapsed > restart.Notice {
				t.Errorf("%s, %s: %+v", when, require, r)
			}
		}
		w.Go(func() { w.Node(2).Client().Call(t.Context(), "node-3", nodetest.SleepMethod, client.Text("2s")) })
		w.Node(3).Terminate()
		w.Sleep(2 * restart.Notice)
		want("it leaves", "all")
		want("it leaves", "members")
		check(t, w.Node(3).Wait())
		want("it has left", "all")
		want("it has left", "members")
		w.Sleep(restart.Return)
		want("it has not returned", "serving")
	})
}

func TestACallThatRequiresServingWaitsThroughTwoQuickRestarts(t *testing.T) {
	quick.SkipHeavy(t)
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		third := w.Node(3)
		third.Stop()
		third.App().Pause()
		w.Sleep(restart.Start)
		third.Start()
		w.Sleep(restart.Notice)
		third.Stop()
		third.App().Resume()
		results := make(chan *client.Results, 1)
		w.Go(func() { results <- w.Node(1).Multicall(client.Require("serving")) })
		w.Sleep(restart.Start / 2)
		third.Start()
		if r := <-results; r.Summary.Replied != 3 {
			t.Errorf("%+v", r)
		}
	})
}

func TestACallThatRequiresServingDoesNotWaitForAnInstanceThatEndsAfterARestart(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3}, func(t *testing.T, w world) {
		w.Node(3).Stop()
		w.Node(3).Start()
		w.Sleep(restart.Return)
		w.Node(3).App().Kill()
		w.Sleep(restart.Notice)
		w.Node(3).Stop()
		if r := w.Node(1).Multicall(client.Require("serving")); r.Err() != nil || r.Summary.Elapsed > restart.Notice {
			t.Errorf("%+v", r)
		}
	})
}
