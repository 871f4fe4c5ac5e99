package term

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/internal/base/human"
)

const hostile = "a\x1b]0;title\x07\u009b2J\u202eb\nc"

func TestFprintfReplacesControlCharactersInItsArguments(t *testing.T) {
	var b strings.Builder
	Fprintf(&b, "%s %-3d\n%v\n", hostile, 7, errors.New(hostile))
	const visible = "a�]0;title��2J�b"
	if want := visible + "�c 7  \n" + visible + "\nc\n"; b.String() != want {
		t.Errorf("got %q, want %q", b.String(), want)
	}
}

func TestEscapedJSONHasTheSameValue(t *testing.T) {
	text, err := json.Marshal([]string{hostile, "é\x7f😀"})
	if err != nil {
		t.Fatal(err)
	}
	escaped := escapeJSON(text)
	if strings.ContainsFunc(string(escaped), human.IsControl) {
		t.Errorf("control characters remain: %q", escaped)
	}
	var got []string
	if err := json.Unmarshal(escaped, &got); err != nil || got[0] != hostile || got[1] != "é\x7f😀" {
		t.Errorf("%q: %v", got, err)
	}
}
