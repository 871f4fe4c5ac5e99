package client

import (
	"bytes"
	"log" //nolint:depguard // the default logger of slog writes to it
	"strings"
	"testing"
)

func TestARoundedIntegerIsDecodedWithOneWarning(t *testing.T) {
	var logged bytes.Buffer
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	warnedOfRounding.Store(false)
	for range 2 {
		var got map[string]any
		if err := Text(`{"user": "ada", "at": 9007199254740993}`).Decode(&got); err != nil || got["user"] != "ada" {
			t.Errorf("got %v, %v", got, err)
		}
	}
	if strings.Count(logged.String(), "DecodeStrict") != 1 {
		t.Errorf("the log does not have one warning with DecodeStrict:\n%s", &logged)
	}
}
