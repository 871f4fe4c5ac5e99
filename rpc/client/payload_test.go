package client

import (
	"bytes"
	"log" //nolint:depguard // the default logger of slog writes to it
	"strings"
	"testing"
)

func TestWhatPackageJSONAcceptsCausesOneWarning(t *testing.T) {
	var logged bytes.Buffer
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	warnedOfStrings.Store(false)
	warnedOfRounding.Store(false)
	for range 2 {
		var got map[string]any
		if err := Text(`{"user": "ada", "at": 9007199254740993}`).Decode(&got); err != nil || got["user"] != "ada" {
			t.Errorf("got %v, %v", got, err)
		}
		if p, err := JSON("a\xff"); err != nil || p.String() != `"a\ufffd"` {
			t.Errorf("got %v, %v", p, err)
		}
	}
	for _, word := range []string{"DecodeStrict", "JSONStrict"} {
		if strings.Count(logged.String(), word) != 1 {
			t.Errorf("the log does not have one warning with %s:\n%s", word, &logged)
		}
	}
}
