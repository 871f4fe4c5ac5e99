package injecttest

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// writer writes objects as YAML, with random formatting. Each comment has a number.
type writer struct {
	*rand.Rand

	eol      string
	step     int // indentation
	comments int
	anchors  []any // the values that have the anchors a0, a1 and so on, in this document
	json     bool
}

func (w *writer) oneIn(n int) bool { return w.IntN(n) == 0 }

// comment returns a comment for the end of a line, in some cases.
func (w *writer) comment(n int) string {
	if w.json || !w.oneIn(n) {
		return ""
	}
	w.comments++
	return fmt.Sprintf(" # comment %d: {[ \"", w.comments)
}

// document returns an object with its separator.
func (w *writer) document(o object, first bool) string {
	w.anchors = nil
	text := ""
	switch {
	case !first:
		text = "---" + w.comment(3) + "\n"
	case w.oneIn(30): // kubectl does not accept it
		text = "%YAML 1.1\n---\n"
	case w.oneIn(3):
		text = "---\n"
	}
	if w.oneIn(8) {
		w.json = true
		defer func() { w.json = false }()
		return text + w.flow(o, 0) + "\n"
	}
	text += w.mapping(o, 0, false)
	if w.oneIn(10) {
		text += "...\n"
	}
	return text
}

// finish changes line breaks, and removes the last one, in some cases.
func (w *writer) finish(text string) string {
	if w.oneIn(4) {
		text = strings.TrimSuffix(text, "\n")
	}
	if w.oneIn(8) {
		text = strings.ReplaceAll(text, "\n", "\r\n")
	}
	if w.oneIn(20) {
		text = "\ufeff" + text
	}
	return text
}

// mapping returns the lines of a map. If begun is set, the first line has its indentation already.
func (w *writer) mapping(o object, indent int, begun bool) string {
	var b strings.Builder
	margin := strings.Repeat(" ", indent)
	line := func(text string) {
		if !begun {
			b.WriteString(margin)
		}
		b.WriteString(text)
		begun = false
	}
	if at := w.merged(o); at >= 0 {
		line(fmt.Sprintf("<<: *a%d%s\n", at, w.comment(4)))
		o = o[len(w.anchors[at].(object)):]
	}
	for _, e := range o {
		if !begun && w.oneIn(12) {
			b.WriteString("\n")
		}
		if c := w.comment(10); !begun && c != "" {
			line(c[1:] + "\n")
		}
		line(w.scalar(e.key, -1) + ":" + w.value(e.value, indent))
	}
	return b.String()
}

// merged returns, in some cases, the anchor of an earlier map whose entries are the first ones of o, or else -1.
func (w *writer) merged(o object) int {
	return slices.IndexFunc(w.anchors, func(v any) bool {
		earlier, ok := v.(object)
		return ok && len(earlier) < len(o) && reflect.DeepEqual(earlier, o[:len(earlier)]) && w.oneIn(2)
	})
}

// anchor returns an alias if an earlier value is the same, or else, in some cases, an anchor.
func (w *writer) anchor(v any) (text string, isAlias bool) {
	if w.json || reflect.ValueOf(v).Len() == 0 {
		return "", false
	}
	for i, earlier := range w.anchors {
		if reflect.DeepEqual(earlier, v) && w.oneIn(2) {
			return fmt.Sprintf(" *a%d", i), true
		}
	}
	if !w.oneIn(10) {
		return "", false
	}
	w.anchors = append(w.anchors, v)
	return fmt.Sprintf(" &a%d", len(w.anchors)-1), false
}

