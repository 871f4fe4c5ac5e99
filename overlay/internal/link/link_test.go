package link

import (
	"bytes"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

func ping(n int) protocol.Message { return protocol.Ping{Seq: uint64(n)} }

func body(n, size int) protocol.Message {
	return topicMessage(1, uint64(n), size)
}

// order returns the received messages in short form: p1 for a ping, b2 for a body.
func order(msgs []protocol.Message) string {
	var s []string
	for _, m := range msgs {
		switch m := m.(type) {
		case protocol.Ping:
			s = append(s, "p"+string(rune('0'+m.Seq)))
		case protocol.Gossip:
			s = append(s, "b"+string(rune('0'+m.ID.Seq)))
		default:
			s = append(s, "?")
		}
	}
	return strings.Join(s, " ")
}

func TestFramesArriveInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newLink(100)
		for i := range 9 {
			a.send(ping(i))
		}
		synctest.Wait()
		if got := order(b.received()); got != "p0 p1 p2 p3 p4 p5 p6 p7 p8" {
			t.Errorf("received %s", got)
		}
		a.Hangup(false)
		<-a.over
		<-b.over
	})
}

// TestTwoCostlyMessagesAreNotDeliveredTogether: the inbox limits those that it has of one link.
func TestTwoCostlyMessagesAreNotDeliveredTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newLink(1 << 20)
		synctest.Wait()
		a.send(ping(1), protocol.StatePull{}, ping(2), protocol.SyncHashes{Buckets: make([]uint64, protocol.Buckets)}, protocol.SyncRecords{Reply: true}, ping(3))
		synctest.Wait()
		if got, want := b.together(), []int{2, 2, 1, 1}; !slices.Equal(got, want) {
			t.Errorf("the messages were delivered in groups of %v, want %v", got, want)
		}
		a.Hangup(false)
		<-a.over
		<-b.over
	})
}

func TestAHangupWritesWhatWasSentBefore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newLink(100)
		start := time.Now()
		a.send(ping(1), body(2, 5000), ping(3))
		a.Hangup(true)
		a.send(ping(4)) // after the hangup: not sent
		<-a.over
		<-b.over
		if got := order(b.received()); strings.ReplaceAll(got, " b2", "") != "p1 p3" || !strings.Contains(got, "b2") {
			t.Errorf("received %s", got)
		}
		a.wantDown(t, protocol.DownHungUp)
		b.wantDown(t, protocol.DownClosed)
		if took := time.Since(start); took != 0 {
			t.Errorf("closing took %v", took)
		}
	})
}

func TestAHangupEndsEvenIfThePeerReadsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x, _ := pair(4)
		a := newSide(2, x, slog.New(slog.DiscardHandler))
		synctest.Wait()
		start := time.Now()
		a.send(ping(1))
		a.Hangup(true)
		<-a.over
		a.wantDown(t, protocol.DownHungUp)
		if took := time.Since(start); took != limits.Flush {
			t.Errorf("it took %v, want %v", took, limits.Flush)
		}
	})
}

func TestABlockedWriteEndsTheLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var said bytes.Buffer
		x, _ := pair(4)
		a := newSide(2, x, slog.New(slog.NewTextHandler(&said, nil)))
		synctest.Wait()
		start := time.Now()
		a.send(ping(1))
		<-a.over
		a.wantDown(t, protocol.DownStalled)
		if took := time.Since(start); took != limits.WriteStall {
			t.Errorf("it took %v, want %v", took, limits.WriteStall)
		}
		if n := strings.Count(said.String(), "link closed: a write did not finish before the timeout"); n != 1 {
			t.Errorf("it was logged %d times", n)
		}
	})
}

func TestAFullQueueEndsTheLinkAndIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var said bytes.Buffer
		x, _ := pair(4)
		a := newSide(2, x, slog.New(slog.NewTextHandler(&said, nil)))
		synctest.Wait()
		start := time.Now()
		a.send(ping(1))
		synctest.Wait() // until the write blocks; a writer that still runs can take enough from the queue to make room for all
		for range 20_000 {
			a.send(ping(1))
		}
		<-a.over
		a.wantDown(t, protocol.DownStalled)
		if took := time.Since(start); took != 0 {
			t.Errorf("it took %v", took)
		}
		if n := strings.Count(said.String(), "queue is full"); n != 1 {
			t.Errorf("it was logged %d times: %s", n, said.String())
		}
	})
}

