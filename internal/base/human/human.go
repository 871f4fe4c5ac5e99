// Package human formats counts, durations, lists and long texts for people. It does not know colors or screen sizes.
package human

import (
	"fmt"
	"regexp"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/timestamppb"
)

// Count returns a number with its noun, such as "1 member" or "3 members".
func Count[N int | uint32](n N, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// Duration formats seconds with three significant digits.
func Duration(seconds float64) string {
	d := time.Duration(seconds * float64(time.Second))
	switch {
	case d >= 100*time.Second:
		return d.Round(time.Second).String()
	case d >= time.Second:
		return d.Round(10 * time.Millisecond).String()
	case d >= time.Millisecond:
		return d.Round(10 * time.Microsecond).String()
	default:
		return d.Round(time.Microsecond).String()
	}
}

// ShortList returns the first names of a list.
func ShortList(names []string) string { return firstOf(names, 4, " ") }

// List returns at most the first names of a list, separated by commas, and how many more there are.
func List(names []string, most int) string { return firstOf(names, most, ", ") }

func firstOf(names []string, most int, separator string) string {
	if len(names) <= most {
		return strings.Join(names, separator)
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], separator), len(names)-most)
}

// OneLine joins the lines of a text with semicolons, such as those of [errors.Join].
func OneLine(text string) string {
	if !strings.ContainsAny(text, "\r\n") {
		return text
	}
	var lines []string
	for line := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '\r' || r == '\n' }) {
		if trimmed := strings.TrimSpace(line); trimmed != "" {
			lines = append(lines, trimmed)
		}
	}
	return strings.Join(lines, "; ")
}

// Abridge returns at most limit bytes of a text, by replacing its middle with an ellipsis. It keeps more of the end,
// where tracebacks and wrapped errors have their cause.
func Abridge(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	const ellipsis = "…"
	kept := limit - len(ellipsis)
	head := text[:kept/3]
	tail := text[len(text)-(kept-len(head)):]
	return strings.ToValidUTF8(head, "") + ellipsis + strings.ToValidUTF8(tail, "")
}

// Since returns the time that has passed since t.
func Since(t *timestamppb.Timestamp) string { return Duration(time.Since(t.AsTime()).Seconds()) }

// Ago returns how long ago t was, or "never" for nil.
func Ago(t *timestamppb.Timestamp) string {
	if t == nil {
		return "never"
	}
	return Since(t) + " ago"
}

var plainWord = regexp.MustCompile(`^[\w@%+:,./-][\w@%+=:,./-]*$`)

// ShellWord returns text as one word of a shell.
func ShellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// IsControl reports whether a character can change how a terminal shows other text.
func IsControl(r rune) bool { return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) }

// Visible replaces all control characters.
func Visible(text string) string {
	return strings.Map(func(r rune) rune {
		if IsControl(r) {
			return utf8.RuneError
		}
		return r
	}, text)
}
