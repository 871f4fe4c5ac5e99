package wire

import (
	"bytes"
	"encoding/binary"
	"slices"
	"time"

	"github.com/starlingmesh/starling/overlay/peer"
	"github.com/starlingmesh/starling/overlay/protocol"
)

// codec encodes or decodes the fields of a message in ascending order. So each message is
// described once for both directions. A zero value is omitted, and an omitted field has
// the zero value. Functions whose name begins with "must" require a value.
type codec struct {
	writing bool
	writer
	reader

	keep bool // reading: the message can keep a part of the frame, because the buffer is not used again
}

func appending(b []byte, frame code) codec {
	return codec{writing: true, out: append(b, byte(frame)), frame: frame}
}

func parsing(frame []byte) codec {
	return codec{reader: reader{in: frame, i: 1, end: len(frame)}}
}

// number encodes or decodes an unsigned number.
func number[T ~uint8 | ~uint16 | ~uint32 | ~uint64](c *codec, field uint8, p *T) {
	if c.writing {
		if *p != 0 {
			c.putNumber(field, uint64(*p))
		}
	} else if c.at(field, kindNumber) {
		*p = T(c.number(uint64(^T(0))))
	}
}

// enum encodes or decodes a value of a list that ends with last.
func enum[T ~uint8](c *codec, field uint8, p *T, last T) {
	if c.writing {
		if *p > last {
			c.mistake("field %d is %d, the list ends with %d", field, *p, last)
		}
		number(c, field, p)
	} else if c.at(field, kindNumber) {
		v := c.uvarint()
		if v > uint64(last) {
			c.fail(BadEnum)
			v = 0
		}
		*p = T(v)
	}
}

func mustEnum[T ~uint8](c *codec, field uint8, p *T, last T) {
	enum(c, field, p, last)
	c.must(field, *p != 0)
}

// must reports an error if a required field is missing.
func (c *codec) must(field uint8, present bool) {
	switch {
	case present:
	case c.writing:
		c.mistake("field %d is missing", field)
	default:
		c.fail(Missing)
	}
}

func (c *codec) flag(field uint8, p *bool) {
	if c.writing {
		if *p {
			c.putNumber(field, 1)
		}
	} else if c.at(field, kindNumber) {
		*p = c.number(1) == 1
	}
}

func (c *codec) stream(field uint8, p *uint8) {
	if c.writing && *p >= protocol.Streams {
		c.mistake("field %d is stream %d, there are %d", field, *p, protocol.Streams)
	}
	if number(c, field, p); *p >= protocol.Streams {
		c.fail(BadNumber)
	}
}

// duration encodes or decodes nanoseconds as a signed number in zigzag encoding.
func (c *codec) duration(field uint8, p *time.Duration) {
	if c.writing {
		v := uint64(*p)<<1 ^ uint64(*p>>63)
		number(c, field, &v)
	} else if c.at(field, kindNumber) {
		v := c.uvarint()
		*p = time.Duration(v>>1) ^ -time.Duration(v&1)
	}
}

// fixed8 encodes or decodes a hash in 8 bytes.
func (c *codec) fixed8(field uint8, p *uint64) {
	if c.writing {
		if *p != 0 {
			c.putTag(field, kindFixed8)
			c.out = binary.BigEndian.AppendUint64(c.out, *p)
		}
	} else if c.at(field, kindFixed8) {
		if b := c.advance(fixed8Len); b != nil {
			*p = binary.BigEndian.Uint64(b)
		}
	}
}

func (c *codec) id(field uint8, p *peer.ID) {
	if c.writing {
		if !p.IsZero() {
			c.putTag(field, kindID)
			c.out = append(c.out, p[:]...)
		}
	} else if c.at(field, kindID) {
		copy(p[:], c.advance(idLen))
	}
}

func (c *codec) mustID(field uint8, p *peer.ID) {
	c.id(field, p)
	c.must(field, !p.IsZero())
}

