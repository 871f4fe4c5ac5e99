package rawsession

import "github.com/starlingmesh/starling/internal/blocks"

// outbox has bytes that wait to be written. A few bytes are in a buffer that it keeps. More bytes are in blocks, so that no buffer grows.
type outbox struct {
	parts []part
	first int    // index of the first part that is not written completely
	done  int    // written bytes of this part
	own   []byte // for the first part, up to ownMax bytes
}

// part is a block, the buffer outbox.own, or a payload that was not copied.
type part struct {
	data []byte
	lent bool // it is a payload
}

// ownMax is the size of the largest buffer that an idle connection keeps for writing, in bytes.
const ownMax = 16 << 10

func (o *outbox) empty() bool { return len(o.parts) == 0 }

// add appends a copy of p.
func (o *outbox) add(p []byte) {
	if len(p) == 0 {
		return
	}
	if o.empty() {
		o.parts = append(o.parts, part{data: o.own})
	}
	if only := &o.parts[0]; len(o.parts) == 1 && !only.lent && cap(only.data) != blocks.Size {
		if len(only.data)+len(p) <= ownMax {
			only.data = append(only.data, p...)
			o.own = only.data[:0]
			return
		}
		only.data = append(blocks.Get(), only.data...)
	}
	for len(p) > 0 {
		last := &o.parts[len(o.parts)-1]
		if last.lent || len(last.data) == blocks.Size {
			o.parts = append(o.parts, part{data: blocks.Get()})
			continue
		}
		n := min(len(p), blocks.Size-len(last.data))
		last.data, p = append(last.data, p[:n]...), p[n:]
	}
}

// lend appends p without a copy.
func (o *outbox) lend(p []byte) { o.parts = append(o.parts, part{data: p, lent: true}) }

// next returns the next bytes to write. The outbox must not be empty.
func (o *outbox) next() []byte { return o.parts[o.first].data[o.done:] }

// discard removes n of the bytes that next has returned.
func (o *outbox) discard(n int) {
	p := &o.parts[o.first]
	if o.done += n; o.done < len(p.data) {
		return
	}
	if !p.lent {
		blocks.Put(p.data)
	}
	*p, o.first, o.done = part{}, o.first+1, 0
	if o.first == len(o.parts) {
		o.parts, o.first = o.parts[:0], 0
	}
}
