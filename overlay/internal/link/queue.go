package link

import (
	"slices"

	"github.com/starlingmesh/starling/internal/base/blocks"
	"github.com/starlingmesh/starling/overlay/protocol"
	"github.com/starlingmesh/starling/overlay/wire"
)

// class is the urgency of a frame.
type class uint8

const (
	control class = iota // never waits for other frames
	echo                 // results; calls take turns
	bulk                 // large frames and topics; they use an additional connection
	classes
)

func (c class) String() string { return [classes]string{"control", "echo", "bulk"}[c] }

// bulkFrom is the size in bytes from which a frame is bulk. Control frames are smaller, so that they do not delay each
// other.
const bulkFrom = 32 << 10

// classOf returns the class of a frame and, for results, the call that it belongs to. All messages of a topic have the
// same class, so that their order rarely changes.
func classOf(msg protocol.Message, size int) (class, protocol.CallID) {
	switch m := msg.(type) {
	case protocol.Gossip:
		if _, topic := m.Body.(protocol.CastBody); topic && m.ID.Stream != protocol.DirStream {
			return bulk, protocol.CallID{}
		}
	case protocol.CallBody:
		return bulk, protocol.CallID{}
	case protocol.Echo: // independent of the size, because the last result must not overtake earlier ones
		return echo, m.ID
	case protocol.OrphanResults:
		return echo, m.Echo.ID
	default: // by its size
	}
	if size >= bulkFrom {
		return bulk, protocol.CallID{}
	}
	return control, protocol.CallID{}
}

// mayYield reports whether a control frame becomes bulk if its queue is crowded. Otherwise a burst of calls with
// payloads below bulkFrom would end the link. Their receivers expect any order, because larger ones are bulk anyway.
func mayYield(msg protocol.Message, size int) bool {
	const least = 1 << 10
	switch msg.(type) {
	case protocol.Call, protocol.Ask, protocol.Answer:
		return size >= least
	default:
		return false
	}
}

// isAwaited reports whether a caller waits for just this message. For other messages, CPU time matters more than delay.
func isAwaited(msg protocol.Message) bool {
	switch msg.(type) {
	case protocol.Ask, protocol.Answer:
		return true
	default:
		return false
	}
}

const (
	// Record is the number of bytes in a full TLS record.
	Record = 16 << 10
	// maxWrite limits the bytes of one write, so that its records fit into a block. An urgent frame waits at most for one write.
	maxWrite = blocks.Size - 2<<10
	// firstWrite limits the first write of a large message that is awaited. The peer decrypts it while this node encrypts the rest.
	firstWrite = 2 * Record
)

// The slots of a connection (see PROTOCOL.md). A long frame is sent in chunks over one slot. Between the chunks,
// control frames use the other.
const (
	controlSlot = 0
	longSlot    = 1
)

// queue has the frames of one connection that wait to be written. Its size is limited. The caller must hold a lock.
type queue struct {
	max   [classes]int
	bytes [classes]int

	full    [][]byte // earlier values of control
	control []byte   // chunks that are ready to be written; more than keepBuffer are in a block
	echo    fair
	bulk    []Frame

	long Frame  // the rest of the frame in the long slot
	cut  []byte // the rest of the control chunks that are being written

	spare []byte // the buffer of cut, to reuse when cut is empty
}

// keepBuffer is the maximum size of a buffer that an idle connection keeps, in bytes.
const keepBuffer = 4 << 10

// Frame is a frame in several parts, as wire.AppendSplit returns it. A queue copies the parts 1, 3, 5 and so on. The
// others are payloads, which are never changed, so that the queue keeps them without a copy.
type Frame [][]byte

func (f Frame) size() (n int) {
	for _, part := range f {
		n += len(part)
	}
	return n
}

// clone copies the parts that the caller can change.
func (f Frame) clone() Frame {
	kept := slices.Clone(f)
	for i := 0; i < len(kept); i += 2 {
		kept[i] = slices.Clone(kept[i])
	}
	return kept
}

// fair is a queue in which calls take turns.
type fair struct {
	calls map[protocol.CallID][]Frame
	turns []protocol.CallID // calls with frames, the next one first
}

