package client_test

import (
	"encoding/hex"
	"encoding/json"
	"testing"

	"github.com/starlingmesh/starling/rpc/client"
)

type hexID string

func (id hexID) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, []byte(id)), nil }

func TestJSONNeverReplacesBytesOfAString(t *testing.T) {
	type record struct {
		Text    string
		ID      hexID
		Skipped string `json:"-"`
		hidden  string
	}
	const bad = "a\xff"
	for _, value := range []any{bad, []any{1, bad}, map[string]int{bad: 1}, map[int]any{1: &record{Text: bad}}} {
		if p, err := client.JSON(value); err == nil {
			t.Errorf("%#v became %s", value, p)
		}
	}
	if p, err := client.JSONStrict(bad); err == nil {
		t.Errorf("JSONStrict returned %s", p)
	}
	for _, value := range []any{"\ufffd", `\ufffd`, json.RawMessage(`"\ufffd"`), []any{nil, "\ufffd", []byte(bad)}, record{"\ufffd", bad, bad, bad}} {
		if _, err := client.JSON(value); err != nil {
			t.Errorf("%#v: %v", value, err)
		}
	}
}
