package client_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/starlingmesh/starling/rpc/client"
)

func TestTheErrorOfAnInvalidStringNamesItAndTheRemedy(t *testing.T) {
	type name string
	const want = "the string \"ab\ufffd\" is not valid UTF-8; use a []byte"
	for _, value := range []any{
		"ab\xff", []any{"valid \ufffd", name("ab\xff")}, map[string]int{"ab\xff": 1},
		[]any{"valid \ufffd", json.RawMessage("{\"k\": \"ab\xff\"}")}, json.RawMessage(`"ab\ud800"`),
	} {
		if _, err := client.JSON(value); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: %v", value, err)
		}
	}
	if _, err := client.JSON(json.RawMessage("{")); err == nil || strings.Contains(err.Error(), "UTF-8") {
		t.Errorf("another mistake: %v", err)
	}
}