func (f *fair) push(call protocol.CallID, frame Frame) {
	if f.calls == nil {
		f.calls = make(map[protocol.CallID][]Frame)
	}
	if len(f.calls[call]) == 0 {
		f.turns = append(f.turns, call)
	}
	f.calls[call] = append(f.calls[call], frame)
}

// pop removes and returns the next frame.
func (f *fair) pop() Frame {
	call := f.turns[0]
	f.turns = append(f.turns[:0], f.turns[1:]...)
	frames := f.calls[call]
	if len(frames) == 1 {
		delete(f.calls, call)
	} else {
		f.calls[call] = frames[1:]
		f.turns = append(f.turns, call)
	}
	return frames[0]
}

// push adds a copy of a frame. It returns false if the queue is full. The control chunks that are being written count as well.
func (q *queue) push(c class, call protocol.CallID, frame ...[]byte) bool {
	size := Frame(frame).size()
	if q.bytes[c] > 0 && q.bytes[c]+len(q.cut)+size > q.max[c] {
		return false
	}
	if c == echo && q.bytes[control]+size <= keepBuffer && len(q.long) == 0 && len(q.echo.turns) == 0 {
		c = control // which needs no allocation; there is no result that it could overtake
	}
	q.bytes[c] += size
	switch c {
	case control:
		heads := len(frame) * wire.ChunkHead
		if len(q.control)+size+heads > max(cap(q.control), keepBuffer) {
			if len(q.control) > 0 {
				q.full = append(q.full, q.control)
			}
			q.control = blocks.Get()
		}
		for i, part := range frame { // each part of a short frame fits into a chunk
			q.control, _ = wire.AppendPart(q.control, controlSlot, part, i == len(frame)-1)
		}
		q.bytes[control] += heads
	case echo:
		q.echo.push(call, Frame(frame).clone())
	case bulk:
		q.bulk = append(q.bulk, Frame(frame).clone())
	default:
		panic("overlay: a frame without a class")
	}
	return true
}

// size returns the number of bytes that wait.
func (q *queue) size() int {
	return q.bytes[control] + q.bytes[echo] + q.bytes[bulk] + q.long.size() + len(q.cut)
}

// take appends the next bytes to write to buf, until it has limit bytes. Control frames come first. A chunk of a long frame ends
// with the write, so that new control frames can begin the next one.
func (q *queue) take(buf []byte, limit int) []byte {
	for {
		n := min(len(q.cut), limit-len(buf))
		buf, q.cut = append(buf, q.cut[:n]...), q.cut[n:]
		if len(q.cut) == 0 && cap(q.spare) > keepBuffer {
			blocks.Put(q.spare)
			q.cut, q.spare = nil, nil
		}
		room := limit - len(buf) - wire.ChunkHead
		if len(q.cut) > 0 || room <= 0 {
			return buf
		}
		switch {
		case len(q.full) > 0:
			q.cut, q.spare = q.full[0], q.full[0]
			q.full = slices.Delete(q.full, 0, 1)
			q.bytes[control] -= len(q.cut)
		case len(q.control) > 0:
			q.cut, q.control, q.spare = q.control, q.spare[:0], q.control
			q.bytes[control] = 0
		case len(q.long) > 0 || q.nextLong():
			part := q.long[0]
			some := part[:min(len(part), room)]
			var rest []byte
			buf, rest = wire.AppendPart(buf, longSlot, some, len(q.long) == 1 && len(some) == len(part))
			if q.long[0] = part[len(some)-len(rest):]; len(q.long[0]) == 0 {
				q.long[0], q.long = nil, q.long[1:]
			}
		default:
			return buf
		}
	}
}

// nextLong selects the next long frame. It returns false if there is none.
func (q *queue) nextLong() bool {
	switch {
	case len(q.echo.turns) > 0:
		q.long = q.echo.pop()
		q.bytes[echo] -= q.long.size()
	case len(q.bulk) > 0:
		q.long, q.bulk[0] = q.bulk[0], nil
		q.bulk = q.bulk[1:]
		q.bytes[bulk] -= q.long.size()
	default:
		return false
	}
	return true
}

// moveBulk moves the frames of an additional connection that could not be opened to this queue, even if the queue is
// full then.
func (q *queue) moveBulk(from *queue) {
	q.bulk = append(q.bulk, from.bulk...)
	q.bytes[bulk] += from.bytes[bulk]
	from.bulk, from.bytes[bulk] = nil, 0
}