// bytes encodes or decodes a payload, or a list of numbers below 256.
//
// A reader rejects a payload that exceeds protocol.MaxPayload. The other half of the frame
// then has room for the rest of the message, so that a node can always forward it, even if
// numbers in it become larger.
func (c *codec) bytes(field uint8, p *[]byte) {
	if c.writing {
		if len(*p) > 0 {
			c.putBytes(field, *p)
		}
		return
	}
	if !c.at(field, kindBytes) {
		return
	}
	switch b := c.view(); {
	case len(b) > protocol.MaxPayload:
		c.fail(Oversize)
	case len(b) == 0:
	case c.keep && len(b) > len(c.in)/2:
		*p = slices.Clip(b)
	default:
		*p = slices.Clip(bytes.Clone(b))
	}
}

// opaque encodes or decodes a string of any bytes.
func (c *codec) opaque(field uint8, p *string, limit int) {
	if c.writing {
		c.bounded(field, len(*p), limit)
		c.bytes(field, new([]byte(*p)))
	} else if c.at(field, kindBytes) {
		*p = string(c.view())
		if len(*p) > limit {
			c.fail(Oversize)
		}
	}
}

func (c *codec) text(field uint8, p *string, limit int) {
	if c.writing {
		if *p != "" {
			c.putText(field, *p, limit)
		}
	} else if c.at(field, kindBytes) {
		*p = c.reader.text(limit)
	}
}

// texts encodes or decodes a list of strings. Elements can be empty.
func (c *codec) texts(field uint8, p *[]string, limit int) {
	for i := range list(c, field, p, limit) {
		if c.writing {
			c.putText(field, (*p)[i], protocol.MaxName)
		} else if c.at(field, kindBytes) {
			(*p)[i] = c.reader.text(protocol.MaxName)
		}
	}
}

// ids encodes or decodes a list of node IDs in one field. An empty list is written too, and
// is not nil after it was read.
func (c *codec) ids(field uint8, p *[]peer.ID, limit int) { hashes(c, field, p, limit) }

// hashes encodes or decodes a list of values with the size of a node ID, as one field.
func hashes[T ~[idLen]byte](c *codec, field uint8, p *[]T, limit int) {
	if c.writing {
		c.bounded(field, len(*p), limit)
		at, room := c.open(field, len(*p)*idLen)
		for i := range *p {
			c.out = append(c.out, (*p)[i][:]...)
		}
		c.close(at, room)
	} else if c.at(field, kindBytes) {
		b := c.view()
		if len(b)%idLen != 0 || len(b)/idLen > limit {
			c.fail(BadCount)
			return
		}
		*p = make([]T, len(b)/idLen)
		for i := range *p {
			copy((*p)[i][:], b[i*idLen:])
		}
	}
}

// list returns the number of elements of a list, which have one field each. Reading, it
// allocates them: only as many as the frame contains.
func list[T any](c *codec, field uint8, p *[]T, limit int) int {
	if c.writing {
		c.bounded(field, len(*p), limit)
		return len(*p)
	}
	n := c.run(field, limit)
	if n > limit {
		c.fail(BadCount)
	}
	if n == 0 || c.why != 0 {
		return 0
	}
	*p = make([]T, n)
	return n
}

func (c *codec) bounded(field uint8, n, limit int) {
	if n > limit {
		c.mistake("field %d has %d elements, at most %d", field, n, limit)
	}
}

// span is a nested message that is being written or read.
type span struct {
	at, room    int    // writing: the index of its length, and the bytes reserved for the length
	end         int    // reading: the end of the outer message
	field, done uint64 // reading: the last fields of the outer message
}

// begin begins a required nested message. Writing, it will have at least atLeast bytes (0:
// unknown).
func (c *codec) begin(field uint8, atLeast int) (s span) {
	if c.writing {
		s.at, s.room = c.open(field, atLeast)
		return s
	}
	c.must(field, c.at(field, kindBytes))
	n := c.length()
	s.end, s.field, s.done = c.reader.end, c.field, c.done
	c.reader.end, c.field, c.done = c.i+n, 0, 0
	return s
}

// optional reports whether a nested message is present. Writing, present is the answer.
// Reading, the frame has it.
func (c *codec) optional(field uint8, present bool) bool {
	if c.writing {
		return present
	}
	return c.has(field)
}

func (c *codec) end(s span) {
	if c.writing {
		c.close(s.at, s.room)
		return
	}
	c.rest()
	c.reader.end, c.field, c.done = s.end, s.field, s.done
}
