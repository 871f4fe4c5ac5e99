// Package wire encodes and decodes messages. PROTOCOL.md specifies the format. A message
// becomes a frame, and a frame is sent in chunks.
//
// The package checks the form of received data: every count, length, number and name. It
// does not check its meaning. It never panics because of received data, and allocates
// memory in proportion to the data that has arrived, not for an announced length alone. It
// does not read or write connections.
package wire

import (
	"errors"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// Append appends the frame of a message to b. It panics if a peer would reject the
// message, because it exceeds a limit of package protocol or lacks a required field.
// Invalid UTF-8 is replaced by '?'. An empty list is decoded as nil, except in
// Selector.IDs.
func Append(b []byte, m protocol.Message) []byte {
	c := appending(b, codeOf(m))
	c.write(m)
	if size := len(c.out) - len(b); size > protocol.MaxFrame {
		c.mistake("the frame has %d bytes, at most %d", size, protocol.MaxFrame)
	}
	return c.out
}

// caught turns the panic of mistake into an error.
func caught(b []byte, frame *[]byte, err *error) {
	switch r := recover().(type) {
	case nil:
	case string:
		*frame, *err = b, errors.New(r)
	default:
		panic(r)
	}
}

// AppendSplit is Append for a frame that will stay in memory for a while: it does not copy
// large payloads. If the message has one, the frame consists of parts in this order: every
// second part is a payload of m, and the others are in frame. AppendSplit returns errors and
// does not panic. Then b is unchanged.
func AppendSplit(b []byte, m protocol.Message) (frame []byte, parts [][]byte, err error) {
	defer caught(b, &frame, &err)
	c := appending(b, codeOf(m))
	c.split = true
	c.write(m)
	if size := len(c.out) - len(b) + c.apartSize(0); size > protocol.MaxFrame {
		c.mistake("the frame has %d bytes, at most %d", size, protocol.MaxFrame)
	}
	from := len(b)
	for _, a := range c.apart {
		parts = append(parts, c.out[from:a.at], a.data)
		from = a.at
	}
	if parts != nil && from < len(c.out) {
		parts = append(parts, c.out[from:])
	}
	return c.out, parts, nil
}

// Parse decodes a frame. The message shares no memory with the frame. The error is an
// *Error, or ErrSkip for an optional message of a later version.
func Parse(frame []byte) (protocol.Message, error) { return parse(frame, false) }

// ParseAssembled is Parse for a frame that was returned by an Assembler. The payload of a
// large frame is not copied, because the Assembler does not use its buffer again.
func ParseAssembled(frame []byte) (protocol.Message, error) {
	return parse(frame, len(frame) > keepSpace)
}

func parse(frame []byte, keep bool) (protocol.Message, error) {
	if len(frame) == 0 {
		return nil, &Error{Why: Truncated}
	}
	what := code(frame[0])
	c := parsing(frame)
	c.keep = keep
	if len(frame) > protocol.MaxFrame {
		c.fail(Oversize)
		return nil, c.error(what)
	}
	m := c.read(what)
	if m == nil && c.why == 0 {
		return nil, ErrSkip
	}
	if c.rest(); c.why != 0 {
		return nil, c.error(what)
	}
	return m, nil
}

// Type returns the name of a message, for metrics.
func Type(m protocol.Message) string { return codeOf(m).String() }

// Number returns the type of a message as a number below Numbers, to use as an index.
func Number(m protocol.Message) int { return int(codeOf(m)) }

// Numbers is larger than every result of Number.
const Numbers = int(lastCode)

// TypeOf returns the Type for a result of Number.
func TypeOf(number int) string { return names[number] }

// Types returns the names of all messages in the order of their codes.
func Types() []string {
	var all []string
	for c := firstMessage; c < lastCode; c++ {
		if name := names[c]; name != "" {
			all = append(all, name)
		}
	}
	return all
}
