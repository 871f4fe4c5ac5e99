package cli

import (
	"strings"
	"testing"

	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestTheCheckShowsWhichMembersDoNotAcceptAKey(t *testing.T) {
	for name, test := range map[string]struct {
		stats []string
		ok    bool
		want  string
	}{
		"one key":              {[]string{`{"key":"a","accepts":["a"]}`, `{"key":"a","accepts":["a"]}`}, true, "a: 2 use it, 2 accept it"},
		"the first round":      {[]string{`{"key":"a","accepts":["a","b"]}`, `{"key":"a","accepts":["a"]}`}, true, "a: 2 use it, 2 accept it; b: 0 use it, 1 accept it"},
		"the second too early": {[]string{`{"key":"b","accepts":["b","a"]}`, `{"key":"a","accepts":["a"]}`}, false, "node-1 uses the key or certificate authority b, which node-2 does not accept"},
		"a node without a key": {[]string{`{"key":"a","accepts":["a"]}`, `{}`}, true, "a: 1 use it, 1 accept it"},
	} {
		t.Run(name, func(t *testing.T) {
			var replies []*starlingv1.NodeVerdict
			for i, text := range test.stats {
				replies = append(replies, &starlingv1.NodeVerdict{
					Name: "node-" + string(rune('1'+i)), Verdict: "replied", Payload: &starlingv1.Payload{Body: &starlingv1.Payload_Data{Data: []byte(text)}},
				})
			}
			f := checkKeys(replies)
			if f.GetOk() != test.ok || !strings.Contains(f.GetSaw()+f.GetFix(), test.want) {
				t.Errorf("ok %v: %s; %s", f.GetOk(), f.GetSaw(), f.GetFix())
			}
		})
	}
}