func TestALinkThatBreaksIsReset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x, y := pair(100)
		a := newSide(2, x, slog.New(slog.DiscardHandler))
		synctest.Wait()
		y.Close(true)
		<-a.over
		a.wantDown(t, protocol.DownReset)
	})
}

func TestAnInvalidFrameEndsTheLink(t *testing.T) {
	for name, bytes := range map[string][]byte{
		"truncated":    {0, 0, 5, 24},               // a chunk that ends early, then goodbye: no frame
		"bad_chunk":    {9, 0, 1, 0},                // no such slot
		"unknown_type": {0, 0, 1, 7},                // no such message
		"bad_field":    {0, 0, 3, 24, 0xff, 0x0},    // no such field
		"missing":      append([]byte{0, 0, 1}, 33), // a receipt of nothing
	} {
		synctest.Test(t, func(t *testing.T) {
			x, y := pair(100)
			a := newSide(2, x, slog.New(slog.DiscardHandler))
			_, _ = y.Write(bytes)
			if name == "truncated" {
				y.Close(false)
				<-a.over
				a.wantDown(t, protocol.DownReset)
				return
			}
			<-a.over
			a.wantDown(t, protocol.DownGarbage)
			if len(a.unread) != 1 {
				t.Errorf("%s: counted as %v", name, a.unread)
			}
		})
	}
}

// A full additional connection does not delay control frames.
func TestLargeMessagesDoNotDelayControlMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newLink(1000)
		laneA, laneB := pair(10)
		a.lane = func() (Conn, *Frames, error) { return laneA, opened(laneA), nil }
		a.send(body(1, maxWrite+50_000), ping(2), body(3, 10))
		synctest.Wait() // the additional connection is full, because nothing reads it yet
		if got := order(b.received()); got != "p2" {
			t.Errorf("before the lane is read came %q", got)
		}
		if lanes, queued := a.Measure(); lanes != 1 || queued < 30_000 {
			t.Errorf("%d lanes, %d bytes queued", lanes, queued)
		}
		if !b.AddLane(laneB, opened(laneB)) {
			t.Error("the lane was refused")
		}
		synctest.Wait()
		if got := order(b.received()); got != "p2 b1 b3" {
			t.Errorf("received %q", got)
		}
		a.Hangup(true)
		<-a.over
		<-b.over
		b.wantDown(t, protocol.DownClosed)
	})
}

func TestABurstOfCallsDoesNotEndTheLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newLink(1000)
		answer := protocol.Answer{
			ID: protocol.CallID{Caller: peer.ID{1}, Seq: 1}, Node: peer.ID{2},
			Result: &protocol.NodeResult{Node: peer.ID{2}, Result: protocol.Result{
				Outcome: protocol.Replied, Executed: protocol.ExecutedYes, Stage: protocol.StageFinished,
				Payload: make([]byte, 4<<10),
			}},
		}
		burst := slices.Repeat([]protocol.Message{answer}, 2*limits.ControlQueue/(4<<10))
		a.send(append(burst, ping(1))...)
		synctest.Wait()
		if got := len(b.received()); got != len(burst)+1 {
			t.Errorf("%d of %d messages arrived", got, len(burst)+1)
		}
		a.Hangup(true)
		<-a.over
		<-b.over
	})
}

// lengths notes the length of each write.
type lengths struct {
	Conn
	all chan int
}

func (l lengths) Write(p []byte) (int, error) {
	l.all <- len(p)
	return l.Conn.Write(p)
}

func TestOnlyALargeMessageThatIsAwaitedBeginsWithAShortWrite(t *testing.T) {
	for want, msg := range map[int]protocol.Message{1: protocol.Gossip{}, 2: protocol.Ask{}} {
		synctest.Test(t, func(t *testing.T) {
			a, b := newLink(1000)
			laneA, _ := pair(1 << 20)
			writes := make(chan int, 10)
			a.AddLane(lengths{laneA, writes}, opened(laneA))
			a.Send(msg, make([]byte, 64<<10))
			a.Flush()
			synctest.Wait()
			if len(writes) != want {
				t.Errorf("%T needs %d writes, want %d", msg, len(writes), want)
			}
			a.Hangup(false)
			<-a.over
			<-b.over
		})
	}
}

