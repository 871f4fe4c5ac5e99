package wire

import (
	"encoding/binary"
	"unicode/utf8"
)

// reader decodes the fields of a frame. It keeps the first error. After an error, no field
// is present and every value is zero.
type reader struct {
	in     []byte
	i, end int // the next byte, and the end of the message that is being read

	field uint64 // number and kind of the last tag
	kind  uint8
	ahead bool   // the value of the last tag has not been read
	done  uint64 // the last field that was read and not skipped

	why   Reason // the first error; 0: none
	whyAt int
}

func (r *reader) fail(why Reason) {
	if r.why == 0 {
		r.why, r.whyAt = why, r.i
	}
}

func (r *reader) error(c code) error { return &Error{Why: r.why, Frame: c.String(), At: r.whyAt} }

// has skips all fields before the given one, and reports whether that field is present.
// Fields are in ascending order, so each one is visited once.
func (r *reader) has(field uint8) bool {
	for r.tag() && r.field < uint64(field) {
		r.skip()
	}
	return r.why == 0 && r.ahead && r.field == uint64(field)
}

// at reports whether the field is present, and moves to its value. The value must have
// this kind.
func (r *reader) at(field, kind uint8) bool {
	isOmitted := r.ahead && r.field > uint64(field) // like most fields; this much can be inlined
	return !isOmitted && r.moveTo(field, kind)
}

func (r *reader) moveTo(field, kind uint8) bool {
	if !r.has(field) {
		return false
	}
	r.ahead, r.done = false, r.field
	if r.kind != kind {
		r.fail(BadField)
	}
	return r.why == 0
}

// rest skips the remaining fields.
func (r *reader) rest() {
	for r.tag() {
		r.skip()
	}
}

// tag reads the next tag, unless the value of the last one has not been read. It reports
// whether there is a field.
func (r *reader) tag() bool {
	if r.ahead || r.why != 0 || r.i >= r.end {
		return r.ahead && r.why == 0
	}
	tag := r.uvarint()
	field := tag >> 2
	if field == 0 || field < r.field {
		r.fail(BadField)
	}
	r.field, r.kind, r.ahead = field, uint8(tag&3), r.why == 0
	return r.ahead
}

// skip skips the value of an unknown field. A known field is only skipped if it occurs
// twice, which is an error.
func (r *reader) skip() {
	if r.ahead = false; r.field == r.done {
		r.fail(BadField)
		return
	}
	switch r.kind {
	case kindNumber:
		r.uvarint()
	case kindFixed8:
		r.advance(fixed8Len)
	case kindID:
		r.advance(idLen)
	default:
		r.advance(r.length())
	}
}

// run returns the number of consecutive fields with this number, which are the elements of
// a list. It stops counting at limit+1.
func (r *reader) run(field uint8, limit int) int {
	if !r.has(field) {
		return 0
	}
	tag := field<<2 | kindBytes
	n, rest := 1, r.in[r.i:r.end]
	for n <= limit {
		size, width := binary.Uvarint(rest)
		if width <= 0 || size >= uint64(len(rest)-width) || rest[width+int(size)] != tag {
			break
		}
		rest = rest[width+int(size)+1:]
		n++
	}
	return n
}

// advance returns the next n bytes, or nil if the message ends before.
func (r *reader) advance(n int) []byte {
	if r.why != 0 {
		return nil
	}
	if n > r.end-r.i {
		r.fail(Truncated)
		return nil
	}
	r.i += n
	return r.in[r.i-n : r.i]
}

func (r *reader) uvarint() uint64 {
	if r.why != 0 {
		return 0
	}
	if r.i < r.end && r.in[r.i] < 0x80 {
		r.i++
		return uint64(r.in[r.i-1])
	}
	v, n := binary.Uvarint(r.in[r.i:r.end])
	switch {
	case n == 0:
		r.fail(Truncated)
		return 0
	case n < 0 || r.in[r.i+n-1] == 0: // more than 64 bits, or not the shortest form
		r.fail(BadNumber)
		return 0
	}
	r.i += n
	return v
}

func (r *reader) number(limit uint64) uint64 {
	v := r.uvarint()
	if v > limit {
		r.fail(BadNumber)
		return 0
	}
	return v
}

// length reads a length. It must not exceed the rest of the message.
func (r *reader) length() int {
	n := r.uvarint()
	if n > uint64(r.end-r.i) {
		r.fail(Truncated)
		return 0
	}
	return int(n)
}

// view reads a length and returns that many bytes of the frame, without a copy.
func (r *reader) view() []byte { return r.advance(r.length()) }

func (r *reader) text(limit int) string {
	p := r.view()
	if len(p) > limit || !utf8.Valid(p) {
		r.fail(BadString)
		return ""
	}
	return string(p)
}
