package sim

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// BenchmarkSimulator measures the simulator itself. Each iteration simulates one second of a cluster with 10 broadcasts and
// 10 calls to all nodes.
func BenchmarkSimulator(b *testing.B) {
	for _, nodes := range []int{100, 300, 1000} {
		b.Run(fmt.Sprint(nodes), func(b *testing.B) {
			w := New(LAN(1))
			for i := range nodes {
				w.at(time.Duration(i)*10*time.Second/time.Duration(nodes), func() {
					n := w.Start()
					n.Contacts(w.Nodes[0].Addr(), w.Nodes[i/2].Addr(), w.Nodes[i/3].Addr())
				})
			}
			w.Run(20 * time.Second)
			if took, ok := w.Until(time.Minute, func() bool { return w.Settled() == "" }); !ok {
				b.Fatalf("the nodes are not one cluster after %v: %s %s", took, w.Settled(), w.Failed())
			}
			before := w.steps
			b.ResetTimer()
			for range b.N {
				for i := range 10 {
					n := w.Nodes[w.rng.IntN(nodes)]
					n.Ask(protocol.Selector{}, 2*time.Second, 32, 0)
					n.Publish(fmt.Sprint("topic", i), 100)
					w.Run(100 * time.Millisecond)
				}
			}
			b.StopTimer()
			if w.Failed() != "" {
				b.Fatal(w.Failed())
			}
			b.ReportMetric(float64(w.steps-before)/b.Elapsed().Seconds(), "steps/s")
			runtime.GC()
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			b.ReportMetric(float64(m.HeapAlloc)/(1<<20)/float64(nodes), "MiB/node")
			runtime.KeepAlive(w)
		})
	}
}
