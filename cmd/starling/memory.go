package main

import (
	"os"
	"runtime/debug"
	"sync"

	"github.com/starlingmesh/starling/internal/memory"
	"github.com/starlingmesh/starling/overlay/protocol"
)

const (
	// ownMemory is the memory that a sidecar needs without calls, for some hundred members.
	ownMemory = 24 << 20
	// leastBudget is the minimum budget: enough for one payload of the largest size and its response.
	leastBudget = 3 * protocol.MaxPayload
)

// limitMemory sets the limit of the Go runtime to nine tenths of the memory limit of the process, and returns it. 0 means no limit. The
// rest is for memory that the runtime does not count, such as the program itself, and probes that run in the same container. This happens
// only once, because memory.Limit returns the new limit afterwards.
var limitMemory = sync.OnceValue(func() int64 {
	limit := memory.Limit(os.DirFS("/"))
	if limit -= limit / 10; limit > 0 {
		debug.SetMemoryLimit(limit)
	}
	return limit
})

// useMemory limits the memory of the process. It returns the budget that remains for applications and other nodes, or nil if there is no
// limit.
func useMemory() *memory.Budget {
	limit := limitMemory()
	if limit == 0 {
		return nil
	}
	return memory.New(max(limit-ownMemory, leastBudget))
}
