package term

import (
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/starlingmesh/starling/internal/base/human"
)

// Text from other machines and applications can have any content. A control character in it could move the cursor of the terminal, change
// its colors or its title, or reverse the direction of the text. The functions in this file replace such characters.

// Lines replaces all control characters except tabs and the ends of lines.
func Lines(text string) string {
	return strings.Map(func(r rune) rune {
		if human.IsControl(r) && r != '\n' && r != '\t' {
			return utf8.RuneError
		}
		return r
	}, text)
}

// Fprintf is fmt.Fprintf for text that people read. It replaces the control characters in its arguments. An error can have several lines.
func Fprintf(w io.Writer, format string, args ...any) {
	safe := make([]any, len(args))
	for i, a := range args {
		switch a := a.(type) {
		case string:
			safe[i] = human.Visible(a)
		case error:
			safe[i] = Lines(a.Error())
		default:
			safe[i] = a
		}
	}
	fmt.Fprintf(w, format, safe...)
}

// escapeJSON writes the control characters that JSON allows in a string as escape sequences of JSON. The value stays the same.
func escapeJSON(text []byte) []byte {
	out := make([]byte, 0, len(text))
	for _, r := range string(text) {
		if r >= utf8.RuneSelf && human.IsControl(r) || r == 0x7f {
			out = fmt.Appendf(out, `\u%04x`, r)
		} else {
			out = utf8.AppendRune(out, r)
		}
	}
	return out
}
