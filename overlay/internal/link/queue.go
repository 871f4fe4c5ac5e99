package link

import (
	"slices"

	"github.com/starlingmesh/starling/internal/base/blocks"
	"github.com/starlingmesh/starling/overlay/wire"
)

const (
	// Record is the number of bytes in a full TLS record.
	Record = 16 << 10
	// maxWrite limits the bytes of one write, so that its records fit into a block. An urgent frame waits at most for one write.
	maxWrite = blocks.Size - 2<<10
	// firstWrite limits the first write of a large message that is awaited. The peer decrypts it while this node encrypts the rest.
	firstWrite = 2 * Record
)

// The slots of a connection (see PROTOCOL.md). A long frame is sent in chunks over one slot. Between the chunks,
// short frames use the other.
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
	flows   flows

	long   Frame  // the rest of the frame in the long slot
	longOf *flow  // its flow
	cut    []byte // the rest of the control chunks that are being written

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

// push adds a copy of a frame. It returns false if the queue is full. The control chunks that are being written count as well.
func (q *queue) push(c class, key flowKey, frame ...[]byte) bool {
	size := Frame(frame).size()
	if q.bytes[c] > 0 && q.bytes[c]+len(q.cut)+size > q.max[c] {
		return false
	}
	// A small frame that overtakes none of its own flow needs neither a turn nor an allocation.
	if c == control || (key.isOnMain && q.bytes[control]+size <= keepBuffer && q.flows.byKey[key] == nil) {
		q.pushControl(frame)
		return true
	}
	q.bytes[c] += size
	q.flows.push(c, key, Frame(frame).clone())
	return true
}

func (q *queue) pushControl(frame Frame) {
	size := frame.sizeInChunks()
	if len(q.control)+size > max(cap(q.control), keepBuffer) {
		if len(q.control) > 0 {
			q.full = append(q.full, q.control)
		}
		q.control = blocks.Get()
	}
	q.control = appendShort(q.control, frame)
	q.bytes[control] += size
}

// sizeInChunks returns how many bytes appendShort appends.
func (f Frame) sizeInChunks() int { return f.size() + len(f)*wire.ChunkHead }

func appendShort(buf []byte, frame Frame) []byte {
	for i, part := range frame { // each part of a short frame fits into a chunk
		buf, _ = wire.AppendPart(buf, controlSlot, part, i == len(frame)-1)
	}
	return buf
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
		hasLong := q.longOf != nil || len(q.flows.long) > 0
		switch {
		case len(q.full) > 0:
			q.cut, q.spare = q.full[0], q.full[0]
			q.full = slices.Delete(q.full, 0, 1)
			q.bytes[control] -= len(q.cut)
		case len(q.control) > 0:
			q.cut, q.control, q.spare = q.control, q.spare[:0], q.control
			q.bytes[control] = 0
		case len(q.flows.short) > 0 && (!hasLong || len(buf) < limit/4): // long frames get the rest of the write
			buf = q.takeShort(buf, limit)
		case hasLong:
			buf = q.takeLong(buf, room)
		default:
			return buf
		}
	}
}

// takeShort gives the next flow with short frames its turn, which is for about keepBuffer bytes.
func (q *queue) takeShort(buf []byte, limit int) []byte {
	f := q.flows.short.pop()
	for end := len(buf) + keepBuffer; len(buf) < end && f.startsShort(); {
		frame := q.pop(f)
		if len(buf)+frame.sizeInChunks() > limit {
			q.pushControl(frame) // which can continue in the next write
			break
		}
		buf = appendShort(buf, frame)
	}
	q.flows.lineUp(f)
	return buf
}

// takeLong appends a chunk of a long frame.
func (q *queue) takeLong(buf []byte, room int) []byte {
	if q.longOf == nil {
		q.longOf = q.flows.long.pop()
		q.long = q.pop(q.longOf)
	}
	part := q.long[0]
	some := part[:min(len(part), room)]
	buf, rest := wire.AppendPart(buf, longSlot, some, len(q.long) == 1 && len(some) == len(part))
	q.long[0] = part[len(some)-len(rest):]
	if len(q.long[0]) == 0 {
		q.long = slices.Delete(q.long, 0, 1)
	}
	if len(q.long) == 0 {
		q.flows.lineUp(q.longOf)
		q.longOf = nil
	}
	return buf
}

// pop removes and returns the first frame of a flow.
func (q *queue) pop(f *flow) Frame {
	frame := f.frames[0]
	f.frames[0] = nil
	f.frames = f.frames[1:]
	q.bytes[f.class] -= frame.size()
	return frame
}

// moveBulk moves the frames of an additional connection that could not be opened to this queue, even if the queue is
// full then.
func (q *queue) moveBulk(from *queue) {
	for _, f := range slices.Concat(from.flows.short, from.flows.long) {
		q.flows.push(f.class, f.key, f.frames...)
	}
	q.bytes[echo] += from.bytes[echo]
	q.bytes[bulk] += from.bytes[bulk]
	from.flows = flows{}
	from.bytes = [classes]int{}
}
