package scenarios

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starlingmesh/starling/internal/node/nodetest"
)

func TestNodesThatApplyForAVacantRoleTogetherHaveOneLeader(t *testing.T) {
	inCluster(t, nodetest.Options{Nodes: 3, NoApps: true}, func(t *testing.T, w world) {
		for i, delay := range []time.Duration{0, 20 * time.Millisecond, 300 * time.Millisecond} {
			w.Delay(w.Node(1), w.Node(2), delay)
			w.Delay(w.Node(1), w.Node(3), delay)
			for j, apart := range []time.Duration{0, 100 * time.Microsecond, 5 * time.Millisecond, 200 * time.Millisecond} {
				ctx, cancel := context.WithCancel(w.Context())
				var terms atomic.Int32
				for _, n := range w.Nodes() {
					w.Go(func() {
						_ = n.Client().Lead(ctx, fmt.Sprint("role-", i, j), func(ctx context.Context) error { // it ends with ctx
							terms.Add(1)
							<-ctx.Done()
							return nil
						})
					})
					time.Sleep(apart)
				}
				w.Await("a term has begun", 5*time.Second, func() error {
					if terms.Load() == 0 {
						return errors.New("no node leads")
					}
					return nil
				})
				w.Sleep(time.Second)
				if terms.Load() != 1 {
					t.Errorf("with a delay of %v and applications %v apart, %d terms began", delay, apart, terms.Load())
				}
				cancel()
			}
		}
	})
}