func TestTheFirstShortFramesDoNotWaitForTheLane(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newLink(1000)
		laneA, laneB := pair(1000)
		dialed := make(chan struct{})
		a.lane = func() (Conn, *Frames, error) { <-dialed; return laneA, opened(laneA), nil }
		a.send(body(1, 10), body(2, 20_000), body(3, 20_000), body(4, 10))
		synctest.Wait()
		if got := order(b.received()); got != "b1 b2" {
			t.Errorf("before the lane is open came %q", got)
		}
		close(dialed)
		b.AddLane(laneB, opened(laneB))
		synctest.Wait()
		if got := order(b.received()); got != "b1 b2 b3 b4" {
			t.Errorf("received %q", got)
		}
		a.Hangup(true)
		<-a.over
		<-b.over
	})
}

func TestAFewShortFramesOpenNoLane(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newLink(1000)
		a.lane = func() (Conn, *Frames, error) {
			t.Error("the link opens a lane")
			return nil, nil, errLanes
		}
		a.send(body(1, 100), body(2, 100))
		synctest.Wait()
		if got := order(b.received()); got != "b1 b2" {
			t.Errorf("received %q", got)
		}
		a.Hangup(true)
		<-a.over
		<-b.over
	})
}

// A new member of a large cluster checks thousands of signatures. It must reply to pings meanwhile, or else its peers accuse
// it.
func TestTheCheckOfALargeMessageDelaysNoControlMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newLink(1000)
		laneA, laneB := pair(1000)
		a.lane = func() (Conn, *Frames, error) { return laneA, opened(laneA), nil }
		checked := make(chan struct{})
		b.check = func(m protocol.Message) error {
			if _, large := m.(protocol.SyncRecords); large {
				<-checked
			}
			return nil
		}
		entry := protocol.Entry{ID: peer.ID{1}, Name: strings.Repeat("n", 200)}
		a.send(protocol.SyncRecords{Records: slices.Repeat([]protocol.Record{{Entry: &entry}}, 200)})
		synctest.Wait()
		if !b.AddLane(laneB, opened(laneB)) {
			t.Fatal("the lane was refused")
		}
		a.send(ping(1))
		synctest.Wait()
		if got := order(b.received()); got != "p1" {
			t.Errorf("during the check came %q", got)
		}
		close(checked)
		synctest.Wait()
		if got := order(b.received()); got != "p1 ?" {
			t.Errorf("after the check came %q", got)
		}
		a.Hangup(false)
		<-a.over
		<-b.over
	})
}

func TestAHangupFlushesAdditionalConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newLink(1000)
		laneA, laneB := pair(100)
		a.lane = func() (Conn, *Frames, error) { return laneA, opened(laneA), nil }
		a.send(body(1, 20_000))
		synctest.Wait()
		b.AddLane(laneB, opened(laneB))
		a.send(body(2, 50_000))
		a.Hangup(true)
		<-a.over
		<-b.over
		if got := order(b.received()); got != "b1 b2" {
			t.Errorf("received %q", got)
		}
		b.wantDown(t, protocol.DownClosed)
	})
}

func TestWithoutAnAdditionalConnectionLargeMessagesKeepTheirOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newLink(1000)
		opening := make(chan struct{})
		a.lane = func() (Conn, *Frames, error) { <-opening; return nil, nil, errors.New("refused") }
		a.send(body(1, 50_000), body(2, 10))
		synctest.Wait()
		if got := order(b.received()); got != "" {
			t.Errorf("received %q while the lane was opening", got)
		}
		close(opening)
		a.send(body(3, 10))
		synctest.Wait()
		if got := order(b.received()); got != "b1 b2 b3" {
			t.Errorf("received %q", got)
		}
		a.Hangup(false)
		<-a.over
		<-b.over
	})
}

func TestABrokenAdditionalConnectionEndsTheLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newLink(1000)
		laneA, laneB := pair(100)
		a.AddLane(laneA, opened(laneA))
		synctest.Wait()
		laneB.Close(true)
		<-a.over
		<-b.over
		a.wantDown(t, protocol.DownReset)
	})
}

