package forward

import (
	"strings"
	"testing"

	"github.com/starlingmesh/starling/overlay/protocol"
)

func TestTheMessageOfAnErrorHasBothEndsOfTheBody(t *testing.T) {
	for _, lines := range []int{1, 200, 100_000} {
		got := excerpt([]byte("Traceback\n" + strings.Repeat("File \xff\n", lines) + "KeyError\n"))
		hasEnds := strings.HasPrefix(got, "Traceback\nFile ?") && strings.HasSuffix(got, "?\nKeyError")
		if !hasEnds || len(got) > protocol.MaxValue {
			t.Errorf("%d lines: %q", lines, got)
		}
	}
}