// value returns what follows a colon, or the dash of a list: the rest of the line, and more lines.
func (w *writer) value(v any, indent int) string {
	switch v := v.(type) {
	case object, list:
		// An anchor inside of v would get its number before v has one, so v gets its anchor first.
		anchor, isAlias := w.anchor(v)
		if isAlias {
			return anchor + w.comment(10) + "\n"
		}
		if reflect.ValueOf(v).Len() == 0 || w.oneIn(8) {
			return anchor + " " + w.flow(v, indent+w.step) + w.comment(10) + "\n"
		}
		head := anchor + w.comment(10) + "\n"
		if o, ok := v.(object); ok {
			return head + w.mapping(o, indent+w.step, false)
		}
		if w.oneIn(2) {
			return head + w.sequence(v.(list), indent)
		}
		return head + w.sequence(v.(list), indent+w.step)
	case nil:
		return []string{"", " null", " ~"}[w.IntN(3)] + w.comment(4) + "\n"
	default:
		return " " + w.scalar(v, indent+1) + "\n"
	}
}

func (w *writer) sequence(l list, indent int) string {
	var b strings.Builder
	margin := strings.Repeat(" ", indent)
	for _, item := range l {
		if c := w.comment(12); c != "" {
			b.WriteString(margin + c[1:] + "\n")
		}
		b.WriteString(margin + "-")
		o, isMap := item.(object)
		if !isMap || len(o) == 0 || w.oneIn(6) {
			b.WriteString(w.value(item, indent))
			continue
		}
		b.WriteString(" " + w.mapping(o, indent+2, true))
	}
	return b.String()
}

// simple matches text that needs no quotes.
var simple = regexp.MustCompile(`^[A-Za-z/][A-Za-z0-9/._=:-]*[A-Za-z0-9]$`)

// scalar returns a single value. If indent is negative or in a flow collection, it has one line.
func (w *writer) scalar(v any, indent int) string {
	s, ok := v.(string)
	if !ok {
		return fmt.Sprint(v)
	}
	switch {
	case w.json:
		return strconv.Quote(s)
	case indent > 0 && strings.HasSuffix(s, "\n") && w.oneIn(2):
		return w.literal(s, indent)
	case strings.Contains(s, "\n"):
		return strconv.Quote(s)
	case simple.MatchString(s) && s != "true" && !w.oneIn(6):
		return s
	case w.oneIn(2):
		return "'" + strings.ReplaceAll(s, "'", "''") + "'"
	}
	text := strconv.Quote(s)
	if indent > 0 && w.oneIn(2) { // a line break in a quoted text counts as a space
		text = strings.Replace(text, "t w", "t\n"+strings.Repeat(" ", indent+1)+"w", 1)
	}
	return text
}

func (w *writer) literal(s string, indent int) string {
	header := "|"
	if w.oneIn(3) {
		header = "|+"
	}
	margin := strings.Repeat(" ", indent+w.IntN(3))
	lines := strings.Split(strings.TrimSuffix(s, "\n"), "\n")
	for i, line := range lines {
		if line != "" {
			lines[i] = margin + line
		}
	}
	return header + w.comment(8) + "\n" + strings.Join(lines, "\n")
}

// flow returns a value in brackets, in one or several lines.
func (w *writer) flow(v any, indent int) string {
	gap := func() string {
		if !w.oneIn(6) {
			return " "
		}
		return w.comment(2) + "\n" + strings.Repeat(" ", indent)
	}
	var parts []string
	open, end := "{", "}"
	switch v := v.(type) {
	case object:
		for _, e := range v {
			parts = append(parts, w.scalar(e.key, -1)+": "+w.flow(e.value, indent))
		}
	case list:
		open, end = "[", "]"
		for _, item := range v {
			parts = append(parts, w.flow(item, indent))
		}
	case nil:
		return "null"
	default:
		return w.scalar(v, -1)
	}
	var text strings.Builder
	text.WriteString(open)
	for i, part := range parts {
		if i > 0 {
			text.WriteString("," + gap())
		}
		text.WriteString(part)
	}
	if len(parts) > 0 && !w.json && w.oneIn(6) {
		text.WriteString(gap())
	}
	return text.String() + end
}
