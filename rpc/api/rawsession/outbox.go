package rawsession

import (
	"bytes"

	"github.com/starlingmesh/starling/internal/base/blocks"
	"github.com/starlingmesh/starling/internal/base/sock"
)

// outbox has bytes that wait to be written. A few bytes are in a buffer that it keeps. More bytes are in blocks, so that no buffer grows.
type outbox struct {
	parts []part
	first int    // index of the first part that is not written completely
	done  int    // written bytes of this part
	own   []byte // for the first part, up to ownMax bytes
}

// part is a block, the buffer outbox.own, a few bytes after a payload, or a payload that was not copied.
type part struct {
	data []byte
	lent bool // it is a payload
}

// ownMax is the size of the largest buffer that an idle connection keeps for writing, in bytes.
const ownMax = 16 << 10

// betweenSize is the size of the buffer for the bytes after a payload, which are usually too few for a block.
const betweenSize = 512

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
		if last.lent && len(p) <= betweenSize {
			o.parts = append(o.parts, part{data: make([]byte, 0, betweenSize)})
			continue
		}
		if last.lent || len(last.data) == cap(last.data) {
			o.parts = append(o.parts, part{data: blocks.Get()})
			continue
		}
		n := min(len(p), cap(last.data)-len(last.data))
		last.data, p = append(last.data, p[:n]...), p[n:]
	}
}

// lend appends p without a copy.
func (o *outbox) lend(p []byte) { o.parts = append(o.parts, part{data: p, lent: true}) }

// keep replaces the payloads that wait by copies.
func (o *outbox) keep() {
	for i, p := range o.parts {
		if p.lent {
			o.parts[i].data = bytes.Clone(p.data)
		}
	}
}

// next appends the next bytes to write to list. The outbox must not be empty.
func (o *outbox) next(list [][]byte) [][]byte {
	done := o.done
	for _, p := range o.parts[o.first:min(len(o.parts), o.first+sock.PartsMax)] {
		list, done = append(list, p.data[done:]), 0
	}
	return list
}

// discard removes n of the bytes that next has returned.
func (o *outbox) discard(n int) {
	for o.done += n; o.first < len(o.parts); o.first++ {
		p := &o.parts[o.first]
		if o.done < len(p.data) {
			return
		}
		if o.done -= len(p.data); !p.lent {
			blocks.Put(p.data)
		}
		*p = part{}
	}
	o.parts, o.first = o.parts[:0], 0
}
