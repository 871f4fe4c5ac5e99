package operations

import (
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/testing/quick"
)

// The member list reports a member that is down only for a minute. Few random outages last longer.
func TestAnInstanceThatIsDownForLongKeepsItsResult(t *testing.T) {
	quick.SkipHeavy(t)
	for _, kind := range []string{kindKubernetes, kindDNS} {
		t.Run(kind, func(t *testing.T) {
			run(t, kind, *from, func(w *world) {
				i := w.running[0]
				i.Kill()
				w.set(i, func(f *facts) { f.callable = false })
				w.Sleep(longest)
				if w.onKubernetes() {
					w.set(i, func(f *facts) { f.ready, f.serves = false, false })
					w.Sleep(30 * time.Second)
				}
				w.startSidecar(i)
				w.admit(i)
			})
		})
	}
}
