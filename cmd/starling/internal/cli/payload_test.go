package cli

import (
	"bytes"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/starlingmesh/starling/internal/base/userfile/userfiletest"
)

func TestOnlyTextWithAByteOrderMarkIsConverted(t *testing.T) {
	const object, text = "application/json", "text/plain; charset=utf-8"
	wide := func(s string) string { return string(userfiletest.Ways["UTF-16 LE"](s)) }
	for _, tt := range []struct{ in, flag, want, wantType string }{
		{"\ufeff{}\r\n", "", "{}\r\n", object},
		{wide(`["日本語日本語"]`), "", `["日本語日本語"]`, object},
		{wide("7"), object, "7", object},
		{wide("grün"), "", "grün", text},
		{in: "a\rb\r\n", wantType: text},
		{in: wide("{}"), flag: "application/octet-stream", wantType: "application/octet-stream"},
		{in: "\ufeffa;b", flag: "text/csv", wantType: "text/csv"},
		{in: "\xff\xfe"},
		{in: "\xff\xfe\x01\x00"},
		{in: "\xff\xfe\x91\x47\x33\x62"},
		{in: "\xfe\xff\x00"},
		{in: "\ufeff\xff\r\n"},
	} {
		if tt.want == "" {
			tt.want = tt.in
		}
		c := &cobra.Command{}
		payload := PayloadFlag(c)
		c.SetContext(t.Context())
		c.SetIn(strings.NewReader(tt.in))
		c.Flags().Set("content-type", tt.flag)
		if p, err := payload([]string{"@-"}); err != nil || !bytes.Equal(p.GetData(), []byte(tt.want)) || p.GetContentType() != tt.wantType {
			t.Errorf("%q: %v, %v", tt.in, p, err)
		}
	}
}

func TestAnEndlessPayloadIsRefused(t *testing.T) {
	c := &cobra.Command{}
	c.SetContext(t.Context())
	if _, err := PayloadFlag(c)([]string{"@/dev/zero"}); err == nil || !strings.Contains(err.Error(), "longer than") {
		t.Errorf("got %v", err)
	}
}
