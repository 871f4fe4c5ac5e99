package human

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func TestAnAbridgedTextKeepsBothEndsWithinItsLimit(t *testing.T) {
	text := "first " + strings.Repeat("é€😀", 20) + " last"
	for limit := 24; limit < len(text); limit++ {
		got := Abridge(text, limit)
		hasEnds := strings.HasPrefix(got, "first ") && strings.HasSuffix(got, " last")
		if !hasEnds || len(got) > limit || !utf8.ValidString(got) || strings.Count(got, "…") != 1 {
			t.Errorf("limit %d: %q", limit, got)
		}
	}
	if got := Abridge(text, len(text)); got != text {
		t.Errorf("a text that fits became %q", got)
	}
}

func TestLinesAreJoinedWithSemicolons(t *testing.T) {
	for text, want := range map[string]string{"": "", " a ": " a ", "a\nb": "a; b", "a\r\n \n  b\n": "a; b"} {
		if got := OneLine(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
