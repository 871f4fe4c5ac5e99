package link

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

func newQueue() *queue { return &queue{max: [classes]int{1 << 20, 1 << 20, 16 << 20}} }

func (q *queue) put(t *testing.T, msg protocol.Message) {
	t.Helper()
	frame := wire.Append(nil, msg)
	c, call := classOf(msg, len(frame))
	if !q.push(c, call, frame) {
		t.Fatalf("no room for %T", msg)
	}
}

// reading parses the frames in the writes of a queue.
type reading struct{ asm wire.Assembler }

func (r *reading) frames(t *testing.T, p []byte) (msgs []protocol.Message) {
	t.Helper()
	for len(p) > 0 {
		frame, rest, err := r.asm.Next(p)
		if err != nil {
			t.Fatal(err)
		}
		if frame != nil {
			msg, err := wire.Parse(frame)
			if err != nil {
				t.Fatal(err)
			}
			msgs = append(msgs, msg)
		}
		p = rest
	}
	return msgs
}

// A control frame waits for one write at most, however long the current frame is.
func TestControlWaitsForOneWriteAtMost(t *testing.T) {
	q, r := newQueue(), reading{}
	r.asm.Open()
	q.put(t, body(1, 4<<20))
	begun := q.take(nil, maxWrite)
	if len(begun) != maxWrite || len(r.frames(t, begun)) != 0 {
		t.Fatalf("the first write has %d bytes", len(begun))
	}
	q.put(t, ping(2))
	second := q.take(nil, maxWrite)
	if got := order(r.frames(t, second[:100])); got != "p2" {
		t.Fatalf("the second write begins with %q", got)
	}
	rest := r.frames(t, second[100:])
	for p := q.take(nil, maxWrite); len(p) > 0; p = q.take(nil, maxWrite) {
		rest = append(rest, r.frames(t, p)...)
	}
	if order(rest) != "b1" || q.size() != 0 {
		t.Errorf("then came %q, %d bytes left", order(rest), q.size())
	}
}

func TestSmallFramesAreWrittenTogether(t *testing.T) {
	q, r := newQueue(), reading{}
	r.asm.Open()
	for i := range 9 {
		q.put(t, ping(i))
	}
	if got := order(r.frames(t, q.take(nil, maxWrite))); got != "p0 p1 p2 p3 p4 p5 p6 p7 p8" {
		t.Errorf("the first write carries %q", got)
	}
}

// The results of one call do not delay those of another.
func TestCallsTakeTurns(t *testing.T) {
	q, r := newQueue(), reading{}
	r.asm.Open()
	part := func(seq uint64, n int) protocol.Message {
		return protocol.Echo{ID: protocol.CallID{Caller: peer.ID{1}, Seq: seq}, Round: uint8(n), Receipts: slices.Repeat([]protocol.Receipt{{Node: peer.ID{9}, Parent: peer.ID{8}}}, 200)}
	}
	for n := range 5 {
		q.put(t, part(1, n))
	}
	q.put(t, part(2, 0))
	q.put(t, part(2, 1))
	q.put(t, ping(0))
	var got []uint64
	for _, m := range r.frames(t, q.take(nil, maxWrite)) {
		if e, ok := m.(protocol.Echo); ok {
			got = append(got, e.ID.Seq*10+uint64(e.Round))
		} else if len(got) > 0 {
			t.Error("control came after an echo")
		}
	}
	want := []uint64{10, 20, 11, 21, 12, 13, 14}
	for i := range want {
		if i >= len(got) || got[i] != want[i] {
			t.Fatalf("order %v, want %v", got, want)
		}
	}
}

