package plumtree

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/starlingmesh/starling/internal/base/deadline"
	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// A node that leaves cannot repeat its last numbers, and its last broadcasts can still be in a queue. So it broadcasts its final number of
// each stream in the stream of the directory: the farewell. A node that has it knows exactly what it misses. A node that does not get it
// reports a gap in all streams.

// farewellTopic is the topic of a farewell. No application can subscribe to it.
const farewellTopic = "\x00farewell"

// leaversMax limits the nodes of which only one is known: the farewell, or that they have left.
const leaversMax = 4096

// leaver is a node that has left or has sent its farewell.
type leaver struct {
	id       peer.ID
	farewell bool
	until    time.Time // the end of the waiting for the other one of the two
}

// Leave broadcasts the farewell of this node, once. Its applications must not publish afterwards.
func (t *Tree) Leave(now time.Time, out *protocol.Out) {
	if t.left {
		return
	}
	t.left = true
	var numbers []byte
	for i := range t.streams {
		numbers = binary.BigEndian.AppendUint64(numbers, t.streams[i].seq)
	}
	t.Publish(now, protocol.DirStream, protocol.CastBody{Method: farewellTopic, Payload: numbers}, out)
}

// Farewell handles a message that was delivered in the stream of the directory. Missing broadcasts of its origin are reported as a gap
// unless they arrive within GiveUpAfter. Each stream is reported as finished when nothing is missing in it any more.
func (t *Tree) Farewell(now time.Time, origin peer.ID, b protocol.CastBody, out *protocol.Out) {
	if origin == t.self || b.Method != farewellTopic || len(b.Payload) != 8*protocol.Streams {
		return
	}
	finished := protocol.Finished{Origin: origin, Streams: 1<<protocol.Streams - 1}
	for stream := range uint8(protocol.Streams) {
		seq := binary.BigEndian.Uint64(b.Payload[8*int(stream):])
		k := keyOf(origin, stream, seq)
		if isCompared(stream) || !isValid(protocol.Range{Origin: origin, From: seq, To: seq}) || t.windows[k] == nil && seq <= t.marks.seqs[k].seq {
			continue
		}
		switch w, _ := t.openWindow(now, k, seq, out); {
		case w == nil || t.isTooHigh(w, seq):
			k.reportUnknown(out)
		case seq > w.done:
			w.final = seq
			finished.Streams &^= 1 << stream
			if seq > w.lastSeq {
				w.lastSeq, w.lastRepeat, w.giveUpAt = seq, 0, now.Add(t.cfg.GiveUpAfter)
				t.reschedule(w)
			}
		}
	}
	out.Add(finished)
	t.addLeaver(now, origin, true, out)
}

// finish reports a sequence as finished if it has reached the number in its farewell.
func (w *window) finish(out *protocol.Out) {
	if w.final != 0 && w.done >= w.final {
		w.final = 0
		out.Add(protocol.Finished{Origin: w.origin, Streams: 1 << w.stream})
	}
}

// Left is called when a member has left.
func (t *Tree) Left(now time.Time, id peer.ID, out *protocol.Out) {
	if id != t.self {
		t.addLeaver(now, id, false, out)
	}
}

func (t *Tree) addLeaver(now time.Time, id peer.ID, farewell bool, out *protocol.Out) {
	if i := slices.IndexFunc(t.leavers, func(l leaver) bool { return l.id == id && l.farewell != farewell }); i >= 0 {
		t.leavers = slices.Delete(t.leavers, i, i+1)
		return
	}
	if len(t.leavers) == leaversMax {
		t.expireLeavers(t.leavers[0].until, out)
	}
	t.leavers = append(t.leavers, leaver{id, farewell, now.Add(t.cfg.GiveUpAfter)})
}

func (t *Tree) expireLeavers(now time.Time, out *protocol.Out) {
	for ; len(t.leavers) > 0 && deadline.Due(now, t.leavers[0].until); t.leavers = t.leavers[1:] {
		if l := t.leavers[0]; !l.farewell {
			for stream := range uint8(protocol.Streams) {
				key{origin: l.id, stream: stream}.reportUnknown(out)
			}
		}
	}
}
