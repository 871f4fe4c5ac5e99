package scenarios

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
	"github.com/starlingmesh/starling/node/nodetest"
	"github.com/starlingmesh/starling/rpc"
)

func TestRequestsThatAreSlowEverywhereFailNoQuickOne(t *testing.T) {
	quick.SkipHeavy(t)
	inShop(t, withRepeat, func(t *testing.T, s *shop) {
		each(s.caches, func(n *nodetest.Node) { s.behave(n, time.Minute, 0) })
		for page := range 10 {
			s.purgeAndForget(fmt.Sprint(page))
		}
		s.Sleep(rpc.DefaultTimeout + time.Second) // their repetitions have begun, and are slow too
		each(s.caches, func(n *nodetest.Node) { s.behave(n, 0, 0) })
		if status, text := s.purge("quick"); status != http.StatusOK {
			t.Errorf("a quick purge gets %d: %s", status, text)
		}
	})
}
