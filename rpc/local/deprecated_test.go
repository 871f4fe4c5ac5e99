package local

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/starlingmesh/starling/rpc/api"
	starlingv1 "github.com/starlingmesh/starling/rpc/starling/v1"
)

func TestDeprecatedSpellingsMeanTheSameAndAreLoggedOnce(t *testing.T) {
	var logged bytes.Buffer
	codec := jsonCodec{&speller{log: slog.New(slog.NewTextHandler(&logged, nil))}}
	for _, c := range []struct {
		request      proto.Message
		old, current string
	}{
		{&starlingv1.AbcastRequest{}, `{"confirm":"CONFIRM_HANDLER","payload":{"json":{"b":"<&>","a":1.0}}}`, `{"confirm":"handler","payload":{"json":{"b":"<&>","a":1.0}}}`},
		{&starlingv1.AbcastRequest{}, `{"confirm":"CONFIRM_NONE"}`, `{"confirm":"none"}`},
		{&starlingv1.AbcastRequest{}, `{"confirm":"CONFIRM_UNSPECIFIED"}`, `{}`},
		{&starlingv1.AbcastRequest{}, `{"confirm":2}`, `{"confirm":"node"}`},
		{&starlingv1.SetFaultRequest{}, `{"fault":{"kind":"FAULT_KIND_DELAY","delay":"0.2s"}}`, `{"fault":{"kind":"delay","value":"0.2s"}}`},
		{&starlingv1.SetFaultRequest{}, `{"fault":{"kind":"FAULT_KIND_CUT"}}`, `{"fault":{"kind":"cut"}}`},
		{&starlingv1.SetFaultRequest{}, `{"fault":{"kind":3}}`, `{"fault":{"kind":"stall"}}`},
		{&starlingv1.MulticallRequest{}, `{"call":{"method":"m","minReplies":2}}`, `{"method":"m","min_replies":2}`},
	} {
		want := proto.Clone(c.request)
		if err := api.UnmarshalJSON([]byte(c.current), want); err != nil {
			t.Fatal(err)
		}
		if err := codec.Unmarshal([]byte(c.old), c.request); err != nil || !proto.Equal(c.request, want) {
			t.Errorf("%s: got %v, %v; want %v", c.old, c.request, err, want)
		}
	}
	for _, s := range spellings {
		if n := strings.Count(logged.String(), s.successor); n != 1 {
			t.Errorf("%d warnings name %q:\n%s", n, s.successor, &logged)
		}
	}
}

func TestAnAbcastWithAnEnumNameIsConfirmed(t *testing.T) {
	s := newSidecar(t)
	if code, got := s.post("Abcast", `{"method":"m","confirm":"CONFIRM_NODE"}`); code != 200 || at(t, got, "summary", "asked") != 3.0 {
		t.Errorf("HTTP %d: %v", code, got)
	}
	for _, wrong := range []string{`{"method":"m","confirm":"CONFIRM_ALL"}`, `{"method":"m","confirm":9}`, `{"confirm":2,"metod":"m"}`, `null`, `[`} {
		if code, got := s.post("Abcast", wrong); code != 400 {
			t.Errorf("%s: HTTP %d: %v", wrong, code, got)
		}
	}
}
