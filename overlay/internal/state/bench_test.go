package state

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/starlingmesh/starling/overlay/protocol"
)

// BenchmarkUpdate applies an update with one entry to a replica with 10,000 entries.
func BenchmarkUpdate(b *testing.B) {
	now := time.Unix(1_000_000, 0)
	s := New(Default(), idOf(1), 1, everyMemberIsAlive{}, now)
	version := uint64(0)
	update := func(i int) {
		var out protocol.Out
		put := []protocol.StateEntry{{Key: fmt.Sprint("user:", i%10_000), Value: fmt.Sprint(i), Version: version + 1}}
		s.Update(now, idOf(2), protocol.StateUpdate{Incarnation: 1, After: version, Version: version + 2, Put: put}, &out)
		version += 2
	}
	for i := range 10_000 {
		update(i)
	}
	b.ResetTimer()
	for i := range b.N {
		update(i)
	}
}

// BenchmarkHold writes new entries with pauses, so that each one has its own update. It leaves out the signatures.
func BenchmarkHold(b *testing.B) {
	for _, entries := range []int{1000, 10_000} {
		b.Run(fmt.Sprint(entries), func(b *testing.B) {
			for b.Loop() {
				now := time.Unix(1_000_000, 0)
				s := New(Default(), idOf(1), 1, everyMemberIsAlive{}, now)
				for i := range entries {
					var out protocol.Out
					now = now.Add(Default().GatherFor)
					s.Put(now, fmt.Sprint("user:", i), "web", &out)
					s.Wake(now, &out)
				}
			}
		})
	}
}

// BenchmarkMemory reports the bytes that an entry needs in addition to its key and value.
func BenchmarkMemory(b *testing.B) {
	const entries = 20_000
	for range b.N {
		now := time.Unix(1_000_000, 0)
		var before, after runtime.MemStats
		put := make([]protocol.StateEntry, entries)
		for i := range put {
			put[i] = protocol.StateEntry{Key: fmt.Sprintf("user:%09d:x", i), Value: fmt.Sprintf("%016d", i), Version: uint64(i + 1)} // both are allocated with 16 bytes
		}
		runtime.GC()
		runtime.ReadMemStats(&before)
		s := New(Default(), idOf(1), 1, everyMemberIsAlive{}, now)
		var out protocol.Out
		s.Update(now, idOf(2), protocol.StateUpdate{Incarnation: 1, Version: entries + 1, Put: put}, &out)
		out.List = nil
		runtime.GC()
		runtime.ReadMemStats(&after)
		b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/entries, "B/entry")
		runtime.KeepAlive(s)
		runtime.KeepAlive(put)
	}
}
