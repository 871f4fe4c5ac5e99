package rpc

import (
	"bytes"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/internal/base/batch"
	"github.com/starlingmesh/starling/internal/base/memory"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

// chartBudget is what a sidecar with the chart's 128 MiB has.
const chartBudget = 91 << 20

func withChartBudget(c *Config) { c.Memory = memory.New(chartBudget) }

var forWorkers = []protocol.Tag{{Key: wantsKey, Value: wantsEach}}

// crowd connects workers that serve "m" without a mark, and subscribe to "t". Their processes count from 1.
func (s *testService) crowd(count int) (apps []*App) {
	s.t.Helper()
	for range count {
		hello := &starlingv1.Hello{Application: "worker", Pid: uint32(len(s.apps) + 1), Isolation: true}
		apps = append(apps, s.connectWith(hello, &starlingv1.Register{
			Methods: []string{"m"}, ForEachWorker: []string{"m"}, Topics: []string{"t"},
		}))
	}
	return apps
}

func (s *testService) receiveAbcast(body protocol.CastBody) {
	body.Meta = forWorkers
	s.Handle(protocol.Deliver{ID: protocol.MsgID{Origin: nodeID(2)}, Body: body})
}

func (s *testService) receiveMulticall() protocol.CallID {
	s.lastID++
	id := protocol.CallID{Caller: nodeID(2), Seq: s.lastID}
	request := protocol.Request{Mode: protocol.ModeCall, Method: "m", Meta: forWorkers}
	s.Handle(protocol.Dispatch{ID: id, Budget: time.Minute, Request: request})
	return id
}

// drain lets an application process all messages, and returns their bytes.
func (s *testService) drain(a *App) (size int) {
	for frames := s.take(a); len(frames) > 0; frames = s.take(a) {
		for _, f := range frames {
			size += len(f.GetRequest().GetPayload().GetData()) + len(f.GetEvent().GetPayload().GetData())
			if r := f.GetRequest(); r != nil {
				s.reply(a, r.GetId(), "")
			} else {
				a.Acknowledge(f.GetEvent())
			}
		}
	}
	return size
}

func TestAPayloadCountsOnceForAllWorkers(t *testing.T) {
	var packed []byte
	for range 20 {
		packed = batch.Append(packed, make([]byte, 1000))
	}
	for _, address := range []string{"/m", "t"} {
		for _, c := range []struct {
			body        protocol.CastBody
			times, want int
		}{
			{protocol.CastBody{Payload: make([]byte, protocol.MaxPayload)}, 3, 3 * protocol.MaxPayload},
			{protocol.CastBody{Payload: make([]byte, 10_000)}, 200, 200 * 10_000},
			{protocol.CastBody{Payload: packed, Count: 20}, 100, 100 * 20 * 1000},
		} {
			s := newTestService(t, withChartBudget)
			workers := s.crowd(64)
			idle := s.cfg.Memory.Used()
			c.body.Method = address
			s.receiveAbcast(c.body)
			var first []*starlingv1.ServerFrame
			for _, a := range workers { // each transport is still writing the first message when the others arrive
				first, _ = a.Take(first, 1)
			}
			for range c.times {
				s.receiveAbcast(c.body)
			}
			s.wantUsed("with all messages", int64(c.want), int64(c.want+protocol.MaxPayload+c.times*64*taskBytes)*11/10)

			for n, a := range workers {
				if e := first[n].GetEvent(); e != nil {
					a.Acknowledge(e)
				}
				rest := c.want
				if c.body.Count > 0 {
					rest += 19 * 1000
				}
				if got := s.drain(a); got != rest {
					t.Fatalf("%s: worker %d got %d bytes, want %d", address, n+1, got, rest)
				}
			}
			s.wantUsed("at the end", idle, idle)
		}
	}
}

func TestManyWorkersHoldBackTheSenderOfSmallMessagesBeforeTheMemoryIsFull(t *testing.T) {
	for _, address := range []string{"/m", "t"} {
		s := newTestService(t, withChartBudget)
		s.crowd(64)
		var isHeld atomic.Bool // a timer submits too
		s.onSubmit = func(in protocol.Input) {
			if _, isHold := in.(protocol.StartCall); isHold {
				isHeld.Store(true)
			}
		}
		for !isHeld.Load() && s.Losses().Count == 0 {
			s.receiveAbcast(protocol.CastBody{Method: address})
		}
		s.wantUsed(address+": when the hold begins", 0, chartBudget/3)
	}
}

func TestOnlyTheWorkerThatLosesAMessageIsToldSo(t *testing.T) {
	var log bytes.Buffer
	s := newTestService(t, func(c *Config) {
		c.QueueBytes = 1500
		c.Log = slog.New(slog.NewTextHandler(&log, nil))
	})
	workers := s.crowd(2)
	healthy, stuck := workers[0], workers[1]
	message := protocol.CastBody{Method: "/m", Payload: make([]byte, 1000)}
	for range 3 {
		s.receiveAbcast(message)
		r := s.takeRequest(healthy)
		if r.GetMissed() != 0 {
			t.Errorf("the healthy worker is told of %d lost messages", r.GetMissed())
		}
		s.reply(healthy, r.GetId(), "")
	}

	if got := s.takeRequest(stuck).GetMissed(); got != 2 {
		t.Errorf("the stuck worker is told of %d lost messages, want 2", got)
	}
	if l := s.Losses(); l.Count != 2 || l.Address != "m" || strings.Count(log.String(), "loses messages") != 1 {
		t.Errorf("the losses are %+v, want 2 and one warning; the log has %q", l, log.String())
	}
}

func TestEachWorkerLearnsWhatTheWholeNodeHasMissed(t *testing.T) {
	s := newTestService(t)
	s.crowd(1)[0].Detach(api.ErrShuttingDown())
	s.receiveAbcast(protocol.CastBody{Method: "/m"})
	workers := s.crowd(3)

	for _, want := range []uint32{1, 0} {
		s.receiveAbcast(protocol.CastBody{Method: "/m"})
		for n, a := range workers {
			if got := s.takeRequest(a).GetMissed(); got != want {
				t.Errorf("worker %d is told of %d lost messages, want %d", n+1, got, want)
			}
		}
	}
}

func TestAJoinedResultIsExecutedOnlyIfEachWorkerRan(t *testing.T) {
	for action, want := range map[string]protocol.Executed{
		"replies": protocol.ExecutedYes, "fails": protocol.ExecutedYes,
		"waits": protocol.ExecutedMaybe, "hangs": protocol.ExecutedMaybe, "crashes": protocol.ExecutedMaybe,
	} {
		s := newTestService(t)
		workers := s.crowd(2)
		id := s.receiveMulticall()
		s.act(workers[0], "replies")
		s.act(workers[1], action)
		s.Handle(protocol.CancelDispatch{ID: id, Why: protocol.DeadlinePassed})

		s.wantResult(id, protocol.Replied, want)
	}
}

func TestTheErrorOfASubscriberDoesNotHideThatAnotherOneHasNotRun(t *testing.T) {
	s := newTestService(t)
	workers := s.crowd(2)
	id := s.receiveCall(protocol.ModeDeliverHandler, "t", time.Minute)
	failed := &starlingv1.Reply_Error{Error: &starlingv1.AppError{Code: "broken"}}
	reply := &starlingv1.Reply{Id: s.take(workers[0])[0].GetEvent().GetId(), Outcome: failed}
	if _, err := workers[0].Reply(reply); err != nil {
		t.Fatal(err)
	}
	workers[1].Detach(api.ErrShuttingDown())

	s.wantResult(id, protocol.HandlerGone, protocol.ExecutedMaybe)
}

func heapBytes() int {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

func TestAStuckWorkerKeepsNoReplyOfAnother(t *testing.T) {
	const calls, size = 32, 1 << 20
	s := newTestService(t)
	workers := s.crowd(2)
	before := heapBytes()
	for range calls {
		id := s.receiveMulticall()
		s.takeRequest(workers[0])
		s.reply(workers[1], s.takeRequest(workers[1]).GetId(), strings.Repeat("x", size))
		s.Handle(protocol.CancelDispatch{ID: id, Why: protocol.DeadlinePassed})
		s.take(workers[0])
		s.inputs = nil
	}

	if kept := heapBytes() - before; kept > calls*size/4 {
		t.Errorf("%d bytes are kept after %d calls", kept, calls)
	}
}

func TestJoinedRepliesFitIntoAFrameWithTheirFraming(t *testing.T) {
	for _, count := range []int{2, 64} {
		for _, spare := range []int{0, 20, 40, 60, 80, 200} {
			s := newTestService(t)
			workers := s.crowd(count)
			id := s.receiveMulticall()
			for _, a := range workers {
				s.reply(a, s.takeRequest(a).GetId(), strings.Repeat("x", protocol.MaxPayload/count-spare))
			}

			r := s.result(id)
			verdicts := splitVerdict(&r)
			lost := 0
			for _, v := range verdicts {
				if !api.Succeeded(v) {
					lost++
				}
			}
			if len(r.Payload) > protocol.MaxPayload || len(verdicts) != count || lost > 1 || (spare == 200 && lost > 0) {
				t.Errorf("%d workers, %d bytes spare: %d bytes with %d results, of which %d are lost",
					count, spare, len(r.Payload), len(verdicts), lost)
			}
		}
	}
}

func TestEachUnmarkedWorkerAndRouteGetsARequestAndOneOfTheMarkedOnes(t *testing.T) {
	for _, kinds := range []string{"ww", "wj", "wjj", "jj", "wwr", "jjr", "wwjjjr"} {
		s := newTestService(t)
		var apps []*App
		for _, kind := range kinds {
			a := s.app(string(kind), "m")
			a.own = kind == 'r'
			if kind == 'w' {
				_ = a.Register(&starlingv1.Register{Methods: []string{"m"}, ForEachWorker: []string{"m"}}) // it is valid
			}
			apps = append(apps, a)
		}
		const rounds = 6
		got := map[string]int{}
		for range rounds / 2 {
			s.receiveMulticall()
			s.receiveAbcast(protocol.CastBody{Method: "/m"})
		}
		for _, a := range apps {
			got[a.name] += len(s.take(a))
		}

		want := fmt.Sprint(rounds*strings.Count(kinds, "w"), rounds*strings.Count(kinds, "r"),
			rounds*min(strings.Count(kinds, "j"), 1))
		if fmt.Sprint(got["w"], got["r"], got["j"]) != want {
			t.Errorf("%s: the requests are %v, want %s for workers, routes and jobs", kinds, got, want)
		}
	}
}

func TestAJobMovesOnlyToAnotherMarkedWorker(t *testing.T) {
	s := newTestService(t)
	worker := s.crowd(1)[0]
	first := s.app("first", "m")
	id := s.receiveMulticall()
	s.receiveAbcast(protocol.CastBody{Method: "/m"})
	second := s.app("second", "m")

	first.Retire()

	for _, a := range []*App{worker, second} {
		frames := s.take(a)
		if len(frames) != 2 {
			t.Fatalf("%s got %v, want the multicall and the abcast", a.name, frames)
		}
		s.reply(a, frames[0].GetRequest().GetId(), "")
	}
	s.wantResult(id, protocol.Replied, protocol.ExecutedYes)
}

func TestEachWorkerHasItsOwnTimeAndProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t)
		workers := s.crowd(2)
		id := s.receiveMulticall()
		for _, a := range workers {
			time.Sleep(time.Second)
			s.act(a, "replies")
		}

		caller := s.app("caller")
		call := s.start(caller, multicall(1, &starlingv1.MulticallRequest{Method: "m"}))
		s.Handle(protocol.CallVerdict{
			Ref: call.Ref, Node: nodeID(2), Verdict: protocol.Replied, Result: s.result(id), Elapsed: 3 * time.Second,
		})
		s.Handle(protocol.CallDone{Ref: call.Ref})

		seconds := map[uint32]float64{}
		for _, v := range s.done(caller).GetMulticall().GetVerdicts() {
			seconds[v.GetPid()] = v.GetElapsedSeconds()
		}
		if seconds[1] != 2 || seconds[2] != 3 {
			t.Errorf("the seconds by process are %v, want 2 and 3, of which one was on the network", seconds)
		}
	})
}

