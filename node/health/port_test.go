package health

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/starlingmesh/starling/rpc/hold"
)

func TestAFindingNamesTheErrorOfLooksThatKeepFailing(t *testing.T) {
	now := time.Now()
	failure := errors.New("protocol not supported")
	for _, h := range []hold.Health{{DoubtedSince: now}, {AbsentSince: now}} {
		found := portFindings(now, 8000, h, failure)
		if len(found) != 1 || !strings.Contains(found[0].Saw, failure.Error()) {
			t.Errorf("%+v: want one finding with the error, got %+v", h, found)
		}
	}
	if found := portFindings(now, 8000, hold.Health{}, failure); len(found) > 0 {
		t.Errorf("want no finding while the port is healthy, got %+v", found)
	}
}