func TestAnEmptyQueueAcceptsAFrameAboveItsLimit(t *testing.T) {
	q := &queue{max: [classes]int{100, 100, 100}}
	if !q.push(bulk, flowKey{}, make([]byte, 5000)) {
		t.Error("an empty queue refused a frame")
	}
	if q.push(bulk, flowKey{}, make([]byte, 10)) {
		t.Error("a full queue took a frame")
	}
	if !q.push(control, flowKey{}, make([]byte, 60)) || q.push(control, flowKey{}, make([]byte, 60)) {
		t.Error("control is not bounded by itself")
	}
}

func TestAllMessagesOfATopicHaveOneClass(t *testing.T) {
	topic := protocol.Gossip{ID: protocol.MsgID{Origin: peer.ID{1}, Stream: 3, Seq: 1}, Body: protocol.CastBody{Method: "t"}}
	small, _ := classOf(topic, 50)
	large, _ := classOf(topic, 5<<20)
	if small != bulk || large != bulk {
		t.Errorf("a small one is %v, a large one %v: one could overtake the other", small, large)
	}
	if c, _ := classOf(protocol.Gossip{Body: protocol.DirectoryBody{}}, 500); c != control {
		t.Errorf("the directory's news are %v", c)
	}
}

func topicMessage(stream uint8, seq uint64, size int) protocol.Message {
	return protocol.Gossip{
		ID:   protocol.MsgID{Origin: peer.ID{1}, Stream: stream, Seq: seq},
		Body: protocol.CastBody{Method: "t", Payload: make([]byte, size)},
	}
}

func TestASmallMessageIsInTheNextWriteBesideAnyBacklog(t *testing.T) {
	id := func(seq int) protocol.CallID { return protocol.CallID{Caller: peer.ID{1}, Seq: uint64(1 + seq)} }
	ask := func(seq, size int) protocol.Message {
		request := protocol.Request{Mode: protocol.ModeCall, Method: "m", Payload: make([]byte, size)}
		return protocol.Ask{Call: protocol.Call{ID: id(seq), From: protocol.PeerInfo{ID: peer.ID{1}}, Request: request}}
	}
	for what, backlog := range map[string]func(i int) protocol.Message{
		"payloads": func(i int) protocol.Message {
			return protocol.CallBody{ID: id(i), Payload: make([]byte, 300<<10)}
		},
		"a topic":  func(i int) protocol.Message { return topicMessage(1, uint64(1+i), 300<<10) },
		"requests": func(i int) protocol.Message { return ask(i, 24_000) },
	} {
		for _, small := range []protocol.Message{ping(1), topicMessage(2, 1, 100), ask(99, 100), protocol.Echo{ID: id(99)}} {
			q := newQueue()
			var r reading
			r.asm.Open()
			for i := range 40 {
				q.put(t, backlog(i))
			}
			r.frames(t, q.take(nil, maxWrite))
			q.put(t, small)
			isSmall := func(m protocol.Message) bool { return len(wire.Append(nil, m)) < payloadFrom }
			if !slices.ContainsFunc(r.frames(t, q.take(nil, maxWrite)), isSmall) {
				t.Errorf("a small %T waits for %s", small, what)
			}
		}
	}
}

func TestEachFlowKeepsItsOrderAtAnySize(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	q := newQueue()
	var r reading
	r.asm.Open()
	var sent, received [5]uint64
	for i := 0; i < 2000 || q.size() > 0; i++ {
		if i < 2000 {
			stream := uint8(1 + rng.IntN(4))
			sent[stream]++
			q.put(t, topicMessage(stream, sent[stream], rng.IntN(300<<10)>>rng.IntN(10)))
		}
		for _, m := range r.frames(t, q.take(nil, 1+rng.IntN(maxWrite))) {
			id := m.(protocol.Gossip).ID
			received[id.Stream]++
			if id.Seq != received[id.Stream] {
				t.Fatalf("message %d arrives as number %d", id.Seq, received[id.Stream])
			}
		}
	}
	if sent != received || len(q.flows.byKey) > 0 {
		t.Errorf("sent %v, received %v, and %d flows remain", sent, received, len(q.flows.byKey))
	}
}