func TestADelayAppliesToEachFrame(t *testing.T) {
	for _, way := range []string{"in", "out"} {
		synctest.Test(t, func(t *testing.T) {
			a, b := newLink(1000)
			fault := Fault{Delay: 300 * time.Millisecond}
			if way == "in" {
				b.SetFaults(fault, Fault{})
			} else {
				a.SetFaults(Fault{}, fault)
			}
			start := time.Now()
			a.send(ping(1))
			time.Sleep(100 * time.Millisecond)
			a.send(ping(2))
			synctest.Wait()
			a.SetFaults(Fault{}, Fault{})
			b.SetFaults(Fault{}, Fault{})
			a.send(ping(3)) // must not overtake
			time.Sleep(time.Second)
			if got := order(b.received()); got != "p1 p2 p3" {
				t.Errorf("%s: received %q", way, got)
			}
			for i, want := range []time.Duration{300, 400, 400} {
				if got := b.at[i+1].Sub(start); got != want*time.Millisecond {
					t.Errorf("%s: frame %d after %v, want %d ms", way, i+1, got, want)
				}
			}
			a.Hangup(false)
			<-a.over
			<-b.over
		})
	}
}

func TestAStallHoldsUntilItEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newLink(1000)
		b.SetFaults(Fault{Loss: 1}, Fault{})
		a.send(ping(1))
		time.Sleep(time.Minute)
		if got := order(b.received()); got != "" {
			t.Errorf("received %q during the stall", got)
		}
		b.SetFaults(Fault{}, Fault{})
		synctest.Wait()
		if got := order(b.received()); got != "p1" {
			t.Errorf("received %q after the stall", got)
		}
		a.SetFaults(Fault{}, Fault{Loss: 1})
		a.send(ping(2))
		<-a.over
		a.wantDown(t, protocol.DownStalled)
		<-b.over
	})
}

func TestALimitedRateDelaysEachByte(t *testing.T) {
	for _, way := range []string{"in", "out"} {
		synctest.Test(t, func(t *testing.T) {
			a, b := newLink(1000)
			frame := wire.Append(nil, ping(1))
			if way == "in" {
				b.SetFaults(Fault{Rate: 10 * len(frame)}, Fault{}) // 100 ms for each ping
			} else {
				chunk, _ := wire.AppendChunk(nil, controlSlot, frame)
				a.SetFaults(Fault{}, Fault{Rate: 10 * len(chunk)})
			}
			start := time.Now()
			a.send(ping(1))
			synctest.Wait()
			a.send(ping(2), ping(3)) // they pass together
			time.Sleep(time.Second)
			if got := order(b.received()); got != "p1 p2 p3" {
				t.Fatalf("%s: received %q", way, got)
			}
			for i, want := range []time.Duration{100, 300, 300} {
				if got := b.at[i+1].Sub(start); got != want*time.Millisecond {
					t.Errorf("%s: frame %d after %v, want %d ms", way, i+1, got, want)
				}
			}
			a.Hangup(false)
			<-a.over
			<-b.over
		})
	}
}

func TestLostDataWaitsLongerEachTime(t *testing.T) {
	f := activeFault{Loss: 0.1}
	draws := []float64{0.1, 0.09, 0.05, 0, 0.5}
	random := func() float64 { next := draws[0]; draws = draws[1:]; return next }
	if got := f.hold(time.Time{}, 100, random); got != 0 {
		t.Errorf("a write that is not lost waits %v", got)
	}
	if got, want := f.hold(time.Time{}, 100, random), (200+400+800)*time.Millisecond; got != want {
		t.Errorf("a write that is lost three times waits %v, want %v", got, want)
	}
}

func TestFaultsAtTheSameTimeAddUp(t *testing.T) {
	a, b := Fault{Delay: time.Second, Loss: 0.2}, Fault{Delay: time.Minute, Loss: 0.1, Rate: 100}
	want := Fault{Delay: 61 * time.Second, Loss: 0.2, Rate: 100}
	if a.With(b) != want || b.With(a) != want || want.With(Fault{Rate: 200}) != want {
		t.Errorf("together: %+v and %+v, want %+v", a.With(b), b.With(a), want)
	}
}

func TestABreakEndsTheLinkOnBothSides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newLink(1000)
		a.Break()
		<-a.over
		<-b.over
		a.wantDown(t, protocol.DownReset)
		b.wantDown(t, protocol.DownReset)
	})
}