func TestTheResultOfOneWorkerNamesItsProcess(t *testing.T) {
	for _, action := range []string{"replies", "fails", "crashes", "rejects", "waits"} {
		s := newTestService(t)
		worker := s.crowd(1)[0]
		id := s.receiveCall(protocol.ModeCall, "m", time.Minute)
		s.act(worker, action)
		s.Handle(protocol.CancelDispatch{ID: id, Why: protocol.DeadlinePassed})

		r := s.result(id)
		if v := newVerdict(r.Outcome, &r); v.GetPid() != 1 {
			t.Errorf("the result of a worker that %s is %v", action, v)
		}
	}
}

func TestMirrorsThatReadSlowlyNeedLittleMemory(t *testing.T) {
	for keys, size := range map[int]int{400: 10_000, 20_000: 1} {
		synctest.Test(t, func(t *testing.T) {
			s := newTestService(t, withChartBudget)
			var changes []protocol.StateChange
			for n := range keys {
				value := "\x00" + strings.Repeat("x", size)
				changes = append(changes, protocol.StateChange{Owner: nodeID(2), Key: fmt.Sprint("b/", n), Value: value})
			}
			s.Handle(protocol.StateChanged{Changes: changes})
			watch := &starlingv1.StartCall_WatchEntries{WatchEntries: &starlingv1.WatchEntriesRequest{Bucket: "b"}}
			before := heapBytes()

			var writing []*starlingv1.ServerFrame
			for _, a := range s.crowd(64) {
				if err := a.start(&starlingv1.StartCall{Id: 1, What: watch}); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				writing = append(writing, s.take(a)...)
				synctest.Wait()
			}

			if used := heapBytes() - before; used > chartBudget/2 {
				t.Errorf("mirrors of %d keys need %d MiB", keys, used>>20)
			}
			for _, f := range writing {
				if f.GetUpdate() == nil {
					t.Fatalf("a mirror got %v", f)
				}
			}
		})
	}
}

func TestManyWorkersThatHangLeaveRoomForALargeMessageToAnotherOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestService(t, withChartBudget)
		healthy := s.crowd(64)[0]
		for range 2000 {
			s.receiveAbcast(protocol.CastBody{Method: "/m"})
			s.drain(healthy)
			time.Sleep(10 * time.Millisecond)
		}

		s.receiveAbcast(protocol.CastBody{Method: "/m", Payload: make([]byte, protocol.MaxPayload)})

		if got := s.drain(healthy); got != protocol.MaxPayload {
			t.Errorf("the healthy worker got %d bytes: %v", got, s.cfg.Memory)
		}
	})
}
