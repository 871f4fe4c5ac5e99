package wire

import (
	"errors"
	"fmt"
)

// Reason is why received data is invalid. The set is small and constant, so that it can be
// the label of a metric.
type Reason uint8

const (
	Truncated    Reason = iota + 1 // a value continues after the end of its message
	Oversize                       // the frame or a payload exceeds its limit
	UnknownType                    // this version does not know the message and must not skip it
	BadChunk                       // the slot or the length is invalid
	BadNumber                      // not in the shortest form, or larger than its limit
	BadField                       // number 0, wrong order, wrong kind, or not a list and repeated
	BadCount                       // too many elements, or an incomplete element
	BadString                      // too long, or not valid UTF-8
	BadEnum                        // an unknown value
	Missing                        // a required field is missing
	BadSignature                   // a statement is not signed by its author; see Check
)

// NewerVersion is counted in place of a Reason for ErrSkip. It is no error.
const NewerVersion = "newer_version"

var reasons = [...]string{"unknown", "truncated", "oversize", "unknown_type", "bad_chunk", "bad_number", "bad_field",
	"bad_count", "bad_string", "bad_enum", "missing", "bad_signature"}

func (w Reason) String() string {
	if int(w) >= len(reasons) {
		return reasons[0]
	}
	return reasons[w]
}

// Reasons returns the names of all reasons.
func Reasons() []string { return append([]string(nil), reasons[1:]...) }

// Error reports an invalid frame or chunk. The receiver must close the connection.
type Error struct {
	Why   Reason
	Frame string // the name of the message; empty for a chunk
	At    int    // index in the frame
	Text  string // with BadSignature: a description for people
}

func (e *Error) Error() string {
	switch {
	case e.Frame == "":
		return "read a chunk: " + e.Why.String()
	case e.Text != "":
		return e.Frame + ": " + e.Text
	}
	return fmt.Sprintf("parse frame %s, byte %d: %s", e.Frame, e.At, e.Why)
}

// ErrSkip is returned by Parse for an optional message of a later version. The receiver
// can ignore it.
var ErrSkip = errors.New("pass over an optional frame of a later version")
